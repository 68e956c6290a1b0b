//! The nodes under load: three started by the bench (Conclave, etcd, Consul or the baseline), or
//! an existing cluster.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use conclave_tests::cluster::usage;
use conclave_tests::etcd::{Members, ServedCluster, tls};
use conclave_tests::{Client, Cluster, Request, TestNode};
use serde_json::Value;
use tokio::time::timeout;

use crate::consul::ConsulServers;
use crate::etcd;
use crate::histogram::NanoHistogram;
use crate::load::Protocol;
use crate::options::Options;

/// Number of writes used to measure raw disk latency.
const SYNCS: u32 = 500;
/// Timeout for querying whether a node is the leader.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);

/// Timeout for a leader election.
const LEADER_WITHIN: Duration = Duration::from_secs(30);

/// The nodes of one system, with the leader first.
#[derive(Debug)]
pub(crate) struct Target {
    pub(crate) name: &'static str,
    pub(crate) protocol: Protocol,
    pub(crate) addresses: Vec<String>,
    own: OwnedProcesses,
}

/// Processes started by the bench, killed on drop.
#[derive(Debug)]
enum OwnedProcesses {
    /// With the address at which the bench drives each node.
    Conclave(Cluster, Vec<String>),
    Etcd(Members),
    Consul(ConsulServers),
    /// An external cluster, which keeps running.
    Nothing,
}

impl Target {
    /// Starts three Conclave nodes, or uses the nodes given with `--url`, and finds the leader.
    ///
    /// # Errors
    ///
    /// None of the given nodes is the leader.
    pub(crate) async fn open(options: &Options) -> Result<Self> {
        if options.urls.is_empty() {
            return Self::open_binary(options, None).await;
        }
        let mut target = Self {
            name: "Conclave",
            protocol: Protocol::Http,
            addresses: options.urls.clone(),
            own: OwnedProcesses::Nothing,
        };
        target.leader_first().await?;
        Ok(target)
    }

    /// Starts the Conclave nodes from `binary`, or by default from the binary under test.
    ///
    /// # Errors
    ///
    /// No leader is elected.
    pub(crate) async fn open_binary(options: &Options, binary: Option<&Path>) -> Result<Self> {
        let args: Vec<_> = options.inmem.then_some("-inmem").into_iter().collect();
        let nodes = Cluster::builder().args(&args).binary(binary);
        let nodes = nodes.nodes(if options.single_node { 1 } else { 3 });
        let nodes = if options.secure {
            nodes.secured()
        } else {
            nodes
        };
        let (protocol, addresses, cluster) = if options.etcd_api {
            let ServedCluster { cluster, addresses } = ServedCluster::start(nodes).await;
            (Protocol::Grpc, addresses, cluster)
        } else {
            let cluster = nodes.start().await;
            let protocol = if options.plain {
                Protocol::PlainHttp
            } else {
                Protocol::Http
            };
            (protocol, cluster.addresses(), cluster)
        };
        if options.secure && options.etcd.is_some() {
            tls::enable(&cluster)?;
        }
        if options.etcd_api {
            etcd::check(&addresses, options.value_bytes).await?;
        }
        let own = OwnedProcesses::Conclave(cluster, addresses.clone());
        let mut target = Self {
            name: "Conclave",
            protocol,
            addresses,
            own,
        };
        target.leader_first().await?;
        Ok(target)
    }

    /// Starts three etcd members and checks that a write can be read back.
    ///
    /// # Errors
    ///
    /// The members do not start, or fail the check.
    pub(crate) async fn open_etcd(binary: &Path, value_bytes: usize) -> Result<Self> {
        let members = Members::start(binary);
        let mut target = Self {
            name: "etcd",
            protocol: Protocol::Grpc,
            addresses: members.addresses(),
            own: OwnedProcesses::Etcd(members),
        };
        target.leader_first().await?;
        etcd::check(&target.addresses, value_bytes).await?;
        Ok(target)
    }

    /// Starts three Consul servers.
    ///
    /// # Errors
    ///
    /// The servers do not start.
    pub(crate) async fn open_consul(binary: &Path) -> Result<Self> {
        let servers = ConsulServers::start(binary)?;
        let mut target = Self {
            name: "Consul",
            protocol: Protocol::Consul,
            addresses: servers.addresses(),
            own: OwnedProcesses::Consul(servers),
        };
        target.leader_first().await?;
        Ok(target)
    }

    /// Returns Conclave's nodes, if the bench started them.
    pub(crate) fn cluster(&mut self) -> Option<&mut Cluster> {
        match &mut self.own {
            OwnedProcesses::Conclave(cluster, _) => Some(cluster),
            _ => None,
        }
    }

