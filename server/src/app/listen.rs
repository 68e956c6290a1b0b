//! Binds a listener on every address that a name resolves to, and computes the client connection
//! limit.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, anyhow};
use rustix::process::Resource;
use tokio::net::TcpListener;

use crate::clock;
use crate::config::{Config, HostPort};

/// File descriptors reserved for the log, snapshots, history and peers.
const OWN_FILES: u64 = 1_024;
/// A lower limit of open files gets a warning.
const ENOUGH_FILES: u64 = 8_192;
/// How long to wait for the machine's network, and the retry interval.
const NETWORK_WITHIN: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(500);

/// Caps the client connection limit to leave file descriptors free: a node exits if it cannot open
/// a log file. Warns if the limit of open files is too low for a large log.
pub(super) fn connections(wanted: usize) -> usize {
    let files = rustix::process::getrlimit(Resource::Nofile).current;
    let Some(files) = files else { return wanted };
    let free = files.saturating_sub(OWN_FILES).max(files / 4);
    if files < ENOUGH_FILES {
        tracing::warn!(
            "the limit of open files is only {files}. The log keeps one file open per 4 MiB or \
             8,192 writes, and the node stops if it cannot open another. Raise the hard limit to \
             65536: `LimitNOFILE` for systemd, `--ulimit nofile` for a container, `ulimit -n` in a \
             shell"
        );
    }
    usize::try_from(free).map_or(wanted, |free| free.min(wanted))
}

pub(super) struct Listeners {
    pub(super) http: Vec<TcpListener>,
    pub(super) raft: Vec<TcpListener>,
    pub(super) etcd: Vec<TcpListener>,
}

/// Binds the ports of a node.
///
/// # Errors
///
/// As [`bind`].
pub(super) async fn all(config: &Config) -> anyhow::Result<Listeners> {
    Ok(Listeners {
        http: bind("-haddr", &config.http_listen).await?,
        raft: bind("-raddr", &config.raft_listen).await?,
        etcd: match &config.etcd {
            Some(etcd) => bind("-etcd-addr", &etcd.listen).await?,
            None => Vec::new(),
        },
    })
}

/// Binds every IP address that `address` resolves to. At boot the network may come up after this
/// node, so an unresolvable name or an unavailable address is retried for a minute.
///
/// # Errors
///
/// The name does not resolve, or an address is in use or not local. The error message includes the
/// flag.
async fn bind(flag: &str, address: &HostPort) -> anyhow::Result<Vec<TcpListener>> {
    let until = clock::now() + NETWORK_WITHIN;
    let mut has_warned = false;
    loop {
        let missing = match address.resolve().await {
            Ok(resolved) => match bind_all(flag, &resolved).await? {
                listeners if !listeners.is_empty() => return Ok(listeners),
                _ => anyhow!("{flag}: {address} is not an address of this machine"),
            },
            Err(error) => {
                anyhow::Error::new(error).context(format!("{flag}: cannot resolve {address}"))
            }
        };
        if clock::now() >= until {
            return Err(missing);
        }
        if !has_warned {
            tracing::warn!("{missing:#}; waiting up to {NETWORK_WITHIN:?} for the network");
            has_warned = true;
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Binds the addresses that are available on this machine.
async fn bind_all(flag: &str, resolved: &[SocketAddr]) -> anyhow::Result<Vec<TcpListener>> {
    let mut listeners = Vec::new();
    for one in resolved {
        match crate::listener::bind(*one).await {
            Ok(listener) => listeners.push(listener),
            // `localhost` may resolve to ::1 on a machine without IPv6.
            Err(error) if error.kind() == std::io::ErrorKind::AddrNotAvailable => {
                tracing::debug!(address = %one, %error, "skipping an unavailable listen address");
            }
            Err(error) => {
                let what_to_do = match error.kind() {
                    std::io::ErrorKind::AddrInUse => {
                        " (stop the process using it, or choose another address)"
                    }
                    _ => "",
                };
                return Err(error)
                    .with_context(|| format!("{flag}: cannot listen on {one}{what_to_do}"));
            }
        }
    }
    Ok(listeners)
}
