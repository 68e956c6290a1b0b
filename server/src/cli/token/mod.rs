//! `conclave token`: its command line, and the choice between an offline and a recorded token.
//!
//! A command that prints a token prints nothing else to standard output.

mod offline;
mod recorded;
mod revocation;

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::parser::ValueSource;
use clap::{ArgMatches, Args, FromArgMatches as _, Parser};
use conclave_base::util::units::duration_flag;
use conclave_client::Conclave;
use conclave_commands::credentials::CredentialFlags;
use conclave_commands::terminal::make_output_private;
use conclave_commands::token_list::{self, TokenListFlags};
use conclave_commands::tool::{Report, Status, ToolError, how_to_log_in};
use conclave_security::security::{chosen_name, client_name, token_name};
use conclave_shared::api::access::Permission;

/// Time limit for one request, long enough to wait out an election.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);

const TOKEN_HELP: &str = "\
Permissions (an empty PREFIX matches everything):
  status        metrics and cluster status; every token has it
  read:PREFIX   read and watch keys and locks; read: also allows backups
  write:PREFIX  as read:PREFIX, and change keys
  lock:PREFIX   read, take, renew, release and break locks
  admin         everything, including members, tokens and the keys below conclave/

Examples:
  conclave token create jobs write:jobs/ > token
  conclave token set jobs write:jobs/ lock:jobs/
  conclave token create jobs --replace > token
  conclave token list --can write:jobs/
  conclave token revoke jobs -at n0:11000 -secret node0/secret
  conclave token create rescue admin -ttl 1h -secret node0/secret > token
  conclave token create patroni write:/service/ -secret node0/secret -certificate patroni.pem

Exit codes: 0 done, 1 the name is taken, revoked or not recorded, 64 invalid command line,
65 a file is damaged, 66 no such file, 69 no node or no leader, or revoke has failed,
73 the certificate cannot be written, 74 disk error, 75 the outcome is unknown, 77 refused.";

/// Creates, lists, changes or revokes the access tokens of clients.
///
/// Clients send the token in the header `Authorization: Bearer TOKEN`. The cluster keeps the
/// permissions of a recorded token. An offline token is made from the secret, and carries its own.
/// All commands that call a node need admin.
#[derive(Debug, Parser)]
#[command(name = "conclave token", bin_name = "conclave token", max_term_width = 100, disable_help_subcommand = true, after_help = TOKEN_HELP)]
pub(super) enum TokenCommand {
    /// Records a new token, and prints it once. A file that takes the output gets the mode 0600.
    ///
    /// With -secret or its variable, and none of the flags --addr, -token and -c, it makes an offline
    /// token instead. No node has to run for that.
    #[command(after_help = TOKEN_HELP)]
    Create(CreateFlags),
    /// Changes the permissions of a recorded token. Its client keeps the token.
    #[command(after_help = TOKEN_HELP)]
    Set {
        /// The name of the token.
        #[arg(value_parser = token_name)]
        name: String,
        /// What the token allows from now on; at most 32 entries.
        #[arg(value_name = "PERMISSION", required = true)]
        allow: Vec<Permission>,
        #[command(flatten)]
        node: NodeFlags,
    },
    /// Lists who has access: tokens, client certificates and the rules of log-in.
    #[command(after_help = token_list::HELP)]
    List {
        #[command(flatten)]
        list: TokenListFlags,
        #[command(flatten)]
        node: NodeFlags,
    },
    /// Prints what a token carries. No node is asked, so neither the signature nor a revocation is
    /// checked: conclave whoami does that.
    Show {
        /// The file with the token.
        #[arg(
            env = "CONCLAVE_TOKEN_FILE",
            hide_env_values = true,
            value_name = "FILE"
        )]
        token: PathBuf,
    },
    /// Makes the cluster refuse all tokens and certificates of a name, including those created later.
    Revoke(RevokeFlags),
    /// Removes a recorded token from the list, and revokes its name.
    Delete {
        /// The name of the token.
        #[arg(value_parser = token_name)]
        name: String,
        #[command(flatten)]
        node: NodeFlags,
    },
    /// Prints a recorded token anew, signed by the secret of -secret. For a change of the secret.
    ///
    /// The earlier form works as long as the nodes have its secret. The command logs in with the new
    /// secret, unless you add -token. While the old secret is the nodes' first, it also needs -cacert.
    Reissue {
        /// The name of the token.
        #[arg(value_parser = token_name)]
        name: String,
        #[command(flatten)]
        node: NodeFlags,
    },
}

#[derive(Debug, Args)]
pub(super) struct CreateFlags {
    /// The name that history and logs show: 1 to 32 characters from a-z 0-9 . - _
    #[arg(value_parser = chosen_name)]
    name: String,
    /// What the token allows; at most 32 entries. With --replace, the default is as before.
    #[arg(value_name = "PERMISSION", required_unless_present = "replace")]
    allow: Vec<Permission>,
    /// Let the token expire after this time, such as 720h [default: never; with --replace, as before].
    #[arg(long, value_name = "TIME", value_parser = lifetime)]
    ttl: Option<Duration>,
    /// End the earlier tokens of this name, recorded or offline.
    #[arg(long, conflicts_with = "certificate")]
    replace: bool,
    /// Write a key and a client certificate to this new file, instead of printing a token. For
    /// programs of the etcd API that cannot send a password. Needs -secret.
    #[arg(long, value_name = "FILE")]
    certificate: Option<PathBuf>,
    #[command(flatten)]
    node: NodeFlags,
    /// True if a flag, and not only a variable, says how to call a node.
    #[arg(skip)]
    has_node_flag: bool,
}