    /// Moves the leader to the front of `addresses`. Leadership may change between measurements.
    ///
    /// # Errors
    ///
    /// No leader is elected.
    pub(crate) async fn leader_first(&mut self) -> Result<()> {
        let end = Instant::now() + LEADER_WITHIN;
        loop {
            for index in 0..self.addresses.len() {
                if self.leads(index).await {
                    self.addresses.swap(0, index);
                    return Ok(());
                }
            }
            match &mut self.own {
                OwnedProcesses::Etcd(members) => members.check_alive()?,
                OwnedProcesses::Consul(servers) => servers.check_alive()?,
                OwnedProcesses::Conclave(_, _) | OwnedProcesses::Nothing => {}
            }
            anyhow::ensure!(Instant::now() < end, "no leader among {:?}", self.addresses);
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    async fn leads(&self, index: usize) -> bool {
        let address = &self.addresses[index];
        match self.protocol {
            Protocol::Http | Protocol::PlainHttp => {
                let status = json_at(address, "/api/status").await;
                status.is_some_and(|status| status["role"] == "leader")
            }
            Protocol::Consul => {
                let agent = json_at(address, "/v1/agent/self").await;
                agent.is_some_and(|agent| agent["Stats"]["consul"]["leader"] == "true")
            }
            Protocol::Grpc => timeout(ANSWER_WITHIN, etcd::leads(address))
                .await
                .is_ok_and(|leads| leads.unwrap_or(false)),
        }
    }

    /// Returns each node's name and process id; empty for an external cluster.
    fn processes(&self) -> Vec<(String, u32)> {
        match &self.own {
            OwnedProcesses::Conclave(cluster, _) => {
                let process = |node: &TestNode| (node.name().to_owned(), node.process_id());
                cluster.nodes().iter().map(process).collect()
            }
            OwnedProcesses::Etcd(members) => members.processes(),
            OwnedProcesses::Consul(servers) => servers.processes(),
            OwnedProcesses::Nothing => Vec::new(),
        }
    }

    /// Returns the process ids of the leader and of the followers, if the bench started them.
    pub(crate) fn leader_and_followers(&self) -> (Vec<u32>, Vec<u32>) {
        let leader = self.process_at(&self.addresses[0]);
        let processes = self.processes().into_iter();
        processes
            .map(|(_, process)| process)
            .partition(|process| Some(*process) == leader)
    }

    /// Returns the process id of the node at `address`, if the bench started it.
    pub(crate) fn process_at(&self, address: &str) -> Option<u32> {
        let addresses = match &self.own {
            OwnedProcesses::Conclave(_, addresses) => addresses.clone(),
            OwnedProcesses::Etcd(members) => members.addresses(),
            OwnedProcesses::Consul(_) | OwnedProcesses::Nothing => return None,
        };
        let index = addresses.iter().position(|it| it == address)?;
        Some(self.processes().get(index)?.1)
    }

    /// Returns the name and resident bytes of each node that the bench started.
    pub(crate) fn resident_bytes(&self) -> Vec<(String, u64)> {
        let processes = self.processes().into_iter();
        processes
            .filter_map(|(name, process)| Some((name, usage::resident_bytes(process)?)))
            .collect()
    }

    /// Returns the bytes that the nodes have written to their disk.
    pub(crate) fn written_bytes(&self) -> Option<u64> {
        let processes = self.processes().into_iter();
        processes
            .map(|(_, process)| usage::written_bytes(process))
            .sum()
    }

    /// Returns the data directories of Conclave's nodes, if the bench started them.
    pub(crate) fn data_directories(&self) -> Vec<PathBuf> {
        match &self.own {
            OwnedProcesses::Conclave(cluster, _) => {
                cluster.nodes().iter().map(TestNode::data_dir).collect()
            }
            _ => Vec::new(),
        }
    }

    /// Returns the nodes' total CPU time, or `None` for an external cluster.
    pub(crate) fn cpu_time(&self) -> Option<Duration> {
        let processes = self.processes();
        let times = processes
            .iter()
            .map(|(_, process)| usage::cpu_time(*process));
        times
            .sum::<Option<Duration>>()
            .filter(|_| !processes.is_empty())
    }
}

async fn json_at(address: &str, path: &str) -> Option<Value> {
    let mut client = Client::new(address).with_timeout(ANSWER_WITHIN);
    let response = client.send(&Request::get(path)).await.ok()?;
    serde_json::from_slice(&response.body).ok()
}

/// Measures append-and-sync latency on the disk that holds the nodes' data.
///
/// # Errors
///
/// A write or sync fails.
pub(crate) fn measure_device(value_bytes: usize) -> Result<NanoHistogram> {
    let mut file = tempfile::tempfile().context("cannot create a temporary file")?;
    let block = conclave_tests::random_value(value_bytes);
    let mut latencies = NanoHistogram::default();
    for _ in 0..SYNCS {
        let started = Instant::now();
        file.write_all(&block)?;
        file.sync_data()?;
        latencies.record(started.elapsed());
    }
    Ok(latencies)
}
