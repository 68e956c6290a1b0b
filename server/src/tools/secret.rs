//! `conclave secret`, and the credentials with which other tools log in.

use std::path::Path;

use super::{Report, Status, ToolError};
use crate::client::ToolClient;
use crate::config::{CredentialFlags, SecretCommand};
use crate::security::{Credentials, Secret, TokenText};

/// The advice for a tool that was started without credentials.
pub(super) const HOW_TO_LOG_IN: &str = "add -secret FILE, or -token FILE -cacert FILE";

pub(super) fn run(command: &SecretCommand) -> Result<Report, ToolError> {
    match command {
        SecretCommand::Create { file } => create(file),
        SecretCommand::Certificate { file } => Ok(Report::new(
            read(file)?.certificate_pem().trim_end().to_owned(),
        )),
    }
}

fn create(path: &Path) -> Result<Report, ToolError> {
    let file = path.display();
    let cannot = |error| {
        ToolError::new(
            Status::CannotCreate,
            format!("cannot create `{file}`: {error}"),
        )
    };
    let secret = Secret::generate().map_err(cannot)?;
    secret.write_new(path).map_err(cannot)?;
    Ok(Report::new(format!(
        "created the secret {} in `{file}`: start every node with -secret {file}, and keep a copy for restoring backups",
        secret.id()
    )))
}

pub(super) fn read(path: &Path) -> Result<Secret, ToolError> {
    Secret::read(path).map_err(|error| ToolError::reading(path, &error))
}

/// Returns a client that logs in with `-token` if given, else with `-secret`, else not at all.
pub(super) fn client(flags: &CredentialFlags) -> Result<ToolClient, ToolError> {
    let token = match (&flags.token, &flags.secret, &flags.cacert) {
        (Some(path), ..) => {
            TokenText::read(path).map_err(|error| ToolError::reading(path, &error))?
        }
        (None, Some(path), Some(_)) => read(path)?.token_key().root(),
        (None, Some(path), None) => {
            let holder = format!("`{}`", path.display());
            let credentials = Credentials::root(&read(path)?, &holder);
            return Ok(ToolClient(Some(credentials.with_proxy_advice())));
        }
        (None, None, _) => return Ok(ToolClient(None)),
    };
    // The command line has -cacert whenever it has -token.
    let ca_file = flags.cacert.clone().unwrap_or_default();
    let credentials = Credentials::with_token(token, &ca_file);
    Ok(ToolClient(Some(
        credentials.map_err(|error| ToolError::reading(&ca_file, &error))?,
    )))
}
