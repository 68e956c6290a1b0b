//! Adds read replicas to a cluster.

use super::Cluster;

impl Cluster {
    /// Adds a node that will join the running nodes with `-non-voter`, and returns its index. Does not
    /// start the node.
    pub fn add_read_replica(&mut self) -> usize {
        let (join, index) = (self.addresses().join(","), self.add_node());
        self[index].add_args(["-non-voter", "-join", &join]);
        index
    }

    /// Starts a read replica with more flags, and returns its index once it is ready.
    ///
    /// # Panics
    ///
    /// The node does not start.
    pub async fn start_read_replica(&mut self, args: &[&str]) -> usize {
        let index = self.add_read_replica();
        self[index].add_args(args.iter().copied());
        self.start_fresh(index).await;
        index
    }
}
