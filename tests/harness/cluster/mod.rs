//! Runs the server binary as real processes: a [`Cluster`] of [`TestNode`]s.
//!
//! Dropping a cluster kills its nodes and removes their directories. If the test failed, the logs
//! are printed and the directories are kept. The number of running nodes per test process is
//! limited, so that parallel tests do not starve each other.

mod addresses;
mod binary;
mod builder;
mod convergence;
mod copies;
mod freeze;
mod here;
pub mod node;
pub mod ports;
pub(crate) mod process;
mod read_replicas;
pub mod run;
pub(crate) mod slots;
pub mod usage;

use std::fs;
use std::io::ErrorKind;
use std::ops::{Index, IndexMut};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;
use tempfile::TempDir;

use crate::faults::links::{Links, ProcessId};
use crate::secured::TestSecret;
use crate::wait::wait_for;

pub use binary::conclave;
pub use builder::Builder;
use node::READY_WITHIN;
pub use node::TestNode;
pub use ports::Ports;

/// Time allowed for a cluster to accept writes again after a fault, on a busy machine.
pub const RECOVERED_WITHIN: Duration = Duration::from_secs(20);
/// Maximum attempts to start a node, in case another process takes a reserved port.
const STARTS: usize = 5;
/// Timeout for an election, or for convergence after the last write.
const SETTLED_WITHIN: Duration = Duration::from_secs(30);

/// The nodes of one test. Use one cluster at a time: two could deadlock on the limit of running
/// nodes.
#[derive(Debug)]
pub struct Cluster {
    nodes: Vec<TestNode>,
    args: Vec<String>,
    env: Vec<(String, String)>,
    /// Overrides the binary under test.
    binary: Option<PathBuf>,
    secret: Option<Arc<TestSecret>>,
    links: Option<Links>,
    root: TempDir,
    _permit: slots::Slot,
}

impl Cluster {
    /// Returns a builder for three nodes with the default flags.
    #[must_use]
    pub const fn builder() -> Builder {
        Builder::new()
    }

    /// Starts three nodes.
    pub async fn start() -> Self {
        Self::builder().start().await
    }

    /// Starts one node.
    pub async fn single() -> Self {
        Self::builder().nodes(1).start().await
    }

    /// Starts the first of the prepared nodes and joins the others to it; returns when all are
    /// voters.
    ///
    /// # Panics
    ///
    /// A node does not start.
    pub async fn form(&mut self) {
        self.form_of(self.nodes.len()).await;
    }

    /// Like [`Self::form`] for the first `wanted` nodes; the others stay down.
    ///
    /// # Panics
    ///
    /// A node does not start.
    pub async fn form_of(&mut self, wanted: usize) {
        self.start_fresh(0).await;
        let first = self.nodes[0].http_address();
        for index in 1..wanted {
            self.nodes[index].add_args(["-join", &first]);
            self.start_fresh(index).await;
        }
        self.wait_voters(wanted).await;
    }

    /// Adds a node with the cluster's flags and returns its index. Does not start the node.
    pub fn add_node(&mut self) -> usize {
        let index = self.nodes.len();
        let mut node = self.new_node(index);
        node.add_args(self.args.iter().cloned());
        self.nodes.push(node);
        index
    }

    /// Creates a node on newly reserved ports, behind a proxy if the cluster uses link proxies.
    fn new_node(&self, index: usize) -> TestNode {
        let name = format!("node{index}");
        let node = match &self.links {
            Some(links) => {
                let process = ProcessId::default();
                let ports = links.add(index, &process);
                TestNode::new(&name, self.root.path(), ports).behind_links(process)
            }
            None => TestNode::new(&name, self.root.path(), Ports::reserve()),
        };
        self.configured(node)
    }

    /// Gives a node the cluster's environment, secret and binary.
    fn configured(&self, mut node: TestNode) -> TestNode {
        let env = self.env.iter();
        let env: Vec<_> = env
            .map(|(name, value)| (name.as_str(), value.as_str()))
            .collect();
        node.set_env(&env);
        node.secret.clone_from(&self.secret);
        node.set_binary(self.binary.as_deref());
        node
    }

