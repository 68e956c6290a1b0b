//! Tests of secrets, certificates and tokens without a node.

use std::fs;

use conclave_shared::api::access::{Permission, SecurityMode, TokenClaims};
use tokio::net::{TcpListener, TcpStream};

use super::*;

fn claims(allow: Vec<Permission>) -> TokenClaims {
    TokenClaims {
        name: "jobs".to_owned(),
        allow,
        expires: Some(7),
    }
}

/// A token can be valid forever, so the format must not change. The expected text was computed with
/// Python's `hmac`.
#[test]
fn the_token_format_is_stable() {
    let token = TokenKey::derive(b"key", std::iter::empty())
        .sign(&claims(vec![Permission::Status]))
        .unwrap();
    assert_eq!(
        token.expose(),
        "conclave_eyJuYW1lIjoiam9icyIsImFsbG93IjpbInN0YXR1cyJdLCJleHBpcmVzIjo3fQ.\
         ezCFdS982QKrj7w0lSvhTtjdSEhFhNzbQQq4e9HooME"
    );
}

#[test]
fn every_change_of_a_token_makes_it_invalid() {
    let key = Secret::generate().unwrap().token_key();
    let claims = claims(vec![Permission::Write("jobs/ä:".to_owned())]);
    let token = key.sign(&claims).unwrap();
    let (text, mut cache) = (token.expose(), TokenCache::default());
    assert_eq!(cache.verify(&key, text).unwrap().claims, claims);
    for at in 0..text.len() {
        let other = if &text[at..=at] == "A" { "B" } else { "A" };
        let changed = format!("{}{other}{}", &text[..at], &text[at + 1..]);
        assert!(cache.verify(&key, &changed).is_err(), "changed at {at}");
        assert!(cache.verify(&key, &text[..at]).is_err(), "cut at {at}");
    }
    assert!(
        Secret::generate()
            .unwrap()
            .token_key()
            .verify(text)
            .is_err()
    );
    assert_eq!(format!("{token:?}"), "***");
}

