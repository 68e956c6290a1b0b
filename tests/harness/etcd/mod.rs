//! Runs etcd under the same harness, to validate the checkers against false alarms and missed
//! violations.
//!
//! [`Members`] manages the etcd processes, and [`EtcdCluster`] implements [`System`] for campaigns.
//! Clients and watchers use each member's JSON gateway (`/v3/…`), where keys and values are base64
//! and 64-bit numbers are strings. [`ServedCluster`] puts Conclave behind the same clients.

mod grpc;
pub mod json;
mod keys;
mod members;
pub mod messages;
mod oracle;
mod random_calls;
mod served;
pub mod tls;
mod watch;

use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::{Value, json};

use crate::campaign::{Dialect, System};
use crate::cluster::slots;
use crate::faults::links::Links;
use crate::http::{Client, Request, Response};
use crate::settings;
use crate::wait::wait_for;
pub use grpc::{GrpcClient, GrpcStream};
use json::number;
pub(crate) use keys::{classify, request};
use members::MEMBERS;
pub use members::Members;
pub use oracle::EtcdOracle;
pub use random_calls::{RandomCalls, RankedClient};
pub use served::{JsonClient, JsonStream, ServedCluster};
pub use watch::canon;
pub(crate) use watch::{WatchStream, watch_request};

/// Timeout from process start to readiness, including an election.
const READY_WITHIN: Duration = Duration::from_secs(30);
/// Timeout for an election, or for convergence after the last write.
const SETTLED_WITHIN: Duration = Duration::from_secs(30);
/// Timeout for one polling request.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);

/// Returns the path of the `etcd` binary, if it is on `PATH`.
#[must_use]
pub fn binary() -> Option<PathBuf> {
    settings::on_path("etcd")
}

/// A three-member etcd cluster for campaigns.
#[derive(Debug)]
pub struct EtcdCluster {
    members: Members,
    links: Option<Links>,
    _permit: slots::Slot,
}

impl EtcdCluster {
    /// Starts three members; returns when all are healthy.
    ///
    /// # Panics
    ///
    /// A member is not healthy within thirty seconds.
    pub async fn start(binary: &Path) -> Self {
        Self::start_behind(binary, None).await
    }

    /// As [`Self::start`], with a proxy in front of each member's peer port.
    pub async fn with_links(binary: &Path) -> Self {
        Self::start_behind(binary, Some(Links::start())).await
    }

    async fn start_behind(binary: &Path, links: Option<Links>) -> Self {
        let permit = slots::take(MEMBERS).await;
        let mut cluster = Self {
            members: Members::start_behind(binary, links.as_ref()),
            links,
            _permit: permit,
        };
        for index in 0..MEMBERS {
            cluster.wait_healthy(index).await;
        }
        cluster
    }

    /// Waits until a member's `/health` reports that it is healthy.
    async fn wait_healthy(&mut self, index: usize) {
        let address = self.members.addresses()[index].clone();
        wait_for("the member is healthy", READY_WITHIN, async || {
            if let Err(error) = self.members.check_alive() {
                panic!("{error}");
            }
            let body = ask(&address, &Request::get("/health")).await?;
            match body["health"].as_str() {
                Some("true") => Ok(()),
                _ => Err(body.to_string()),
            }
        })
        .await;
    }

    /// Sends the same request to every running member and returns the responses.
    async fn ask_all(&self, target: &str, body: &Value) -> Result<Vec<(usize, Value)>, String> {
        let addresses = self.members.addresses();
        let request = Request::post(target, body.to_string());
        let mut answers = Vec::new();
        for index in self.members.running() {
            answers.push((index, ask(&addresses[index], &request).await?));
        }
        Ok(answers)
    }
}

/// Returns the response body if the status is 200.
async fn ask(address: &str, request: &Request) -> Result<Value, String> {
    let mut client = Client::new(address).with_timeout(ANSWER_WITHIN);
    match client.send(request).await {
        Ok(response) if response.status == 200 => Ok(body_of(&response)),
        Ok(response) => Err(format!("{address}: {response:?}")),
        Err(failure) => Err(format!("{address}: {failure}")),
    }
}

/// Returns the response body; null if it is not JSON.
fn body_of(response: &Response) -> Value {
    serde_json::from_slice(&response.body).unwrap_or_default()
}

impl System for EtcdCluster {
    const DIALECT: Dialect = Dialect::Etcd;

    fn size(&self) -> usize {
        MEMBERS
    }

    fn all_addresses(&self) -> Vec<String> {
        self.members.addresses()
    }

    async fn leader(&self) -> usize {
        wait_for(
            "the members agree on a leader",
            SETTLED_WITHIN,
            async || {
                let statuses = self.ask_all("/v3/maintenance/status", &json!({})).await?;
                let leader = statuses.first().and_then(|(_, one)| number(&one["leader"]));
                let agreed = statuses
                    .iter()
                    .all(|(_, one)| number(&one["leader"]) == leader);
                let leads = |one: &Value| number(&one["header"]["member_id"]) == leader;
                let found = statuses.iter().find(|(_, one)| leads(one));
                match found {
                    Some((index, _)) if leader.is_some() && agreed => Ok(*index),
                    _ => Err(format!("{statuses:?}")),
                }
            },
        )
        .await
    }

    fn kill_node(&mut self, node: usize) {
        self.members.kill(node);
    }

    async fn start_node(&mut self, node: usize) {
        self.members.spawn(node);
        self.wait_healthy(node).await;
    }

    fn pause_node(&self, node: usize) {
        self.members.pause(node);
    }

    fn resume_node(&self, node: usize) {
        self.members.resume(node);
    }

    fn links(&self) -> Links {
        self.links.clone().expect("a cluster with links")
    }

    /// Compares hashes that cover all keys and their history, at the newest revision.
    async fn assert_converged(&self) {
        wait_for("equal states on all members", SETTLED_WITHIN, async || {
            let hashes = self.ask_all("/v3/maintenance/hash", &json!({})).await?;
            let state = |one: &Value| (number(&one["header"]["revision"]), number(&one["hash"]));
            let first = hashes.first().map(|(_, one)| state(one));
            let whole = first.is_some_and(|(revision, hash)| revision.is_some() && hash.is_some());
            let equal = hashes.iter().all(|(_, one)| Some(state(one)) == first);
            match whole && equal {
                true => Ok(()),
                false => Err(format!("{hashes:?}")),
            }
        })
        .await;
        for log in self.members.stderr() {
            assert!(!log.contains("panic:"), "a member has panicked:\n{log}");
        }
    }
}

impl Drop for EtcdCluster {
    #[expect(clippy::print_stderr, reason = "the report of a failed test")]
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprint!("{}", self.members.log_tails());
        }
    }
}

#[cfg(test)]
mod tests;