    /// Kills a node and deletes its data. At its next start the node joins through `join`.
    ///
    /// # Panics
    ///
    /// The node's directory cannot be removed.
    pub fn wipe(&mut self, index: usize, join: &[String]) {
        let node = &mut self.nodes[index];
        node.kill();
        let removed = fs::remove_dir_all(node.data_dir());
        let is_gone = match &removed {
            Ok(()) => true,
            Err(error) => error.kind() == ErrorKind::NotFound,
        };
        assert!(is_gone, "wipe {}: {removed:?}", node.name());
        let usual = node.usual_args();
        node.set_args(usual);
        node.add_args(self.args.iter().cloned());
        for address in join {
            node.add_args(["-join", address]);
        }
    }

    /// Starts a node with an empty directory. Retries on new ports if another process took the
    /// reserved ones.
    async fn start_fresh(&mut self, index: usize) {
        for _ in 0..STARTS {
            let node = &mut self.nodes[index];
            node.spawn();
            let Err(status) = node.ready_or_exit().await else {
                return;
            };
            let taken = node.stderr().to_lowercase().contains("in use");
            assert!(
                taken,
                "{} ended with {status}:\n{}",
                node.name(),
                node.log_tail()
            );
            let mut node = self.new_node(index);
            node.take_over(&mut self.nodes[index]);
            self.nodes[index] = node;
        }
        panic!("node{index} found its ports taken {STARTS} times");
    }

    /// Returns the proxied links between the nodes, for injecting network faults.
    ///
    /// # Panics
    ///
    /// The cluster was not built with [`Builder::links`].
    #[must_use]
    pub fn links(&self) -> Links {
        self.links.clone().expect("a cluster with links")
    }

    /// Returns the nodes, running or not.
    #[must_use]
    pub fn nodes(&self) -> &[TestNode] {
        &self.nodes
    }

    /// Returns the nodes, to start and stop them.
    pub fn nodes_mut(&mut self) -> &mut [TestNode] {
        &mut self.nodes
    }

    /// Returns this test's private directory.
    #[must_use]
    pub fn folder(&self) -> &Path {
        self.root.path()
    }

    /// Returns the API addresses of the running nodes.
    #[must_use]
    pub fn addresses(&self) -> Vec<String> {
        self.running().map(TestNode::http_address).collect()
    }

    /// Returns the API addresses of the given nodes.
    #[must_use]
    pub fn addresses_of(&self, nodes: &[usize]) -> Vec<String> {
        nodes
            .iter()
            .map(|&index| self[index].http_address())
            .collect()
    }

    fn running(&self) -> impl Iterator<Item = &TestNode> {
        self.nodes.iter().filter(|node| node.is_started())
    }

    /// Waits until `nodes` are exactly the voters of one writable cluster, and returns the cluster
    /// id.
    ///
    /// # Panics
    ///
    /// The wait times out.
    pub async fn wait_formed(&self, nodes: &[usize], deadline: Duration) -> Value {
        let what = format!("nodes {nodes:?} are one cluster");
        let id = wait_for(&what, deadline, async || {
            let mut statuses = Vec::new();
            for &index in nodes {
                let node = &self.nodes[index];
                let status = node.try_status().await?;
                let ready = node.try_get("/readyz?verbose").await;
                match ready.map_err(|failure| failure.to_string())? {
                    response if response.status == 200 => statuses.push(status),
                    response => return Err(format!("{}: {response:?}", node.name())),
                }
            }
            let id = statuses[0]["cluster_id"].clone();
            let is_formed = |status: &Value| {
                let members = status["members"].as_array().map_or(&[][..], Vec::as_slice);
                let is_voter = |member: &&Value| member["voter"] == true;
                status["cluster_id"] == id
                    && members.len() == nodes.len()
                    && members.iter().filter(is_voter).count() == nodes.len()
            };
            match statuses.iter().all(is_formed) {
                true => Ok(id),
                false => Err(summary(&statuses)),
            }
        });
        let id = id.await;
        let last = &self.nodes[nodes[nodes.len() - 1]];
        let written = last.put("/api/keys/formed", "1").await;
        assert!(written.status < 300, "{written:?}");
        id
    }

