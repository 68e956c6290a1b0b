//! An imitated `OpenID` provider with HTTPS on loopback. A test chooses all claims, so it also stands
//! for GitHub and GitLab. Each connection carries one request.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anyhow::{Result, ensure};
use base64::Engine as _;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD as BASE64};
use ring::digest::{SHA256, digest};
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING as ES256, EcdsaKeyPair, KeyPair as _};
use rustls::ServerConfig;
use rustls::pki_types::PrivatePkcs8KeyDer;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;

type FormFields = BTreeMap<String, String>;

/// The credential with which a job of GitHub Actions asks for its JWT.
const JOB_CREDENTIAL: &str = "of-the-job";

/// A key for ES256.
#[derive(Debug)]
pub struct ImitatedKey {
    id: String,
    pair: EcdsaKeyPair,
}

impl ImitatedKey {
    /// Returns a random key with this `kid`.
    #[must_use]
    pub fn new(id: &str) -> Self {
        let random = SystemRandom::new();
        let stored = EcdsaKeyPair::generate_pkcs8(&ES256, &random).expect("a new key");
        let pair = EcdsaKeyPair::from_pkcs8(&ES256, stored.as_ref(), &random).expect("a valid key");
        let id = id.to_owned();
        Self { id, pair }
    }

    /// Returns the public key.
    #[must_use]
    pub fn jwk(&self) -> Value {
        let (x, y) = self.pair.public_key().as_ref()[1..].split_at(32);
        let (x, y) = (BASE64.encode(x), BASE64.encode(y));
        json!({"kty": "EC", "crv": "P-256", "use": "sig", "kid": self.id, "x": x, "y": y})
    }

    /// Returns a JWT. The fields of `header` replace the usual ones.
    #[must_use]
    pub fn sign(&self, header: Value, claims: &Value) -> String {
        let header = merged(json!({"alg": "ES256", "kid": self.id}), header);
        let [header, claims] = [&header, claims].map(|it| BASE64.encode(it.to_string()));
        let signed = format!("{header}.{claims}");
        let signature = self.pair.sign(&SystemRandom::new(), signed.as_bytes());
        let signature = BASE64.encode(signature.expect("a signature"));
        format!("{signed}.{signature}")
    }
}

/// Returns an object with the fields of `changes`. A null removes a field.
#[must_use]
pub fn merged(mut object: Value, changes: Value) -> Value {
    if let (Value::Object(fields), Value::Object(changes)) = (&mut object, changes) {
        fields.extend(changes);
        fields.retain(|_, value| !value.is_null());
    }
    object
}

/// Returns the SHA-256 of a text in base64url, as PKCE and the nonce need it.
#[must_use]
pub fn s256(text: &str) -> String {
    BASE64.encode(digest(&SHA256, text.as_bytes()))
}

/// What happens to a new connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProviderAvailability {
    Up,
    /// It is closed at once.
    Down,
    /// Its request gets no response.
    Hanging,
}

/// What a test can change and see while the provider runs.
#[derive(Debug)]
pub struct ProviderScript {
    pub availability: ProviderAvailability,
    /// Signs, and is published.
    pub key: ImitatedKey,
    /// Published before `key`.
    pub other_keys: Vec<Value>,
    /// Replaces fields of the discovery document.
    pub discovery: Value,
    /// What a client must send in the `Authorization` header, before base64. If this has no colon,
    /// it must be the form's `client_secret`.
    pub client_credentials: Option<String>,
    /// The claims of the job that [`ImitatedProvider::github_variables`] describes, without `aud`.
    pub job: Value,
    /// The paths of all requests so far.
    pub requests: Vec<String>,
    issuer: String,
    /// The index is a code, and the access token that it gives.
    authorizations: Vec<PersonAuthorization>,
}

#[derive(Debug)]
struct PersonAuthorization {
    query: FormFields,
    claims: Value,
    userinfo: Value,
    is_redeemed: bool,
}

/// Stops when it is dropped.
#[derive(Debug)]
pub struct ImitatedProvider {
    issuer: String,
    folder: TempDir,
    script: Arc<Mutex<ProviderScript>>,
    _server: JoinSet<()>,
}

fn locked(script: &Mutex<ProviderScript>) -> MutexGuard<'_, ProviderScript> {
    script.lock().unwrap_or_else(PoisonError::into_inner)
}

fn form_fields(text: &[u8]) -> FormFields {
    form_urlencoded::parse(text).into_owned().collect()
}

