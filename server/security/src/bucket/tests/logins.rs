//! The sources of temporary credentials, each against a scripted service on this machine.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::path::Path;
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use rustls::crypto::SupportedKxGroup;
use rustls::crypto::ring::kx_group::{SECP384R1, X25519};
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use rustls_pki_types::PrivateKeyDer;
use tempfile::TempDir;

use super::{NO_STALL, ScriptedS3, lookup, names, page, reply, watch};
use crate::bucket::settings::BucketSettings;
use crate::bucket::{Bucket, BucketErrorKind};

/// Returns a client for variables of which some name files in `folder`, whose path may have spaces.
fn client(variables: &str, folder: &Path) -> Bucket {
    let with_paths = |name: &str| {
        let value = lookup(variables)(name)?;
        let path = value.strip_prefix("./").map(|file| folder.join(file));
        Some(path.map_or(value, |path| path.display().to_string()))
    };
    let settings = BucketSettings::read("acme", &with_paths).unwrap();
    Bucket::with(settings, watch(NO_STALL)).unwrap()
}

/// Lists one object, but only for the credentials that the services here hand out.
fn guarded_bucket() -> ScriptedS3 {
    ScriptedS3::start(|head, socket| {
        if head.contains("Credential=id/") && head.contains("x-amz-security-token: session") {
            return reply(socket, 200, &page(&["prod/a"], ""));
        }
        reply(socket, 403, "");
    })
}