#[test]
fn tokens_with_unknown_contents_or_above_the_limits_are_refused() {
    let key = Secret::generate().unwrap().token_key();
    let verify = |json: &str| key.verify(key.sign_json(json.as_bytes()).expose());
    assert!(verify(r#"{"name":"a","allow":["admin"]}"#).is_ok());
    assert!(verify(r#"{"name":"a","allow":["admin"],"only_from":"10.0.0.1"}"#).is_err());
    assert!(verify(r#"{"name":"a","allow":["admin","deny:x"]}"#).is_err());
    assert!(verify(r#"{"name":"a/b","allow":[]}"#).is_err());
    assert!(key.sign(&claims(vec![Permission::Status; 32])).is_ok());
    assert!(key.sign(&claims(vec![Permission::Status; 33])).is_err());
    assert!(
        key.sign(&claims(vec![Permission::Read("k".repeat(4_000))]))
            .is_err()
    );
}

#[test]
fn a_secret_is_read_however_it_was_saved() {
    let folder = tempfile::tempdir().unwrap();
    let (path, secret) = (folder.path().join("s"), Secret::generate().unwrap());
    secret.write_new(&path).unwrap();
    assert!(
        secret.write_new(&path).is_err(),
        "a secret is never replaced"
    );
    let text = fs::read_to_string(&path).unwrap();
    let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let utf16 = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for saved in [
        utf16,
        windows.into_bytes(),
        text.trim().into(),
        text.replace('\n', " \n  ").into(),
    ] {
        fs::write(&path, saved).unwrap();
        assert_eq!(Secret::read(&path).unwrap().id(), secret.id());
    }
    let other = Secret::generate().unwrap().certificate_pem();
    let mixed = text.replace(&secret.certificate_pem(), &other);
    for broken in ["", &other, &mixed, &text[..text.len() - 60]] {
        fs::write(&path, broken).unwrap();
        assert!(Secret::read(&path).is_err());
    }
}

#[test]
#[cfg(unix)]
fn a_directory_with_a_secret_never_counts_as_open() {
    let folder = tempfile::tempdir().unwrap();
    let (directory, stored) = (folder.path(), folder.path().join(SECRET_FILE));
    let (gone, damaged) = (directory.join("gone"), directory.join("damaged"));
    fs::write(&damaged, "").unwrap();
    let find = |file| {
        let mut warnings = Vec::new();
        let found = Secret::find(file, Some(directory), &mut warnings);
        found.map(|secret| (secret.map(|secret| secret.id().to_owned()), warnings.len()))
    };
    assert_eq!(find(None), Ok((None, 0)));
    assert!(find(Some(&gone)).is_err());

    let [old, new] = [(); 2].map(|()| Secret::generate().unwrap());
    for secret in [&old, &new, &new] {
        secret.store_in(directory).unwrap();
    }
    assert_eq!(
        Secret::read(&directory.join("secret.old")).unwrap().id(),
        old.id()
    );
    let id = Some(new.id().to_owned());
    assert_eq!(find(None), Ok((id, 0)));
    for file in [&gone, &damaged, directory] {
        let found = find(Some(file));
        assert!(matches!(found, Err(SecretFileError::Named(_))), "{found:?}");
    }
    #[cfg(unix)]
    {
        use std::os::unix::fs::PermissionsExt as _;
        fs::set_permissions(&stored, fs::Permissions::from_mode(0o644)).unwrap();
        assert_eq!(find(None), Ok((Some(new.id().to_owned()), 1)));
    }

    fs::write(&stored, "").unwrap();
    assert!(find(None).is_err());
    #[cfg(unix)]
    {
        fs::remove_file(&stored).unwrap();
        std::os::unix::fs::symlink(&gone, &stored).unwrap();
        assert!(find(None).is_err());
    }
}

#[test]
fn a_certificate_changes_only_with_its_names_or_its_secret() {
    let folder = tempfile::tempdir().unwrap();
    let [one, other] = [(); 2].map(|()| Secret::generate().unwrap());
    let load = |secret, hosts: &[&str]| {
        let names = certificate_names(hosts.iter().copied());
        certificate::load_or_issue(secret, &names, Some(folder.path()), SecurityMode::Secured)
            .unwrap()
            .certificate
    };
    let first = load(
        &one,
        &["N0.", "*.kv.example", "10.0.0.1", "0.0.0.0", "", "a_b"],
    );
    for name in [
        "n0",
        "a.kv.example",
        "10.0.0.1",
        "::1",
        "a_b",
        "conclave.internal",
    ] {
        assert!(certificate::has_name(&first, name), "{name}");
    }
    assert!(missing_from_certificate(folder.path(), "0.0.0.0"));
    assert_eq!(
        load(&one, &["a_b", "10.0.0.1", "*.kv.example", "n0"]),
        first
    );
    let renamed = load(&one, &["n1"]);
    assert_ne!(renamed, first);
    let last = load(&other, &["n1"]);
    assert_ne!(last, renamed);
    let file = fs::File::options()
        .write(true)
        .open(folder.path().join("certificate"));
    file.unwrap().set_len(300).unwrap();
    assert_ne!(load(&other, &["n1"]), last);
}

#[tokio::test]
async fn the_raft_port_needs_a_certificate_of_the_same_secret() {
    let [secret, other] = [(); 2].map(|()| Secret::generate().unwrap());
    let names = certificate_names([]);
    let node = NodeSecurity::new(&secret, &names, None, SecurityMode::Secured).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    for (pair, is_accepted) in [
        (certificate::issue(&secret, &names).ok(), true),
        (certificate::issue(&other, &names).ok(), false),
        (
            certificate::issue(&secret, &["client".to_owned()].into()).ok(),
            false,
        ),
        (None, false),
    ] {
        let builder = tls::client(crypto::trusting([secret.certificate().clone()]));
        let config = std::sync::Arc::new(match pair {
            Some(pair) => builder
                .with_client_auth_cert(vec![pair.certificate], pair.key.into())
                .unwrap(),
            None => builder.with_no_client_auth(),
        });
        let dialled = TcpStream::connect(address).await.unwrap();
        let accepted = node.accept_peer(listener.accept().await.unwrap().0, address.ip());
        let (_client, accepted) = tokio::join!(tls::connect(&config, dialled, "", ""), accepted);
        assert_eq!(accepted.is_ok(), is_accepted);
    }
}

#[tokio::test]
async fn nodes_connect_with_x25519_also_with_a_p384_secret() {
    let p384 = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P384_SHA384).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    for secret in [Secret::generate(), Secret::with_key(&p384)] {
        let node = NodeSecurity::new(
            &secret.unwrap(),
            &certificate_names([]),
            None,
            SecurityMode::Secured,
        )
        .unwrap();
        let dialled = TcpStream::connect(address).await.unwrap();
        let accepted = node.accept_peer(listener.accept().await.unwrap().0, address.ip());
        let (_client, accepted) = tokio::join!(node.connect_peer(dialled, ""), accepted);
        let MaybeTls::Right(stream) = accepted.unwrap() else {
            panic!("the connection is not encrypted");
        };
        let group = stream.get_ref().1.negotiated_key_exchange_group().unwrap();
        assert_eq!(group.name(), rustls::NamedGroup::X25519);
        let kind = stream.get_ref().1.handshake_kind();
        assert_eq!(kind, Some(rustls::HandshakeKind::Full), "no hello retry");
    }
}