impl ImitatedProvider {
    /// Serves on the caller's runtime, with a certificate and a key of its own.
    pub async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let issuer = format!("https://{}", listener.local_addr().expect("an address"));
        let folder = TempDir::with_prefix("conclave-provider-").expect("a temporary folder");
        let tls = acceptor(&folder.path().join("ca.pem")).expect("a certificate");
        let script = Arc::new(Mutex::new(ProviderScript {
            availability: ProviderAvailability::Up,
            key: ImitatedKey::new("first"),
            other_keys: Vec::new(),
            discovery: json!({}),
            client_credentials: None,
            job: json!({}),
            requests: Vec::new(),
            issuer: issuer.clone(),
            authorizations: Vec::new(),
        }));
        let (mut server, served) = (JoinSet::new(), script.clone());
        server.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((socket, _)) = listener.accept().await {
                connections.spawn(serve(socket, tls.clone(), served.clone()));
            }
        });
        Self {
            issuer,
            folder,
            script,
            _server: server,
        }
    }

    #[must_use]
    pub fn issuer(&self) -> &str {
        &self.issuer
    }

    /// Returns the file for a provider's `ca-file`.
    #[must_use]
    pub fn ca_file(&self) -> PathBuf {
        self.folder.path().join("ca.pem")
    }

    /// Returns a folder that lasts as long as the provider.
    #[must_use]
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    pub fn script(&self) -> MutexGuard<'_, ProviderScript> {
        locked(&self.script)
    }

    /// Counts the requests for a path: `/keys`, `/token` or `/userinfo`.
    #[must_use]
    pub fn requests_for(&self, path: &str) -> usize {
        let script = self.script();
        script.requests.iter().filter(|it| *it == path).count()
    }

    /// Returns the claims with this provider's `iss`, and an `exp` in five minutes.
    #[must_use]
    pub fn claims(&self, claims: Value) -> Value {
        let expires = jiff::Timestamp::now().as_second() + 300;
        merged(json!({"iss": self.issuer, "exp": expires}), claims)
    }

    /// Signs [`Self::claims`].
    #[must_use]
    pub fn jwt(&self, claims: Value) -> String {
        let claims = self.claims(claims);
        self.script().key.sign(json!({}), &claims)
    }

    /// Returns the environment of a job of GitHub Actions, whose runner trusts this provider.
    #[must_use]
    pub fn github_variables(&self) -> [(&'static str, String); 3] {
        let url = format!("{}/job?api-version=2.0", self.issuer);
        [
            ("ACTIONS_ID_TOKEN_REQUEST_URL", url),
            ("ACTIONS_ID_TOKEN_REQUEST_TOKEN", JOB_CREDENTIAL.to_owned()),
            ("SSL_CERT_FILE", crate::tools::text(&self.ca_file())),
        ]
    }

    /// Returns the code that a person gets at the authorization endpoint with this query. The ID
    /// token has `claims`, and its `aud` and `nonce` are those of the query.
    #[must_use]
    pub fn authorize(&self, query: &str, claims: Value) -> String {
        self.authorize_with_userinfo(query, claims, json!({}))
    }

    /// As [`Self::authorize`], with further claims that only userinfo has.
    #[must_use]
    pub fn authorize_with_userinfo(&self, query: &str, claims: Value, userinfo: Value) -> String {
        let query = form_fields(query.as_bytes());
        let of_query = json!({"aud": query.get("client_id"), "nonce": query.get("nonce")});
        let claims = merged(self.claims(of_query), claims);
        let userinfo = merged(json!({"sub": claims["sub"]}), userinfo);
        let mut script = self.script();
        script.authorizations.push(PersonAuthorization {
            query,
            claims,
            userinfo,
            is_redeemed: false,
        });
        format!("code-{}", script.authorizations.len() - 1)
    }
}

/// Writes a new certificate to `file`.
fn acceptor(file: &Path) -> Result<TlsAcceptor> {
    let own = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()])?;
    let text = BASE64_STANDARD.encode(own.cert.der());
    let pem = format!("-----BEGIN CERTIFICATE-----\n{text}\n-----END CERTIFICATE-----\n");
    std::fs::write(file, pem)?;
    let key = PrivatePkcs8KeyDer::from(own.signing_key.serialize_der());
    #[expect(deprecated, reason = "the server uses ring too")]
    let provider = rustls::crypto::ring::default_provider();
    let config = ServerConfig::builder_with_provider(provider.into())
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(vec![own.cert.der().clone()], key.into())?;
    Ok(Arc::new(config).into())
}

