//! The flags that the client commands share.

use std::path::{self, PathBuf};
use std::process::Command;
use std::time::Duration;

use clap::Args;
use conclave_base::util::units::duration_flag;
use conclave_client::{Builder, Conclave, ReadLevel, WriteRequest, Written};
use conclave_shared::limits::CLIENT_LABEL_BYTES;

use super::notices::Notices;
use crate::credentials::CredentialFlags;
use crate::tool::ToolError;

pub(crate) const DEFAULT_ADDRESS: &str = "localhost:11000";
/// Longest wait for the other members' addresses before a child process starts.
const SEARCH_WAIT: Duration = Duration::from_secs(1);

#[derive(Debug, Args)]
#[command(next_help_heading = "Connection")]
pub struct ClusterFlags {
    /// HTTP addresses of nodes. The other members are learned from them.
    #[arg(
        short,
        long,
        env = "CONCLAVE_ADDR",
        value_name = "HOST:PORT,…",
        default_value = DEFAULT_ADDRESS,
        hide_env_values = true
    )]
    pub addr: String,
    /// Take the address and the secret from a node's configuration file.
    #[arg(short, long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Time for one operation, with all its attempts.
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = positive)]
    pub timeout: Duration,
    /// Read level: stale, default or consistent.
    #[arg(long, env = "CONCLAVE_LEVEL", default_value = "consistent")]
    pub level: ReadLevel,
    /// The name that events and history show for this client [default: USER@HOST].
    #[arg(long, value_name = "TEXT")]
    #[cfg_attr(doc, expect(rustdoc::broken_intra_doc_links, reason = "help text"))]
    pub client: Option<String>,
    #[command(flatten)]
    pub credentials: CredentialFlags,
    #[arg(skip)]
    pub(crate) notices: Notices,
}

pub(crate) fn positive(text: &str) -> Result<Duration, &'static str> {
    Some(duration_flag(text)?)
        .filter(|time| !time.is_zero())
        .ok_or("must be more than 0")
}

#[expect(clippy::disallowed_methods, reason = "these variables are no flags")]
fn user_at_host() -> String {
    let variable = |name| std::env::var(name).ok().filter(|it| !it.trim().is_empty());
    let user = variable("USER")
        .or_else(|| variable("LOGNAME"))
        .unwrap_or_else(conclave_base::platform::account_name);
    let user = &user[..user.floor_char_boundary(CLIENT_LABEL_BYTES / 2)];
    let label = format!("{user}@{}", gethostname::gethostname().to_string_lossy());
    label[..label.floor_char_boundary(CLIENT_LABEL_BYTES)].replace(char::is_control, "")
}

impl ClusterFlags {
    pub fn builder(&self) -> Result<Builder, ToolError> {
        let builder = self.credentials.builder(&self.addr)?;
        let builder = builder.timeout(self.timeout).level(self.level);
        Ok(builder.label(&self.client.clone().unwrap_or_else(user_at_host)))
    }

    /// Lets the `conclave` commands of a child process reach the cluster as this one does. Returns
    /// the cluster's id, if it is known.
    pub(crate) async fn pass_to(
        &self,
        command: &mut Command,
        cluster: &Conclave,
    ) -> Option<String> {
        let id = cluster.learn_majority(SEARCH_WAIT).await;
        command.env("CONCLAVE_ADDR", cluster.addresses().join(","));
        let CredentialFlags {
            secret,
            token,
            cacert,
        } = &self.credentials;
        for (variable, path) in [
            ("CONCLAVE_SECRET", secret),
            ("CONCLAVE_TOKEN_FILE", token),
            ("CONCLAVE_CACERT", cacert),
        ] {
            match path.iter().flat_map(path::absolute).next() {
                Some(path) => command.env(variable, path),
                None => command.env_remove(variable),
            };
        }
        id
    }

    pub fn open(&self) -> Result<Conclave, ToolError> {
        let notice = self.notices.on_retry(&self.addr);
        Ok(self.builder()?.on_retry(notice).build()?)
    }
}

#[derive(Debug, Args)]
pub(crate) struct GuardFlags {
    /// Write only while this lock is held, as NAME;token=N. Set by conclave lock.
    #[arg(long, env = "CONCLAVE_LOCK_GUARD", value_name = "GUARD")]
    guard: Option<String>,
    /// The guards of the locks around that one, separated by spaces. Set by conclave lock.
    #[arg(long, env = "CONCLAVE_OUTER_LOCK_GUARDS", hide = true)]
    outer_guards: Option<String>,
    /// Write even if the lock of a surrounding conclave lock is lost.
    #[arg(long)]
    unguarded: bool,
}

impl GuardFlags {
    pub(crate) fn guard(&self) -> Option<&str> {
        self.guard.as_deref().filter(|_| !self.unguarded)
    }

    /// Returns the guards of all surrounding locks, the outermost first.
    pub(crate) fn all(&self) -> Vec<&str> {
        let outer = self
            .guard()
            .and(self.outer_guards.as_deref())
            .unwrap_or_default();
        outer.split_whitespace().chain(self.guard()).collect()
    }

    pub(crate) fn apply(&self, cluster: Conclave) -> Conclave {
        self.all()
            .iter()
            .fold(cluster, |cluster, guard| cluster.also_guarded(guard))
    }
}

/// The flags of a command that makes one write.
#[derive(Debug, Args)]
pub(crate) struct WriteFlags {
    /// Name the write, so that repeating the command applies it only once.
    #[arg(long)]
    pub(crate) id: Option<String>,
    /// Print the API's JSON.
    #[arg(long)]
    pub(crate) json: bool,
    #[command(flatten)]
    pub(crate) guard: GuardFlags,
    #[command(flatten)]
    pub(crate) connection: ClusterFlags,
}

impl WriteFlags {
    pub(crate) fn open(&self) -> Result<Conclave, ToolError> {
        Ok(self.guard.apply(self.connection.open()?))
    }

    pub(crate) fn named(&self, write: WriteRequest) -> WriteRequest {
        match &self.id {
            Some(id) => write.id(id),
            None => write,
        }
    }

    pub(crate) async fn send(&self, write: WriteRequest) -> super::CommandResult {
        self.print(self.named(write).send().await?)
    }

    /// Prints a write's count, or else its revision.
    pub(crate) fn print(&self, written: Written) -> super::CommandResult {
        super::terminal::print_line(&match self.json {
            true => written.json,
            false => written.count.unwrap_or(written.revision).to_string(),
        })?;
        Ok(0)
    }
}
