//! A node's TLS certificate, signed by the CA in the cluster secret.
//!
//! The certificate is stored in the data directory and reused after a restart. A new certificate
//! would invalidate the security exceptions that users have added in their browsers.

use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;
use std::path::Path;

use conclave_shared::api::access::SecurityMode;
use rcgen::{
    CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair, KeyUsagePurpose,
    PKCS_ECDSA_P256_SHA256, date_time_ymd,
};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::server::ParsedCertificate;
use rustls::sign::CertifiedKey;
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};

use super::files::{self, KeyAndCertificate};
use super::{Secret, crypto};

/// The name in every node's certificate. Nodes verify this name, so their addresses can change
/// freely.
pub(super) const INTERNAL_NAME: &str = "conclave.internal";
pub(super) const FILE: &str = "certificate";
/// The file has this line while the node runs with `-securing`. Stored directories have it.
const SECURING_LINE: &str = "# securing\n";

/// Returns the names for a node's certificate: `hosts`, the loopback names and `conclave.internal`.
pub fn certificate_names<'a>(hosts: impl IntoIterator<Item = &'a str>) -> BTreeSet<String> {
    let is_usable = |host: &&str| {
        let is_unspecified = host.parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified());
        !is_unspecified && ServerName::try_from(host.trim_start_matches("*.")).is_ok()
    };
    let all = hosts
        .into_iter()
        .chain([INTERNAL_NAME, "localhost", "127.0.0.1", "::1"]);
    all.filter(is_usable)
        .map(|host| host.trim_end_matches('.').to_ascii_lowercase())
        .collect()
}

/// Returns the parameters that all certificates share. The validity runs from 1970 to 4096, so a
/// wrong clock cannot break TLS.
pub(super) fn never_expiring(common_name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params
        .distinguished_name
        .push(DnType::CommonName, common_name);
    params.serial_number = Some(rand::random::<[u8; 16]>().to_vec().into());
    params.not_before = date_time_ymd(1970, 1, 1);
    params.not_after = date_time_ymd(4096, 1, 1);
    params
}

/// Generates a P-256 key. rcgen's default is P-384, which makes every handshake much slower.
pub(super) fn generate_key() -> io::Result<KeyPair> {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(io::Error::other)
}

/// Creates a key and a verified certificate for `names`.
pub(super) fn issue(secret: &Secret, names: &BTreeSet<String>) -> io::Result<KeyAndCertificate> {
    let named =
        CertificateParams::new(Vec::from_iter(names.iter().cloned())).map_err(io::Error::other)?;
    let mut params = never_expiring(INTERNAL_NAME);
    params.subject_alt_names = named.subject_alt_names;
    params.extended_key_usages = vec![
        ExtendedKeyUsagePurpose::ServerAuth,
        ExtendedKeyUsagePurpose::ClientAuth,
    ];
    let pair = sign(secret, params)?;
    verified(secret, &pair).map_err(io::Error::other)?;
    Ok(pair)
}

/// Creates a key, and a certificate for it that can sign no other.
pub(super) fn sign(
    secret: &Secret,
    mut params: CertificateParams,
) -> io::Result<KeyAndCertificate> {
    params.is_ca = IsCa::ExplicitNoCa;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    // Strict verification requires this extension, and Python 3.13 verifies strictly by default.
    params.use_authority_key_identifier_extension = true;
    let key = generate_key()?;
    let signed = params
        .signed_by(&key, &secret.issuer)
        .map_err(io::Error::other)?;
    Ok(KeyAndCertificate {
        certificate: signed.into(),
        key: key.serialize_der().into(),
    })
}

/// Checks that the secret signed the certificate and that the key matches it.
pub(super) fn verified(
    secret: &Secret,
    pair: &KeyAndCertificate,
) -> Result<CertifiedKey, rustls::Error> {
    let provider = crypto::provider();
    verify_server_cert_signed_by_trust_anchor(
        &ParsedCertificate::try_from(&pair.certificate)?,
        &crypto::trusting([secret.certificate().clone()]),
        &[],
        UnixTime::now(),
        provider.signature_verification_algorithms.all,
    )?;
    CertifiedKey::from_der(
        vec![pair.certificate.clone()],
        pair.key.clone_key().into(),
        &provider,
    )
}

/// Returns the stored certificate. Issues a new one if it is missing or damaged, or if the secret
/// or names changed.
pub(super) fn load_or_issue(
    secret: &Secret,
    names: &BTreeSet<String>,
    directory: Option<&Path>,
    mode: SecurityMode,
) -> io::Result<KeyAndCertificate> {
    let Some(path) = directory.map(|directory| directory.join(FILE)) else {
        return issue(secret, names);
    };
    let listed = Vec::from_iter(names.iter().map(String::as_str)).join(" ");
    let first_line = format!("# secret {}, names {listed}\n", secret.id());
    let text = files::read_text(&path).unwrap_or_default();
    let is_securing = mode == SecurityMode::Securing;
    let stored = KeyAndCertificate::from_pem(&text)
        .ok()
        .filter(|pair| text.starts_with(&first_line) && verified(secret, pair).is_ok());
    let pair = match stored {
        Some(pair) if text.contains(SECURING_LINE) == is_securing => return Ok(pair),
        Some(pair) => pair,
        None => issue(secret, names)?,
    };
    let text = first_line + if is_securing { SECURING_LINE } else { "" } + &pair.to_pem();
    if let Err(error) = files::replace_private(&path, text.as_bytes()) {
        tracing::warn!(
            "cannot write `{}`: {error}; this node will have a new certificate after a restart",
            path.display()
        );
    }
    Ok(pair)
}

/// Returns true if the node of this data directory last ran with a secret and without `-securing`.
#[must_use]
pub fn was_secured(directory: &Path) -> bool {
    let path = directory.join(FILE);
    path.exists() && !files::read_text(&path).is_ok_and(|text| text.contains(SECURING_LINE))
}

/// Returns true when a certificate is valid for a host name or an IP address.
pub(super) fn has_name(certificate: &CertificateDer<'_>, host: &str) -> bool {
    match (
        ParsedCertificate::try_from(certificate),
        ServerName::try_from(host),
    ) {
        (Ok(certificate), Ok(name)) => verify_server_name(&certificate, &name).is_ok(),
        _ => false,
    }
}

/// Returns true when a data directory has a certificate, and that certificate is not valid for
/// `host`.
#[must_use]
pub fn missing_from_certificate(directory: &Path, host: &str) -> bool {
    let pair =
        files::read_text(&directory.join(FILE)).and_then(|text| KeyAndCertificate::from_pem(&text));
    pair.is_ok_and(|pair| !has_name(&pair.certificate, host))
}