async fn serve(
    socket: TcpStream,
    tls: TlsAcceptor,
    script: Arc<Mutex<ProviderScript>>,
) -> Result<()> {
    let availability = locked(&script).availability;
    ensure!(availability != ProviderAvailability::Down);
    socket.set_nodelay(true)?;
    let mut stream = BufReader::new(Box::pin(tls.accept(socket)).await?);
    let (mut first, mut line, mut headers) = (String::new(), String::new(), FormFields::new());
    stream.read_line(&mut first).await?;
    while stream.read_line(&mut line).await? > "\r\n".len() {
        let (name, value) = line.split_once(':').unwrap_or_default();
        headers.insert(name.to_ascii_lowercase(), value.trim().to_owned());
        line.clear();
    }
    let mut body = vec![
        0;
        headers
            .get("content-length")
            .map_or(Ok(0), |it| it.parse())?
    ];
    stream.read_exact(&mut body).await?;
    let path = first.split(' ').nth(1).unwrap_or_default();
    locked(&script).requests.push(path.to_owned());
    if availability == ProviderAvailability::Hanging {
        stream.read_u8().await?;
        return Ok(());
    }
    let (status, json) = locked(&script).respond(path, &headers, &form_fields(&body));
    let (text, location) = (json.to_string(), "location: /keys");
    let head = format!(
        "HTTP/1.1 {status} X\r\n{location}\r\ncontent-length: {}",
        text.len()
    );
    stream
        .write_all(format!("{head}\r\n\r\n{text}").as_bytes())
        .await?;
    Ok(stream.shutdown().await?)
}

impl ProviderScript {
    /// Returns the published keys.
    #[must_use]
    pub fn key_set(&self) -> Value {
        let keys = self.other_keys.iter().cloned().chain([self.key.jwk()]);
        json!({"keys": Vec::from_iter(keys)})
    }

    fn respond(&mut self, path: &str, headers: &FormFields, form: &FormFields) -> (u16, Value) {
        let header = |name: &str| headers.get(name).map_or("", String::as_str);
        let (path, query) = path.split_once('?').unwrap_or((path, ""));
        match path {
            "/.well-known/openid-configuration" => {
                let at = |path: &str| format!("{}{path}", self.issuer);
                let usual = json!({
                    "issuer": at(""), "jwks_uri": at("/keys"), "token_endpoint": at("/token"),
                    "authorization_endpoint": at("/authorize"), "userinfo_endpoint": at("/userinfo"),
                });
                (200, merged(usual, self.discovery.clone()))
            }
            // As Kubernetes does.
            "/keys" if header("accept") == "application/json" => (406, json!({})),
            "/keys" => (200, self.key_set()),
            "/job" if header("authorization") != format!("Bearer {JOB_CREDENTIAL}") => {
                (401, json!({}))
            }
            "/job" => {
                let audience = form_fields(query.as_bytes()).remove("audience");
                let claims = merged(self.job.clone(), json!({"aud": audience}));
                (200, json!({"value": self.key.sign(json!({}), &claims)}))
            }
            "/moved" => (302, json!({})),
            "/token" if !self.is_client(header("authorization"), form) => {
                (401, json!({"error": "invalid_client"}))
            }
            "/token" => match self.redeem(form) {
                Some(tokens) => (200, tokens),
                None => (400, json!({"error": "invalid_grant"})),
            },
            "/userinfo" => {
                let token = header("authorization").strip_prefix("Bearer access-");
                let found = token.and_then(|it| self.authorizations.get(it.parse::<usize>().ok()?));
                found.map_or((401, json!({})), |it| (200, it.userinfo.clone()))
            }
            _ => (404, json!({})),
        }
    }

    fn is_client(&self, authorization: &str, form: &FormFields) -> bool {
        match &self.client_credentials {
            None => form.contains_key("client_id"),
            Some(pair) if pair.contains(':') => {
                authorization == format!("Basic {}", BASE64_STANDARD.encode(pair))
            }
            Some(secret) => form.get("client_secret") == Some(secret),
        }
    }

    fn redeem(&mut self, form: &FormFields) -> Option<Value> {
        let number: usize = form.get("code")?.strip_prefix("code-")?.parse().ok()?;
        let found = self.authorizations.get_mut(number)?;
        let is_valid = !std::mem::replace(&mut found.is_redeemed, true)
            && form.get("grant_type")? == "authorization_code"
            && form.get("redirect_uri")? == found.query.get("redirect_uri")?
            && s256(form.get("code_verifier")?) == *found.query.get("code_challenge")?;
        let id_token = self.key.sign(json!({}), &found.claims);
        is_valid.then(|| json!({"id_token": id_token, "access_token": format!("access-{number}")}))
    }
}
