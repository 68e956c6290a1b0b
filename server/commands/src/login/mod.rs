//! `conclave login` and `logout`: exchanges the proof of an identity provider for a token.
//!
//! No message contains a proof or a token.

mod callback;
mod destination;
mod exchange;
mod machine;
mod person;

use std::path::PathBuf;
use std::time::Duration;
use std::{fs, io};

use clap::{ArgGroup, Args, Subcommand};

use self::destination::TokenDestination;
use self::exchange::LoginClient;
use self::machine::JwtSource;
use super::connection::{DEFAULT_ADDRESS, positive};
use super::terminal::print_line;
use super::{CommandResult, say};
use crate::login_rules::{self, LoginRulesArgs};
use crate::stored_login;
use crate::tool::ToolError;

pub(crate) const HELP: &str = "\
A person opens the printed address in a browser. If that runs on another machine, it ends at an
address that it cannot load: paste that address here.

Later commands use the stored token if they have the same --addr, and no other credentials. They
still need --cacert.

Examples:
  conclave login --addr https://kv.example.com
  conclave login --github conclave-prod-ci                                 (GitHub Actions)
  echo \"$ID_TOKEN\" | conclave login --jwt -                                (GitLab CI)
  conclave login --jwt /run/identity/token --out /run/conclave/token --keep  (Kubernetes)

Exit codes: 0 done, 64 invalid command line, 65 invalid input, 66 no such file, 69 no node or no
provider, 73 and 74 the token cannot be stored, 75 nobody has logged in within 10 minutes, 77 refused.";

const RULES_HELP: &str = "\
Exit codes: 0 done, 1 the claims get no token, 64 invalid command line, 65 a node would refuse the
file, 66 no such file.";

pub(crate) const LOGOUT_HELP: &str = "\
A copy of the token stays valid until it expires, or until conclave token revoke ends it.

Exit codes: 0 no token is stored any more, 64 invalid command line, 73 no configuration directory,
74 the token cannot be deleted.";

#[derive(Debug, Args)]
#[command(
    group = ArgGroup::new("machine").args(["jwt", "github"]),
    args_conflicts_with_subcommands = true,
    disable_help_subcommand = true
)]
pub struct LoginFlags {
    #[command(subcommand)]
    verb: Option<LoginVerb>,
    /// Log in with the JWT in this file, as from GitLab or Kubernetes; - is standard input.
    #[arg(long, value_name = "FILE")]
    jwt: Option<PathBuf>,
    /// Log in as this job of GitHub Actions. AUDIENCE is that of the nodes' -login file.
    #[arg(long, value_name = "AUDIENCE", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    github: Option<String>,
    /// Write the token to this file instead of storing it for later commands; - is standard output.
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Keep running, and replace the token at half of its lifetime.
    #[arg(long, requires = "machine")]
    keep: bool,
    #[command(flatten, next_help_heading = "Connection")]
    nodes: AddressFlags,
    /// Certificates to trust: the output of conclave secret certificate, or the authority of a
    /// proxy's certificate. The default is the system's list.
    #[arg(
        long,
        env = "CONCLAVE_CACERT",
        value_name = "FILE",
        hide_env_values = true
    )]
    cacert: Option<PathBuf>,
    /// Time for one request, with all its attempts.
    #[arg(long, value_name = "TIME", default_value = "20s", value_parser = positive)]
    timeout: Duration,
}

#[derive(Debug, Subcommand)]
enum LoginVerb {
    /// Checks a file for -login, and prints its rules. Calls no node and no provider.
    #[command(after_help = RULES_HELP)]
    Rules(LoginRulesArgs),
}

#[derive(Debug, Args)]
struct AddressFlags {
    /// HTTP addresses of nodes, as the later commands will have them.
    #[arg(short, long, env = "CONCLAVE_ADDR", value_name = "HOST:PORT,…", default_value = DEFAULT_ADDRESS, hide_env_values = true)]
    addr: String,
}

#[derive(Debug, Args)]
pub struct LogoutFlags {
    #[command(flatten)]
    nodes: AddressFlags,
}

pub(crate) async fn login(flags: LoginFlags) -> CommandResult {
    if let Some(LoginVerb::Rules(args)) = &flags.verb {
        print_line(&login_rules::report(args)?)?;
        return Ok(0);
    }
    let source = match (flags.jwt, flags.github) {
        (Some(path), _) => Some(JwtSource::file(path)?),
        (None, Some(audience)) => Some(JwtSource::github(&audience)?),
        (None, None) => None,
    };
    let client = LoginClient::new(&flags.nodes.addr, flags.cacert.as_deref(), flags.timeout)?;
    let destination = TokenDestination::prepare(flags.out, &flags.nodes.addr)?;
    match source {
        Some(source) if flags.keep => machine::keep(&client, &source, &destination).await?,
        Some(source) => destination.save(&machine::log_in(&client, &source).await?)?,
        None => destination.save(&person::log_in(&client).await?)?,
    }
    Ok(0)
}

pub(crate) fn logout(flags: &LogoutFlags) -> CommandResult {
    let path = stored_login::path_for(&flags.nodes.addr)?;
    match fs::remove_file(&path) {
        Ok(()) => say("logged out"),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            say("no token is stored for this --addr");
        }
        Err(error) => return Err(ToolError::writing(&path, &error)),
    }
    Ok(0)
}
