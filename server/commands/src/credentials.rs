//! The credentials with which a command logs in.

use std::any::Any;
use std::path::{Path, PathBuf};

use clap::Args;
use conclave_base::platform;
use conclave_client::{Builder, Conclave};
use conclave_security::security::{Secret, TokenText, read_certificates, read_text};

use super::stored_login;
use super::tool::{Status, ToolError};

/// How a tool logs in to a secured node. Without these flags it uses plain HTTP.
#[derive(Debug, Args)]
pub struct CredentialFlags {
    /// Log in with the cluster's secret.
    #[arg(
        long,
        env = "CONCLAVE_SECRET",
        value_name = "FILE",
        hide_env_values = true
    )]
    pub secret: Option<PathBuf>,
    /// Log in with the token in this file instead of the secret.
    #[arg(
        long,
        env = "CONCLAVE_TOKEN_FILE",
        value_name = "FILE",
        hide_env_values = true
    )]
    pub token: Option<PathBuf>,
    /// Certificates to trust: the output of conclave secret certificate, or the authority of a
    /// proxy's certificate. The default for -token and https:// is the system's list.
    #[arg(
        long,
        env = "CONCLAVE_CACERT",
        value_name = "FILE",
        hide_env_values = true
    )]
    pub cacert: Option<PathBuf>,
}

pub fn read_secret(path: &Path) -> Result<Secret, ToolError> {
    Secret::read(path).map_err(|error| ToolError::reading(path, &error))
}

/// Returns the file of `--cacert`, or else the system's list of authorities.
#[expect(clippy::disallowed_methods, reason = "OpenSSL's variable is no flag")]
pub fn authorities(cacert: Option<&Path>) -> Result<PathBuf, ToolError> {
    let variable = std::env::var_os("SSL_CERT_FILE").filter(|it| !it.is_empty());
    let mut system = platform::SYSTEM_AUTHORITIES.into_iter().map(PathBuf::from);
    cacert
        .map(PathBuf::from)
        .or(variable.map(PathBuf::from))
        .or_else(|| system.find(|path| path.exists()))
        .ok_or_else(|| ToolError::new(Status::Usage, "TLS needs --cacert FILE"))
}

/// Returns the certificates in the file of [`authorities`].
pub(crate) fn trusted_certificates(cacert: Option<&Path>) -> Result<String, ToolError> {
    let path = &authorities(cacert)?;
    read_certificates(path).map_err(|error| ToolError::reading(path, &error))
}

impl CredentialFlags {
    pub const fn logs_in(&self) -> bool {
        self.token.is_some() || self.secret.is_some()
    }

    /// Replaces pipes and descriptors, such as `<(…)`, by copies that can be read again, also by child
    /// processes. The copies last until the result is dropped.
    pub(crate) fn copy_pipes(&mut self) -> Result<Vec<Box<dyn Any>>, ToolError> {
        let mut copies = Vec::new();
        for path in [
            self.token.as_mut().or(self.secret.as_mut()),
            self.cacert.as_mut(),
        ]
        .into_iter()
        .flatten()
        {
            let folder = path.parent().and_then(|it| it.canonicalize().ok());
            let is_descriptor = path.starts_with("/dev/stdin")
                || Path::new("/dev/fd")
                    .canonicalize()
                    .is_ok_and(|it| Some(it) == folder);
            if is_descriptor || !path.is_file() {
                let text = read_text(path).map_err(|error| ToolError::reading(path, &error))?;
                let (name, copy) =
                    platform::private_file(text.as_bytes()).map_err(ToolError::system)?;
                *path = name;
                copies.push(copy);
            }
        }
        Ok(copies)
    }

    /// Returns the settings of a client that logs in with `-token` if given, else with `-secret`,
    /// else not at all.
    pub fn builder(&self, addresses: &str) -> Result<Builder, ToolError> {
        // The commands that write take their guards from flags, which `--unguarded` can turn off.
        let mut builder = Conclave::builder(addresses).unguarded();
        if let Some(path) = &self.token {
            let token = TokenText::read(path).map_err(|error| ToolError::reading(path, &error))?;
            stored_login::note_use(path);
            let path = path.clone();
            builder = builder.token(token.expose()).token_source(move || {
                // Opening a pipe again would block.
                let token = path.is_file().then(|| TokenText::read(&path).ok())??;
                Some(token.expose().to_owned())
            });
        } else if let Some(path) = &self.secret {
            let secret = read_secret(path)?;
            builder = builder.token(secret.token_key().root().expose());
            builder = builder.certificates(secret.certificate_pem());
        }
        let has_https = addresses.to_ascii_lowercase().contains("https://");
        let needs_authorities = self.token.is_some() || (has_https && self.secret.is_none());
        if needs_authorities || self.cacert.is_some() {
            builder = builder.certificates(trusted_certificates(self.cacert.as_deref())?);
        }
        Ok(builder)
    }
}