#[derive(Debug, Args)]
pub(super) struct RevokeFlags {
    /// The whole name of a token or a log-in, or the common name of a client certificate.
    #[arg(value_parser = client_name)]
    name: String,
    /// Confirm that NAME is the common name of a certificate. Only the name root needs this.
    #[arg(long)]
    common_name: bool,
    /// HTTP address of any member.
    #[arg(
        long = "at",
        visible_alias = "addr",
        short,
        env = "CONCLAVE_ADDR",
        value_name = "HOST:PORT",
        default_value = "localhost:11000"
    )]
    addr: String,
    #[command(flatten)]
    access: AccessFlags,
}

/// The node that a command calls.
#[derive(Debug, Args)]
pub(super) struct NodeFlags {
    /// HTTP addresses of members.
    #[arg(
        short,
        long,
        alias = "at",
        env = "CONCLAVE_ADDR",
        value_name = "HOST:PORT,…",
        default_value = "localhost:11000",
        hide_env_values = true
    )]
    addr: String,
    #[command(flatten)]
    access: AccessFlags,
}

#[derive(Debug, Args)]
struct AccessFlags {
    /// Take the address and the secret from a node's configuration file.
    #[arg(short, long, value_name = "FILE")]
    config: Option<PathBuf>,
    #[command(flatten)]
    credentials: CredentialFlags,
}

fn lifetime(text: &str) -> Result<Duration, &'static str> {
    Some(duration_flag(text)?)
        .filter(|ttl| ttl.as_secs() > 0)
        .ok_or("must be at least 1s; leave -ttl out for a token that never expires")
}

impl TokenCommand {
    /// Reads a parsed command line, and notes which values are from flags.
    pub(super) fn of_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut command = Self::from_arg_matches(matches)?;
        if let (Self::Create(create), Some((_, given))) = (&mut command, matches.subcommand()) {
            let is_flag = |id| given.value_source(id) == Some(ValueSource::CommandLine);
            create.has_node_flag = ["addr", "token"].into_iter().any(is_flag);
        }
        Ok(command)
    }
}

impl CreateFlags {
    /// Returns the secret if the token is to be made offline. `CONCLAVE_ADDR` does not count, because
    /// scripts set it and make tokens before any node runs.
    fn offline_secret(&self) -> Option<&Path> {
        let secret = self.node.access.credentials.secret.as_deref();
        secret.filter(|_| !self.has_node_flag)
    }
}

impl NodeFlags {
    fn connect(&self) -> Result<Conclave, ToolError> {
        connect(&self.addr, &self.access.credentials)
    }
}

fn connect(addresses: &str, credentials: &CredentialFlags) -> Result<Conclave, ToolError> {
    if !credentials.logs_in() {
        let text = format!("this command needs admin access: {}", how_to_log_in());
        return Err(ToolError::new(Status::Usage, text));
    }
    let builder = credentials.builder(addresses)?;
    Ok(builder.direct().timeout(REQUEST_TIMEOUT).build()?)
}

pub(super) async fn run(command: &TokenCommand, say: fn(&str)) -> Result<Report, ToolError> {
    match command {
        TokenCommand::Create(flags) => {
            warn_of_mistakes(&flags.allow, say);
            match flags.offline_secret() {
                Some(secret) => offline::create(flags, secret, say),
                None => recorded::create(flags, say).await,
            }
        }
        TokenCommand::Set { name, allow, node } => {
            warn_of_mistakes(allow, say);
            recorded::set(name, allow, node).await
        }
        TokenCommand::List { list, node } => {
            warn_of_mistakes(list.can.as_slice(), say);
            token_list::print(recorded::list(&node.connect()?).await?, list)
        }
        TokenCommand::Show { token } => offline::show(token),
        TokenCommand::Revoke(flags) => revocation::revoke(flags, say).await,
        TokenCommand::Delete { name, node } => recorded::delete(name, node).await,
        TokenCommand::Reissue { name, node } => recorded::reissue(name, node, say).await,
    }
}

/// Returns the report that prints a token.
fn token_report(token: &str) -> Report {
    make_output_private();
    Report::new(token.to_owned())
}

fn warn_of_mistakes(permissions: &[Permission], say: fn(&str)) {
    for warning in permissions.iter().filter_map(likely_mistake) {
        say(&warning);
    }
}

/// Returns a warning for a prefix that is valid but probably a mistake, such as `jobs/*`.
fn likely_mistake(permission: &Permission) -> Option<String> {
    let (Permission::Read(prefix) | Permission::Write(prefix) | Permission::Lock(prefix)) =
        permission
    else {
        return None;
    };
    let reason = if prefix.ends_with('*') {
        "`*` is not a wildcard here; leave it out to match everything with this prefix"
    } else if [",read:", ",write:", ",lock:"]
        .iter()
        .any(|next| prefix.contains(next))
    {
        "this is one prefix; separate permissions with spaces"
    } else {
        return None;
    };
    Some(format!("warning: `{permission}`: {reason}"))
}
