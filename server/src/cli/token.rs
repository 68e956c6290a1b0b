//! `conclave token`: creates, shows and revokes access tokens.

use std::path::{Path, PathBuf};
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use clap::Parser;
use conclave_client::Conclave;
use conclave_shared::api::access::{Permission, TOKEN_PREFIX, TokenClaims};
use conclave_shared::{ClusterStatus, MemberStatus};

use super::revisions::date;
use super::secret;
use super::secret::CredentialFlags;
use super::tool::{Report, Status, ToolError, how_to_log_in};
use crate::config::values::duration;
use crate::platform::files;
use crate::runtime::clock;
use crate::security::{Secret, TokenText, client_name, revocation_key, token_name};
use crate::util::text::escape_controls;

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
  conclave token create k8s write:/registry/ write:compact_rev_key -certificate k8s.pem
  conclave token show token
  conclave token revoke jobs -at n0:11000 -secret node0/secret

Exit codes: 0 done, 64 invalid command line, 65 a file is damaged, 66 no such file,
69 the node cannot be reached or refuses, 73 the certificate cannot be written, 74 disk error.";

/// Creates, shows or revokes an access token for clients.
///
/// Clients send the token in the header `Authorization: Bearer TOKEN`.
#[derive(Debug, Parser)]
#[command(name = "conclave token", bin_name = "conclave token", max_term_width = 100, disable_help_subcommand = true, after_help = TOKEN_HELP)]
pub(super) enum TokenCommand {
    /// Prints a new token. No node has to run. A file that takes the output gets the mode 0600.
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
        /// Write a key and a client certificate to this new file, instead of printing a token. For
        /// programs of the etcd API that cannot send a password.
        #[arg(long, value_name = "FILE")]
        certificate: Option<PathBuf>,
        /// The cluster's secret.
        #[arg(
            long,
            env = "CONCLAVE_SECRET",
            value_name = "FILE",
            hide_env_values = true
        )]
        secret: PathBuf,
    },
    /// Prints a token's name, permissions and expiry. No node is asked, so neither the signature
    /// nor a revocation is checked.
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
    Revoke {
        /// The name that the token was created with, or the common name of a client certificate.
        #[arg(value_parser = client_name)]
        name: String,
        /// Confirm that NAME is the common name of a certificate. Only the name root needs this.
        #[arg(long)]
        common_name: bool,
        /// HTTP address of any member.
        #[arg(
            long,
            visible_alias = "addr",
            short = 'a',
            env = "CONCLAVE_ADDR",
            value_name = "HOST:PORT",
            default_value = "localhost:11000"
        )]
        at: String,
        #[command(flatten)]
        credentials: CredentialFlags,
    },
}

fn lifetime(text: &str) -> Result<Duration, &'static str> {
    Some(duration(text)?)
        .filter(|ttl| ttl.as_secs() > 0)
        .ok_or("must be at least 1s; leave -ttl out for a token that never expires")
}

/// Time limit for one request, long enough to wait out an election.
const REQUEST: Duration = Duration::from_secs(15);
/// How long `revoke` waits for all members to apply the revocation.
const APPLIED_WITHIN: Duration = Duration::from_secs(2);
const POLL: Duration = Duration::from_millis(50);

pub(super) async fn run(command: &TokenCommand, say: fn(&str)) -> Result<Report, ToolError> {
    match command {
        TokenCommand::Create {
            name,
            allow,
            ttl,
            certificate,
            secret,
        } => {
            allow
                .iter()
                .filter_map(likely_mistake)
                .for_each(|warning| say(&warning));
            let claims = TokenClaims {
                name: name.clone(),
                allow: allow.clone(),
                expires: ttl.map(|ttl| {
                    clock::wall_ms()
                        .saturating_add(clock::millis(ttl))
                        .div_ceil(1_000)
                }),
            };
            let secret = signing_secret(secret, say)?;
            // A certificate has the limits of a token.
            let token = secret.token_key().sign(&claims);
            let token = token.map_err(|reason| ToolError::new(Status::Usage, reason))?;
            match certificate {
                Some(path) => write_certificate(&secret, &claims, path),
                None => {
                    make_output_private();
                    Ok(Report::new(token.expose().to_owned()))
                }
            }
        }
        TokenCommand::Show { token } => show(token),
        TokenCommand::Revoke {
            name,
            common_name: false,
            ..
        } if name == "root" => Err(ToolError::new(
            Status::Usage,
            "the name root is reserved for nodes and tools, which cannot be revoked; add \
                 -common-name to revoke the client certificates of that name",
        )),
        TokenCommand::Revoke {
            name,
            at,
            credentials,
            ..
        } => revoke(credentials, name, at, say).await,
    }
}

