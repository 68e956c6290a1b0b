//! Three local Consul servers, which sync their log as Conclave does.

use std::fs::File;
use std::path::Path;
use std::process::Stdio;

use anyhow::{Context, Result, bail, ensure};
use conclave_tests::Ports;
use tempfile::TempDir;
use tokio::process::{Child, Command};

const SERVERS: usize = 3;
/// Consul's recommended timing for production, room for 256 clients, and no calls to the internet.
const SETTINGS: &str = "performance { raft_multiplier = 1 }
limits { http_max_conns_per_client = 1000 }
disable_update_check = true";

/// The servers of one cluster. Dropping this value kills them and removes their directory.
#[derive(Debug)]
pub(crate) struct ConsulServers {
    servers: Vec<ConsulServer>,
    root: TempDir,
}

#[derive(Debug)]
struct ConsulServer {
    name: String,
    address: String,
    process: Child,
}

impl ConsulServers {
    /// Starts the processes and does not wait for them.
    ///
    /// # Errors
    ///
    /// The binary cannot be started.
    pub(crate) fn start(binary: &Path) -> Result<Self> {
        let root = TempDir::with_prefix("conclave-consul-")?;
        let gossip = [(); SERVERS].map(|()| gossip_port());
        let mut servers = Vec::new();
        for (number, own_gossip) in gossip.iter().enumerate() {
            let (name, ports) = (format!("c{number}"), Ports::reserve());
            let log = File::create(root.path().join(format!("{name}.log")))?;
            let process = Command::new(binary)
                .args(["agent", "-server", "-node", &name, "-data-dir"])
                .arg(root.path().join(&name))
                .args(["-bootstrap-expect", &SERVERS.to_string()])
                .args(["-bind", "127.0.0.1", "-client", "127.0.0.1"])
                .args(["-http-port", &ports.http.to_string()])
                .args(["-server-port", &ports.raft.to_string()])
                .args(["-serf-lan-port", &own_gossip.to_string()])
                .args(["-serf-wan-port=-1", "-dns-port=-1", "-log-level=err"])
                .args(["-retry-join", &format!("127.0.0.1:{}", gossip[0])])
                .args(["-retry-interval=1s", "-hcl", SETTINGS])
                .stdin(Stdio::null())
                .stdout(log.try_clone()?)
                .stderr(log)
                .kill_on_drop(true)
                .spawn()
                .with_context(|| format!("start {}", binary.display()))?;
            servers.push(ConsulServer {
                name,
                address: format!("127.0.0.1:{}", ports.http),
                process,
            });
        }
        Ok(Self { servers, root })
    }

    /// Returns `host:port` of each server's API.
    pub(crate) fn addresses(&self) -> Vec<String> {
        self.servers.iter().map(|it| it.address.clone()).collect()
    }

    /// Returns the name and process id of each running server.
    pub(crate) fn processes(&self) -> Vec<(String, u32)> {
        let process = |it: &ConsulServer| Some((it.name.clone(), it.process.id()?));
        self.servers.iter().filter_map(process).collect()
    }

    /// Checks that no server has exited.
    ///
    /// # Errors
    ///
    /// A server has exited. The error includes its output.
    pub(crate) fn check_alive(&mut self) -> Result<()> {
        for server in &mut self.servers {
            if let Some(status) = server.process.try_wait()? {
                let log = self.root.path().join(format!("{}.log", server.name));
                let log = std::fs::read_to_string(log)?;
                bail!("Consul has ended with {status}:\n{log}");
            }
        }
        Ok(())
    }
}

/// Returns a port that is free for TCP and UDP. A reserved HTTP port is free only for TCP.
fn gossip_port() -> u16 {
    Ports::reserve().raft
}

/// Returns the name and version, such as `Consul 1.7.3`.
///
/// # Errors
///
/// The binary cannot be started or is not Consul.
pub(crate) fn version(binary: &Path) -> Result<String> {
    let output = std::process::Command::new(binary).arg("version").output();
    let output = output.with_context(|| format!("start {}", binary.display()))?;
    let text = String::from_utf8_lossy(&output.stdout);
    let line = text.lines().next().unwrap_or_default();
    let path = binary.display();
    ensure!(line.starts_with("Consul"), "{path} is not Consul: `{line}`");
    Ok(line.replace(" v", " "))
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, TcpListener, UdpSocket};

    #[test]
    fn the_gossip_port_is_free_for_tcp_and_udp() {
        let address = (Ipv4Addr::LOCALHOST, super::gossip_port());
        TcpListener::bind(address).expect("TCP");
        UdpSocket::bind(address).expect("UDP");
    }
}
