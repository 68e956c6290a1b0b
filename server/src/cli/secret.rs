//! `conclave secret`, and the parsing of command lines that may have credentials.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use clap::builder::Resettable;
use clap::{Arg, ArgMatches, Command, Parser};
use conclave_base::platform;
use conclave_commands::credentials::read_secret;
use conclave_commands::stored_login;
use conclave_commands::tool::{Report, Status, ToolError};
use conclave_security::security::Secret;

use crate::config::layers::{EarlyExit, without_empty_variable};
use crate::config::values::refuse_secret_text;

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
            read_secret(file)?.certificate_pem().trim_end().to_owned(),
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
        conclave_base::util::shell::quoted_path(path)
    )))
}