/// Returns a metadata service's response.
fn json_credentials() -> String {
    let keys = r#""AccessKeyId": "id", "SecretAccessKey": "key", "Token": "session""#;
    format!(r#"{{{keys}, "Expiration": "2100-01-01T00:00:00Z"}}"#)
}

/// Starts a token service that responds once with each expiry, and writes the file `authority`.
/// It exchanges keys only with `curve`. Returns its URL, and a thread that ends with the heads of
/// the requests.
#[expect(deprecated, reason = "the server links no other provider than ring")]
fn token_service<const N: usize>(
    folder: &Path,
    expiries: [&'static str; N],
    curve: &'static dyn SupportedKxGroup,
) -> (String, JoinHandle<[String; N]>) {
    let own = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let encoded = base64::Engine::encode(&base64::prelude::BASE64_STANDARD, own.cert.der());
    let pem = format!("-----BEGIN CERTIFICATE-----\n{encoded}\n-----END CERTIFICATE-----\n");
    fs::write(folder.join("authority"), pem).unwrap();
    let key = PrivateKeyDer::Pkcs8(own.signing_key.serialize_der().into());
    let mut provider = rustls::crypto::ring::default_provider();
    provider.kx_groups = vec![curve];
    let config = ServerConfig::builder_with_provider(provider.into())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth();
    let config = Arc::new(config.with_single_cert(vec![own.cert.into()], key).unwrap());
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("https://{}", listener.local_addr().unwrap());
    let respond = move |expiry| {
        let connection = ServerConnection::new(config.clone()).unwrap();
        let mut stream = StreamOwned::new(connection, listener.accept().unwrap().0);
        let (mut input, mut head) = (BufReader::new(&mut stream), String::new());
        while input.read_line(&mut head).unwrap() > 2 {}
        let body = format!(
            "<Response><AssumeRoleWithWebIdentityResult><Credentials>\
             <AccessKeyId>id</AccessKeyId><SecretAccessKey>key</SecretAccessKey>\
             <SessionToken>session</SessionToken><Expiration>{expiry}</Expiration>\
             </Credentials></AssumeRoleWithWebIdentityResult></Response>"
        );
        let length = body.len();
        let response = format!("HTTP/1.1 200 OK\r\ncontent-length: {length}\r\n\r\n{body}");
        stream.write_all(response.as_bytes()).unwrap();
        stream.flush().unwrap();
        head
    };
    (url, thread::spawn(move || expiries.map(respond)))
}

const IDENTITY: &str = "AWS_WEB_IDENTITY_TOKEN_FILE=./token AWS_ROLE_ARN=role";

#[test]
fn a_web_identity_gives_credentials_and_renews_expired_ones_with_the_latest_token() {
    let (server, folder) = (guarded_bucket(), TempDir::new().unwrap());
    let expiries = ["2020-01-01T00:00:00Z", "2100-01-01T00:00:00Z"];
    let (service, requests) = token_service(folder.path(), expiries, X25519);
    let variables = format!(
        "{IDENTITY} AWS_CA_BUNDLE=./authority AWS_ENDPOINT_URL_STS={service} AWS_ENDPOINT_URL={}",
        server.endpoint
    );
    let bucket = client(&variables, folder.path());
    fs::write(folder.path().join("token"), "first").unwrap();
    let login = bucket.store.credentials().get_credential();
    assert!(bucket.wait(login).is_ok());
    fs::write(folder.path().join("token"), "second").unwrap();
    for _ in 0..2 {
        assert_eq!(names(&bucket).unwrap(), ["a"]);
    }
    let [first, second] = requests.join().unwrap();
    assert!(first.contains("WebIdentityToken=first"), "{first}");
    assert!(second.contains("WebIdentityToken=second"), "{second}");
    assert!(second.contains("RoleArn=role"), "{second}");
}

#[test]
fn a_server_that_has_only_p384_is_reached() {
    let (server, folder) = (guarded_bucket(), TempDir::new().unwrap());
    let (service, _requests) = token_service(folder.path(), ["2100-01-01T00:00:00Z"], SECP384R1);
    let variables = format!(
        "{IDENTITY} AWS_CA_BUNDLE=./authority AWS_ENDPOINT_URL_STS={service} AWS_ENDPOINT_URL={}",
        server.endpoint
    );
    fs::write(folder.path().join("token"), "token").unwrap();
    assert_eq!(names(&client(&variables, folder.path())).unwrap(), ["a"]);
}

#[test]
fn a_refusal_of_credentials_is_quoted_without_the_token() {
    let (server, folder) = (guarded_bucket(), TempDir::new().unwrap());
    let service = ScriptedS3::start(|_, socket| reply(socket, 403, "no role for hidden"));
    let variables = format!(
        "AWS_CONTAINER_CREDENTIALS_FULL_URI={}/v1/credentials \
         AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE=./token AWS_ENDPOINT_URL={}",
        service.endpoint, server.endpoint
    );
    fs::write(folder.path().join("token"), "hidden").unwrap();
    let error = names(&client(&variables, folder.path())).unwrap_err();
    assert!(error.to_string().ends_with("no role for ***\""), "{error}");
}

#[test]
fn the_token_of_a_web_identity_is_sent_only_over_tls() {
    let (server, folder) = (guarded_bucket(), TempDir::new().unwrap());
    let variables = format!("{IDENTITY} AWS_ENDPOINT_URL={}", server.endpoint);
    let bucket = client(&variables, folder.path());
    let error = names(&bucket).unwrap_err().to_string();
    assert!(
        error.ends_with("check AWS_WEB_IDENTITY_TOKEN_FILE"),
        "{error}"
    );

    fs::write(folder.path().join("token"), "hidden").unwrap();
    let error = names(&bucket).unwrap_err();
    assert_eq!(error.kind, BucketErrorKind::Credentials);
    assert!(error.to_string().contains("TLS; use https://"), "{error}");
    assert!(server.requests.lock().is_empty());
}

#[test]
fn the_named_metadata_service_of_a_container_gives_the_credentials() {
    let (server, folder) = (guarded_bucket(), TempDir::new().unwrap());
    let service = ScriptedS3::start(|head, socket| {
        assert!(head.starts_with("GET /v1/credentials "), "{head}");
        assert!(head.contains("authorization: hidden\r\n"), "{head}");
        reply(socket, 200, &json_credentials());
    });
    let variables = format!(
        "AWS_CONTAINER_CREDENTIALS_FULL_URI={}/v1/credentials \
         AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE=./token AWS_ENDPOINT_URL={}",
        service.endpoint, server.endpoint
    );
    let bucket = client(&variables, folder.path());
    fs::write(folder.path().join("token"), "hidden\n").unwrap();
    let error = names(&bucket).unwrap_err().to_string();
    assert!(error.ends_with("has a line break; remove it"), "{error}");
    fs::write(folder.path().join("token"), "hidden").unwrap();
    assert_eq!(names(&bucket).unwrap(), ["a"]);
}

#[test]
fn the_named_metadata_service_of_a_machine_gives_the_credentials() {
    let service = ScriptedS3::start(|head, socket| {
        if head.contains("security-credentials/role") {
            return reply(socket, 200, &json_credentials());
        }
        reply(socket, 200, "role");
    });
    let variable = format!("AWS_EC2_METADATA_SERVICE_ENDPOINT={}/", service.endpoint);
    let bucket = super::client(&guarded_bucket(), &variable, watch(NO_STALL));
    assert_eq!(names(&bucket).unwrap(), ["a"]);
}
