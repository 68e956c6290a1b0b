//! What `conclave token` does without a node: it signs with the secret, and shows a token's contents.

use std::path::Path;

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use conclave_base::runtime::clock;
use conclave_base::util::text::escape_controls;
use conclave_base::util::units::date;
use conclave_commands::credentials::read_secret;
use conclave_commands::token_list::permissions_text;
use conclave_commands::tool::{Report, Status, ToolError};
use conclave_security::security::{Secret, TokenText};
use conclave_shared::api::access::{RecordedClaims, TOKEN_PREFIX, TokenClaims};
use serde::de::DeserializeOwned;

use super::{CreateFlags, token_report};

/// Signs a token or a certificate that carries its own permissions.
pub(super) fn create(
    flags: &CreateFlags,
    secret: &Path,
    say: fn(&str),
) -> Result<Report, ToolError> {
    if flags.replace {
        let text = "--replace changes a token that the cluster has recorded: add --addr HOST:PORT";
        return Err(ToolError::new(Status::Usage, text));
    }
    let expires_ms = |ttl| clock::wall_ms().saturating_add(clock::millis(ttl));
    let claims = TokenClaims {
        name: flags.name.clone(),
        allow: flags.allow.clone(),
        expires: flags.ttl.map(|ttl| expires_ms(ttl).div_ceil(1_000)),
    };
    let secret = signing_secret(secret, say)?;
    // A certificate has the limits of a token.
    let token = secret.token_key().sign(&claims);
    let token = token.map_err(|reason| ToolError::new(Status::Usage, reason))?;
    match &flags.certificate {
        Some(path) => write_certificate(&secret, &claims, path),
        None => Ok(token_report(token.expose())),
    }
}

pub(super) fn show(path: &Path) -> Result<Report, ToolError> {
    let token = TokenText::read(path).map_err(|error| ToolError::reading(path, &error))?;
    if let Some(RecordedClaims { name, .. }) = unverified_claims(token.expose()) {
        return Ok(Report::new(format!(
            "name: {}\nkind: recorded; conclave whoami shows its permissions and its expiry",
            escape_controls(&name)
        )));
    }
    let claims: TokenClaims = unverified_claims(token.expose()).ok_or_else(|| {
        let text = format!(
            "the token in `{}` is damaged, or from a newer version",
            path.display()
        );
        ToolError::new(Status::Data, text)
    })?;
    let expiry = match claims.expires.map(|seconds| seconds.saturating_mul(1_000)) {
        None => "never".to_owned(),
        Some(ms) if ms <= clock::wall_ms() => format!("{} (expired)", date(ms)),
        Some(ms) => date(ms),
    };
    Ok(Report::new(format!(
        "name: {}\npermissions: {}\nexpires: {expiry}",
        escape_controls(&claims.name),
        permissions_text(&claims.allow)
    )))
}

fn unverified_claims<T: DeserializeOwned>(token: &str) -> Option<T> {
    let (payload, _signature) = token.strip_prefix(TOKEN_PREFIX)?.split_once('.')?;
    let json = BASE64_URL_SAFE_NO_PAD.decode(payload).ok()?;
    serde_json::from_slice(&json).ok()
}

/// Reads the secret, and says which one signs if the file has several.
pub(super) fn signing_secret(path: &Path, say: fn(&str)) -> Result<Secret, ToolError> {
    let secret = read_secret(path)?;
    if let Some(warning) = secret.repetition_warning(path) {
        say(&format!("warning: {warning}"));
    }
    if secret.ids().len() > 1 {
        say(&format!(
            "warning: `{}` has several secrets. The first one signs, so this access ends when {} is removed",
            path.display(),
            secret.id()
        ));
    }
    Ok(secret)
}

fn write_certificate(
    secret: &Secret,
    claims: &TokenClaims,
    path: &Path,
) -> Result<Report, ToolError> {
    let (name, file) = (&claims.name, path.display());
    match secret.write_client_certificate(claims, path) {
        Ok(()) => Ok(Report::new(format!(
            "wrote the key and the certificate of `{name}` to `{file}`"
        ))),
        Err(error) => Err(ToolError::new(
            Status::CannotCreate,
            format!("cannot create `{file}`: {error}"),
        )),
    }
}
