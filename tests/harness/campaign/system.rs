//! The interface between a campaign and the system under test.

use super::dialect::Dialect;
use crate::cluster::{Cluster, TestNode};
use crate::faults::links::Links;

/// The nodes of a system, by index. A node keeps its index while it is down.
pub trait System {
    /// The API that clients use.
    const DIALECT: Dialect;

    /// Returns the number of nodes, running or not.
    fn size(&self) -> usize;

    /// Returns the `host:port` of every node's API, running or not.
    fn all_addresses(&self) -> Vec<String>;

    /// Waits until the running nodes agree on a leader that runs, and returns it.
    ///
    /// # Panics
    ///
    /// The nodes do not agree in time.
    fn leader(&self) -> impl Future<Output = usize>;

    /// Kills a node as `kill -9` does.
    fn kill_node(&mut self, node: usize);

    /// Restarts a stopped node with its existing data and waits until it is ready.
    ///
    /// # Panics
    ///
    /// The node does not become ready.
    fn start_node(&mut self, node: usize) -> impl Future<Output = ()>;

    /// Freezes a node (`SIGSTOP`).
    fn pause_node(&self, node: usize);

    /// Resumes a paused process.
    fn resume_node(&self, node: usize);

    /// Returns the links between the nodes.
    ///
    /// # Panics
    ///
    /// The system has no links that can be cut.
    fn links(&self) -> Links;

    /// Waits until all nodes have the same state, and checks that none has panicked.
    ///
    /// # Panics
    ///
    /// The states differ, or a node has panicked.
    fn assert_converged(&self) -> impl Future<Output = ()>;
}

impl System for Cluster {
    const DIALECT: Dialect = Dialect::Conclave;

    fn size(&self) -> usize {
        self.nodes().len()
    }

    fn all_addresses(&self) -> Vec<String> {
        self.nodes().iter().map(TestNode::http_address).collect()
    }

    async fn leader(&self) -> usize {
        Self::leader(self).await
    }

    fn kill_node(&mut self, node: usize) {
        self[node].kill();
    }

    async fn start_node(&mut self, node: usize) {
        self[node].start().await;
    }

    fn pause_node(&self, node: usize) {
        self[node].pause();
    }

    fn resume_node(&self, node: usize) {
        self[node].resume();
    }

    fn links(&self) -> Links {
        Self::links(self)
    }

    async fn assert_converged(&self) {
        Self::assert_converged(self).await;
    }
}