/// Makes a file private to which standard output is redirected: the shell has created it with its umask.
fn make_output_private() {
    if let Ok(output) = files::standard_output()
        && files::is_on_disk(&output).unwrap_or(false)
    {
        // Best effort: the file may be another user's.
        drop(files::set_file_mode(&output, files::PRIVATE));
    }
}

fn show(path: &Path) -> Result<Report, ToolError> {
    let token = TokenText::read(path).map_err(|error| ToolError::reading(path, &error))?;
    let claims = unverified_claims(token.expose()).ok_or_else(|| {
        let text = format!(
            "the token in `{}` is damaged, or from a newer version",
            path.display()
        );
        ToolError::new(Status::Data, text)
    })?;
    let permissions: Vec<_> = claims.allow.iter().map(ToString::to_string).collect();
    let expiry = match claims.expires.map(|seconds| seconds.saturating_mul(1_000)) {
        None => "never".to_owned(),
        Some(ms) if ms <= clock::wall_ms() => format!("{} (expired)", date(ms)),
        Some(ms) => date(ms),
    };
    Ok(Report::new(format!(
        "name: {}\npermissions: {}\nexpires: {expiry}",
        escape_controls(&claims.name),
        escape_controls(&permissions.join(" "))
    )))
}

fn unverified_claims(token: &str) -> Option<TokenClaims> {
    let (payload, _signature) = token.strip_prefix(TOKEN_PREFIX)?.split_once('.')?;
    let json = BASE64_URL_SAFE_NO_PAD.decode(payload).ok()?;
    serde_json::from_slice(&json).ok()
}

/// Reads the secret, and says which one signs if the file has several.
fn signing_secret(path: &Path, say: fn(&str)) -> Result<Secret, ToolError> {
    let secret = secret::read(path)?;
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

async fn revoke(
    credentials: &CredentialFlags,
    name: &str,
    node: &str,
    say: fn(&str),
) -> Result<Report, ToolError> {
    let client = credentials
        .builder(node)?
        .direct()
        .timeout(REQUEST)
        .build()?;
    if !credentials.logs_in() {
        return Err(ToolError::new(
            Status::Usage,
            format!("revoking needs admin access: {}", how_to_log_in()),
        ));
    }
    if let Err(reason) = token_name(name) {
        say(&format!(
            "warning: this revokes only client certificates: {reason}"
        ));
    }
    let failed = |reason: conclave_client::Error| {
        ToolError::new(
            Status::Unavailable,
            format!("cannot revoke `{name}`: {reason}"),
        )
    };
    let value = serde_json::json!({"revoked_ms": clock::wall_ms()}).to_string();
    let put = client
        .put(&revocation_key(name), value)
        .content_type("application/json");
    let written = put.send().await.map_err(failed)?;
    let began = clock::now();
    let behind = loop {
        let behind = members_behind(&client, written.revision).await;
        if behind.as_ref().is_ok_and(Vec::is_empty) || clock::since(began) >= APPLIED_WITHIN {
            break behind;
        }
        tokio::time::sleep(POLL).await;
    };
    let outcome = match behind {
        Ok(behind) if behind.is_empty() => "every member refuses it now".to_owned(),
        Ok(behind) => format!(
            "these members accept it until they catch up: {}",
            behind.join(", ")
        ),
        Err(reason) => format!("the members could not be checked: {reason}"),
    };
    Ok(Report::new(format!(
        "revoked the name `{name}` (check the spelling: the cluster has no list of tokens); {outcome}"
    )))
}

/// Returns the names of the members that are unreachable or have not applied `revision`.
async fn members_behind(client: &Conclave, revision: u64) -> conclave_client::Result<Vec<String>> {
    let cluster: ClusterStatus = client.request("GET", "/api/cluster").send().await?.json()?;
    let is_behind = |member: &MemberStatus| {
        member
            .status
            .as_ref()
            .is_none_or(|status| status.revision < revision)
    };
    Ok(cluster
        .members
        .into_iter()
        .filter(is_behind)
        .map(|member| member.address.node)
        .collect())
}