    /// Waits until all running nodes report the same running leader, and returns its index.
    ///
    /// # Panics
    ///
    /// The nodes do not agree in time.
    pub async fn leader(&self) -> usize {
        wait_for("the nodes agree on a leader", SETTLED_WITHIN, async || {
            let statuses = self.statuses().await?;
            let names: Vec<_> = statuses
                .iter()
                .map(|status| status["leader"].as_str())
                .collect();
            let leader = names.first().copied().flatten();
            let leads =
                |status: &Value| status["role"] == "leader" && status["node"].as_str() == leader;
            let agreed = leader.is_some() && names.iter().all(|name| *name == leader);
            if !agreed || !statuses.iter().any(leads) {
                return Err(summary(&statuses));
            }
            let index = self
                .nodes
                .iter()
                .position(|node| Some(node.name()) == leader);
            index.ok_or_else(|| summary(&statuses))
        })
        .await
    }

    /// Returns the indexes of the running nodes other than the leader.
    pub async fn followers(&self) -> Vec<usize> {
        let leader = self.leader().await;
        let running = |&index: &usize| self.nodes[index].is_started();
        (0..self.nodes.len())
            .filter(|&index| index != leader)
            .filter(running)
            .collect()
    }

    /// Waits until every running node sees `wanted` voters.
    ///
    /// # Panics
    ///
    /// The wait times out.
    pub async fn wait_voters(&self, wanted: usize) {
        let what = format!("{wanted} voters on every node");
        wait_for(&what, SETTLED_WITHIN, async || {
            let statuses = self.statuses().await?;
            let voters = |status: &Value| {
                let members = status["members"].as_array().map_or(&[][..], Vec::as_slice);
                members
                    .iter()
                    .filter(|member| member["voter"] == true)
                    .count()
            };
            // A joint configuration still needs a majority of the old voters, so wait until it
            // ends.
            let settled = |status: &Value| status["joint"] == false && voters(status) == wanted;
            let all = statuses.iter().all(settled);
            if all { Ok(()) } else { Err(summary(&statuses)) }
        })
        .await;
        self.leader().await;
    }

    /// Kills all nodes and starts them again; returns when all are ready.
    ///
    /// # Panics
    ///
    /// A node does not start.
    pub async fn restart_all(&mut self) {
        for node in self.nodes_mut() {
            node.kill();
        }
        for node in self.nodes_mut() {
            node.spawn();
        }
        for node in self.nodes_mut() {
            node.wait_ready().await;
        }
    }

    /// Waits until every running node has applied `index`.
    ///
    /// # Panics
    ///
    /// The wait times out.
    pub async fn wait_applied(&self, index: u64) {
        let what = format!("index {index} applied on every node");
        wait_for(&what, READY_WITHIN, async || {
            let statuses = self.statuses().await?;
            let applied = |status: &Value| status["applied_index"].as_u64() >= Some(index);
            if statuses.iter().all(applied) {
                Ok(())
            } else {
                Err(summary(&statuses))
            }
        })
        .await;
    }

    async fn statuses(&self) -> Result<Vec<Value>, String> {
        let mut statuses = Vec::new();
        for node in self.running() {
            statuses.push(node.try_status().await?);
        }
        if statuses.is_empty() {
            Err("no node is running".to_owned())
        } else {
            Ok(statuses)
        }
    }
}

/// Summarizes the statuses, one node per line.
fn summary(statuses: &[Value]) -> String {
    let fields = [
        "role",
        "leader",
        "term",
        "last_log_index",
        "applied_index",
        "state_hash",
    ];
    let mut text = String::new();
    for status in statuses {
        text.push_str(&format!("\n  {}:", status["node"]));
        for field in fields {
            text.push_str(&format!(" {field}={}", status[field]));
        }
        let members = status["members"].as_array().map_or(&[][..], Vec::as_slice);
        for member in members {
            text.push_str(&format!(" {}(voter={})", member["node"], member["voter"]));
        }
    }
    text
}

impl Index<usize> for Cluster {
    type Output = TestNode;

    fn index(&self, index: usize) -> &TestNode {
        &self.nodes[index]
    }
}

impl IndexMut<usize> for Cluster {
    fn index_mut(&mut self, index: usize) -> &mut TestNode {
        &mut self.nodes[index]
    }
}

impl Drop for Cluster {
    #[expect(clippy::print_stderr, reason = "the report of a failed test")]
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.root.disable_cleanup(true);
            eprintln!("the nodes' files stay in {}", self.root.path().display());
            for node in &mut self.nodes {
                eprint!("{}", node.log_tail());
                if let Some(status) = node.exited() {
                    eprintln!("--- {} ended with {status}", node.name());
                }
            }
        }
        // Kill the nodes before their directories are removed.
        self.nodes.clear();
    }
}
