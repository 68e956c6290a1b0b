//! Where a node lives: its host, the addresses in its flags, and its view of host names.

use super::{Cluster, READY_WITHIN, TestNode};
use crate::faults::bridge::Host;

impl TestNode {
    /// Returns `-id … -haddr … -raddr …`. Behind a proxy or with a host name, it adds where to listen.
    #[must_use]
    pub fn usual_args(&self) -> Vec<String> {
        let (http, raft) = (self.listed_http_address(), self.listed_raft_address());
        let mut args: Vec<_> = ["-id", self.name(), "-haddr", &http, "-raddr", &raft]
            .map(str::to_owned)
            .into();
        let ports = self.ports();
        if self.host_name.is_some() {
            args.extend(["-hlisten".to_owned(), format!("0.0.0.0:{}", ports.http)]);
            args.extend(["-rlisten".to_owned(), format!("0.0.0.0:{}", ports.listen)]);
        } else if ports.listen != ports.raft {
            args.extend(["-rlisten".to_owned(), format!("localhost:{}", ports.listen)]);
        }
        args
    }

    /// Moves the node to another host, and resets its flags to the matching defaults.
    pub fn live_on(&mut self, host: &Host) {
        self.host = Some(host.clone());
        self.host_name = None;
        self.args = self.usual_args();
    }

    /// As [`Self::live_on`], with the settings of `docs/three-machines.md`: the flags have the host's
    /// name, the node listens on all interfaces, and the host gets its own host file.
    pub fn live_by_name_on(&mut self, host: &Host) {
        host.write_host_file(&[]);
        self.host = Some(host.clone());
        self.host_name = Some(host.host_name());
        self.args = self.usual_args();
    }

    /// Rewrites this node's host file, so that the host name in the flags of each of `nodes` leads to
    /// the host on which that node runs.
    ///
    /// # Panics
    ///
    /// One of the nodes has no host name.
    pub fn resolve_names_to(&self, nodes: &[&Self]) {
        let entries = nodes.iter().map(|node| {
            let name = node.host_name.clone().expect("a node with a host name");
            (name, node.host().expect("a node on a host").address())
        });
        let host = self.host().expect("a node on a host");
        host.write_host_file(&entries.collect::<Vec<_>>());
    }

    /// Returns the host that the node runs on; `None` for the local host.
    #[must_use]
    pub const fn host(&self) -> Option<&Host> {
        self.host.as_ref()
    }

    /// Returns whether the node runs on `host`.
    #[must_use]
    pub fn lives_on(&self, host: &Host) -> bool {
        self.host().map(Host::address) == Some(host.address())
    }

    /// Returns the host name in the node's flags, if they have one.
    #[must_use]
    pub fn host_name(&self) -> Option<&str> {
        self.host_name.as_deref()
    }

    fn address(&self, port: u16) -> String {
        let host = self.host().map(Host::address);
        host.map_or_else(|| format!("localhost:{port}"), |ip| format!("{ip}:{port}"))
    }

    fn listed_address(&self, port: u16) -> String {
        let name = self.host_name.as_ref();
        name.map_or_else(|| self.address(port), |name| format!("{name}:{port}"))
    }

    /// Returns the `host:port` at which a test reaches the API.
    #[must_use]
    pub fn http_address(&self) -> String {
        self.address(self.ports().http)
    }

    /// Returns the `host:port` at which a test reaches the peer protocol.
    #[must_use]
    pub fn raft_address(&self) -> String {
        self.address(self.ports().raft)
    }

    /// Returns the value of `-haddr`: [`Self::http_address`], unless the node has a host name.
    #[must_use]
    pub fn listed_http_address(&self) -> String {
        self.listed_address(self.ports().http)
    }

    /// Returns the value of `-raddr`: [`Self::raft_address`], unless the node has a host name.
    #[must_use]
    pub fn listed_raft_address(&self) -> String {
        self.listed_address(self.ports().raft)
    }
}

impl Cluster {
    /// Starts the prepared nodes on the first of `hosts`, as [`TestNode::live_by_name_on`] sets them
    /// up, with their names in `-cluster`. Returns when all are voters.
    ///
    /// # Panics
    ///
    /// There are too few hosts, or the cluster does not form.
    pub async fn form_by_name_on(&mut self, hosts: &[Host]) {
        for (index, node) in self.nodes.iter_mut().enumerate() {
            node.live_by_name_on(&hosts[index]);
        }
        let list = self.nodes.iter().map(TestNode::listed_http_address);
        let list = list.collect::<Vec<_>>().join(",");
        for node in &mut self.nodes {
            node.add_args(self.args.iter().cloned());
            node.add_args(["-cluster", &list]);
            node.spawn();
        }
        let all: Vec<_> = (0..self.nodes.len()).collect();
        self.wait_formed(&all, READY_WITHIN).await;
        self.wait_voters(all.len()).await;
    }
}
