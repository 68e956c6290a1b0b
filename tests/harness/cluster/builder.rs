//! Cluster options.

use std::path::{Path, PathBuf};

use tempfile::TempDir;

use super::{Cluster, slots};
use crate::faults::clocks;
use crate::faults::links::Links;
use crate::secured::TestSecret;
use crate::settings;

/// How much of the machine a test needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Share {
    OwnNodes,
    /// No other cluster runs meanwhile.
    Whole,
}

/// Options for starting a cluster.
#[derive(Debug)]
pub struct Builder {
    nodes: usize,
    args: Vec<String>,
    env: Vec<(String, String)>,
    binary: Option<PathBuf>,
    is_secured: bool,
    share: Share,
    disk_mib: Option<u64>,
    wiring: Wiring,
}

/// How the nodes reach each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Wiring {
    Direct,
    /// Through proxies that a test can cut.
    Links,
}

impl Builder {
    /// Returns a builder for three nodes with the default flags.
    pub(super) const fn new() -> Self {
        Self {
            nodes: 3,
            args: Vec::new(),
            env: Vec::new(),
            binary: None,
            is_secured: false,
            share: Share::OwnNodes,
            disk_mib: None,
            wiring: Wiring::Direct,
        }
    }

    /// Sets the number of nodes; 3 by default.
    #[must_use]
    pub const fn nodes(mut self, nodes: usize) -> Self {
        self.nodes = nodes;
        self
    }

    /// Adds flags for every node.
    #[must_use]
    pub fn args(mut self, args: &[&str]) -> Self {
        self.args.extend(args.iter().map(|&arg| arg.to_owned()));
        self
    }

    /// Sets an environment variable for every node. Unlike a flag, it stays when a node moves.
    #[must_use]
    pub fn env(mut self, name: &str, value: &str) -> Self {
        self.env.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Gives the nodes clocks that a test can hold back with [`clocks::hold_back`].
    #[must_use]
    pub fn clocks(mut self, library: &Path) -> Self {
        self.env.extend(clocks::environment(library));
        self
    }

    /// Sets the nodes' binary. `None`, the default, is the binary under test.
    #[must_use]
    pub fn binary(mut self, binary: Option<&Path>) -> Self {
        self.binary = binary.map(Path::to_owned);
        self
    }

    /// Runs the earlier server in data format 5, if there is one. Only that format gives a session
    /// again after an empty restart.
    #[must_use]
    pub fn repeating_sessions_if_possible(self) -> Self {
        match settings::earlier_binary() {
            Some(earlier) => self.binary(Some(&earlier)).args(&["-keep-format"]),
            None => self,
        }
    }

    /// Secures the cluster with a newly created secret; see [`crate::secured`].
    #[must_use]
    pub const fn secured(mut self) -> Self {
        self.is_secured = true;
        self
    }

    /// Runs this cluster with no other cluster of this process, for tests that measure time.
    #[must_use]
    pub const fn alone(mut self) -> Self {
        self.share = Share::Whole;
        self
    }

    /// Gives every node its own disk of `mib` MiB; see [`crate::faults::loop_disk::missing`].
    #[must_use]
    pub const fn disks(mut self, mib: u64) -> Self {
        self.disk_mib = Some(mib);
        self
    }

    /// Puts a proxy in front of each node's peer port; see [`Cluster::links`].
    #[must_use]
    pub const fn links(mut self) -> Self {
        self.wiring = Wiring::Links;
        self
    }

    /// Starts the first node and joins the others to it; returns when all are voters.
    ///
    /// # Panics
    ///
    /// A node does not start.
    pub async fn start(self) -> Cluster {
        let mut cluster = self.prepare().await;
        cluster.form().await;
        cluster
    }

    /// Prepares directories and ports, and starts nothing.
    ///
    /// # Panics
    ///
    /// The directories cannot be created.
    pub async fn prepare(self) -> Cluster {
        let permit = match self.share {
            // A single node counts as two, because its clients load the machine too.
            Share::OwnNodes => slots::take(self.nodes.max(2)).await,
            Share::Whole => slots::take_all().await,
        };
        let root = TempDir::with_prefix("conclave-test-").expect("a temporary folder");
        let secret = self.is_secured.then(|| {
            let binary = self
                .binary
                .as_deref()
                .unwrap_or_else(|| super::binary::conclave());
            TestSecret::create(binary, &root.path().join("secret"))
        });
        let mut cluster = Cluster {
            secret,
            nodes: Vec::new(),
            args: self.args,
            env: self.env,
            binary: self.binary,
            links: (self.wiring == Wiring::Links).then(Links::start),
            root,
            _permit: permit,
        };
        if let Some(links) = &cluster.links {
            links.set_distance(settings::round_trip());
        }
        for _ in 0..self.nodes {
            let index = cluster.add_node();
            if let Some(mib) = self.disk_mib {
                cluster.nodes[index].attach_disk(mib);
            }
        }
        cluster
    }
}
