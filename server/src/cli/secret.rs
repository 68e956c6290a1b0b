//! `conclave secret`, and the credentials with which other tools log in.

use std::any::Any;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use clap::builder::Resettable;
use clap::{Arg, ArgMatches, Args, Command, Parser};
use conclave_client::{Builder, Conclave};

use super::stored_login;
use super::tool::{Report, Status, ToolError};
use crate::config::layers::{EarlyExit, without_empty_variable};
use crate::config::values::refuse_secret_text;
use crate::platform;
use crate::security::{Secret, TokenText, read_certificates, read_text};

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
    /// Prints the CA certificate that clients must trust, one for each secret in the file.
    /// Certificates are public.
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
pub(super) struct CredentialFlags {
    /// Log in with the cluster's secret.
    #[arg(
        long,
        env = "CONCLAVE_SECRET",
        value_name = "FILE",
        hide_env_values = true
    )]
    pub(super) secret: Option<PathBuf>,
    /// Log in with the token in this file instead of the secret.
    #[arg(
        long,
        env = "CONCLAVE_TOKEN_FILE",
        value_name = "FILE",
        hide_env_values = true
    )]
    pub(super) token: Option<PathBuf>,
    /// Certificates to trust: the output of conclave secret certificate, or the authority of a
    /// proxy's certificate. The default for -token and https:// is the system's list.
    #[arg(
        long,
        env = "CONCLAVE_CACERT",
        value_name = "FILE",
        hide_env_values = true
    )]
    pub(super) cacert: Option<PathBuf>,
}

/// Parses the arguments of a command or its subcommands, which may have these flags. Without
/// credentials, the token that `conclave login` has stored is the default of `-token`.
pub(super) fn matches_of(
    command: Command,
    arguments: &[OsString],
) -> Result<ArgMatches, EarlyExit> {
    let has_secret = arguments
        .iter()
        .take_while(|it| *it != "--")
        .any(|it| it.as_encoded_bytes().starts_with(b"--secret"));
    // The flag `-secret` wins over a token from the environment.
    let prepare = |flag: Arg| match has_secret && flag.get_id() == "token" {
        true => flag.env(Resettable::Reset),
        false => without_empty_variable(flag),
    };
    let command = command
        .mut_args(prepare)
        .mut_subcommands(|inner| inner.mut_args(prepare));
    let matches = command.clone().try_get_matches_from(arguments)?;
    let flags = matches.subcommand().map_or(&matches, |(_, inner)| inner);
    let file = |name| flags.try_get_one::<PathBuf>(name).unwrap_or_default();
    refuse_secret_text(
        ["secret", "token", "cacert", "config"]
            .into_iter()
            .filter_map(file),
    )?;
    let Some(stored) = stored_login::for_command(flags) else {
        return Ok(matches);
    };
    let with_stored = |flag: Arg| {
        if flag.get_long() != Some("token") {
            return flag;
        }
        flag.default_value(stored.clone().into_os_string())
    };
    let command = command
        .mut_args(with_stored)
        .mut_subcommands(|inner| inner.mut_args(with_stored));
    Ok(command.try_get_matches_from(arguments)?)
}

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
            format!(
                "cannot create `{file}`: {}",
                platform::files::explain(path, &error)
            ),
        )
    };
    let secret = Secret::generate().map_err(cannot)?;
    secret.write_new(path).map_err(cannot)?;
    Ok(Report::new(format!(
        "created the secret {} in `{file}`: start every node with -secret {}, and keep a copy for restoring backups",
        secret.id(),
        crate::util::shell::quoted_path(path)
    )))
}

pub(super) fn read(path: &Path) -> Result<Secret, ToolError> {
    Secret::read(path).map_err(|error| ToolError::reading(path, &error))
}

/// Returns the file of `--cacert`, or else the system's list of authorities.
#[expect(clippy::disallowed_methods, reason = "OpenSSL's variable is no flag")]
pub(super) fn authorities(cacert: Option<&Path>) -> Result<PathBuf, ToolError> {
    let variable = std::env::var_os("SSL_CERT_FILE").filter(|it| !it.is_empty());
    let mut system = platform::SYSTEM_AUTHORITIES.into_iter().map(PathBuf::from);
    cacert
        .map(PathBuf::from)
        .or(variable.map(PathBuf::from))
        .or_else(|| system.find(|path| path.exists()))
        .ok_or_else(|| ToolError::new(Status::Usage, "TLS needs --cacert FILE"))
}

/// Returns the certificates in the file of [`authorities`].
pub(super) fn trusted_certificates(cacert: Option<&Path>) -> Result<String, ToolError> {
    let path = &authorities(cacert)?;
    read_certificates(path).map_err(|error| ToolError::reading(path, &error))
}

impl CredentialFlags {
    pub(super) const fn logs_in(&self) -> bool {
        self.token.is_some() || self.secret.is_some()
    }

    /// Replaces pipes and descriptors, such as `<(…)`, by copies that can be read again, also by child
    /// processes. The copies last until the result is dropped.
    pub(super) fn copy_pipes(&mut self) -> Result<Vec<Box<dyn Any>>, ToolError> {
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
    pub(super) fn builder(&self, addresses: &str) -> Result<Builder, ToolError> {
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
            let secret = read(path)?;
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
