//! Command lines of `conclave secret` and `conclave token`, and the flags with which tools log in
//! to a node.

use std::path::PathBuf;
use std::time::Duration;

use clap::{ArgGroup, Args, Parser};
use conclave_shared::api::access::Permission;

use super::HostPort;
use super::values::duration;
use crate::security::token_name;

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
pub enum SecretCommand {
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

const TOKEN_HELP: &str = "\
Permissions (an empty PREFIX matches everything):
  status        metrics and cluster status; every token has it
  read:PREFIX   read and watch keys and locks; read: also allows backups
  write:PREFIX  as read:PREFIX, and change keys
  lock:PREFIX   read, take, renew, release and break locks
  admin         everything, including members and the keys below conclave/

Examples:
  conclave token create jobs write:jobs/ lock:jobs/ -secret node0/secret > token
  conclave token create ci write:ci/ -ttl 1h -secret node0/secret
  conclave token revoke jobs -at n0:11000 -secret node0/secret

Exit codes: 0 done, 64 invalid command line, 65 a file is damaged, 66 no such file,
69 the node cannot be reached or refuses, 74 disk error.";

/// Creates or revokes an access token for clients.
///
/// Clients send the token in the header `Authorization: Bearer TOKEN`.
#[derive(Debug, Parser)]
#[command(name = "conclave token", bin_name = "conclave token", max_term_width = 100, disable_help_subcommand = true, after_help = TOKEN_HELP)]
pub enum TokenCommand {
    /// Prints a new token. No node has to run.
    #[command(after_help = TOKEN_HELP)]
    Create {
        /// The name that history and logs show: 1 to 32 characters from a-z 0-9 . - _
        #[arg(value_parser = token_name)]
        name: String,
        /// What the token allows; at most 32 entries.
        #[arg(value_name = "PERMISSION", required = true)]
        allow: Vec<Permission>,
        /// Let the token expire after this time, such as 720h [default: never].
        #[arg(long, value_name = "TIME", value_parser = lifetime)]
        ttl: Option<Duration>,
        /// The cluster's secret.
        #[arg(
            long,
            env = "CONCLAVE_SECRET",
            value_name = "FILE",
            hide_env_values = true
        )]
        secret: PathBuf,
    },
    /// Makes the cluster refuse all tokens of a name, including those created later.
    Revoke {
        /// The name that the token was created with.
        #[arg(value_parser = token_name)]
        name: String,
        /// HTTP address of any member.
        #[arg(long, value_name = "HOST:PORT", default_value = "localhost:11000")]
        at: HostPort,
        #[command(flatten)]
        credentials: CredentialFlags,
    },
}

fn lifetime(text: &str) -> Result<Duration, &'static str> {
    Some(duration(text)?)
        .filter(|ttl| ttl.as_secs() > 0)
        .ok_or("must be at least 1s; leave -ttl out for a token that never expires")
}

/// How a tool logs in to a secured node. Without these flags it uses plain HTTP.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("login").multiple(true))]
pub struct CredentialFlags {
    /// Log in with the cluster's secret.
    #[arg(
        long,
        env = "CONCLAVE_SECRET",
        value_name = "FILE",
        hide_env_values = true,
        group = "login"
    )]
    pub secret: Option<PathBuf>,
    /// Log in with the token in this file instead of the secret.
    #[arg(long, value_name = "FILE", requires = "cacert", group = "login")]
    pub token: Option<PathBuf>,
    /// Certificates to trust, which -token needs. The output of conclave secret certificate, or the
    /// authority of a proxy's certificate.
    #[arg(long, value_name = "FILE", requires = "login")]
    pub cacert: Option<PathBuf>,
}
