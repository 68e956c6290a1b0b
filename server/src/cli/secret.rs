//! `conclave secret`, and the credentials with which other tools log in.

use std::path::{Path, PathBuf};

use clap::{ArgGroup, Args, Parser};

use super::tool::{Report, Status, ToolError};
use crate::client::ToolClient;
use crate::security::{Credentials, Secret, TokenText};

/// Creates the secret that secures a cluster, or prints its certificate.
///
/// Whoever has the secret can run a node of the cluster and do everything. The secret never
/// expires.
#[derive(Debug, Parser)]
#[command(
    name = "conclave secret",
    bin_name = "conclave secret",
    max_term_width = 100,
    disable_help_subcommand = true,
    after_help = "\
Examples:
  conclave secret create cluster.secret
  conclave secret certificate node0/secret > ca.pem

Exit codes: 0 done, 64 invalid command line, 65 the file is not a secret, 66 no such file,
73 the file already exists or cannot be created, 74 disk error."
)]
pub(super) enum SecretCommand {
    /// Writes a new secret to a file that only you can read. An existing file is never replaced.
    Create {
        /// The file to create.
        file: PathBuf,
    },
    /// Prints the CA certificate that clients must trust. The certificate is public.
    Certificate {
        /// The secret, such as the file `secret` in a data directory.
        #[arg(
            env = "CONCLAVE_SECRET",
            hide_env_values = true,
            id = "secret",
            value_name = "FILE"
        )]
        file: PathBuf,
    },
}

/// How a tool logs in to a secured node. Without these flags it uses plain HTTP.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("login").multiple(true))]
pub(super) struct CredentialFlags {
    /// Log in with the cluster's secret.
    #[arg(
        long,
        env = "CONCLAVE_SECRET",
        value_name = "FILE",
        hide_env_values = true,
        group = "login"
    )]
    pub(super) secret: Option<PathBuf>,
    /// Log in with the token in this file instead of the secret.
    #[arg(long, value_name = "FILE", requires = "cacert", group = "login")]
    pub(super) token: Option<PathBuf>,
    /// Certificates to trust, which -token needs. The output of conclave secret certificate, or the
    /// authority of a proxy's certificate.
    #[arg(long, value_name = "FILE", requires = "login")]
    pub(super) cacert: Option<PathBuf>,
}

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
