//! Tracks open connections and simulates a firewall that forgets them. The kernel drops packets
//! from both nodes before TCP can acknowledge them, and the proxy stops writing.

use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};

use tempfile::TempDir;
use tokio::net::TcpStream;

use super::lock;
use crate::faults::native::{DEAFEN, has_compiler};
use crate::report::skipped;

/// Exit code of the packet-dropping program when the kernel refuses its filter.
const NOT_PERMITTED: i32 = 2;

/// A connection between two nodes.
#[derive(Debug)]
pub(super) struct LiveConnection {
    /// The dialling node and the target node.
    nodes: (usize, usize),
    /// The proxy's sockets. They close when the connection ends.
    sockets: [Weak<TcpStream>; 2],
    is_forgotten: AtomicBool,
}

impl LiveConnection {
    pub(super) fn is_forgotten(&self) -> bool {
        self.is_forgotten.load(Ordering::Relaxed)
    }

    /// Marks the connection as forgotten. Call with the rules locked, so that no data passes
    /// afterwards.
    pub(super) fn forget(&self) {
        self.is_forgotten.store(true, Ordering::Relaxed);
    }

    /// Starts the program that makes the sockets drop incoming packets; `None` if the connection
    /// has ended.
    fn deafen(&self, program: &Path) -> Option<std::process::Child> {
        let [one, other] = self.sockets.each_ref().map(|socket| {
            let socket = socket.upgrade()?;
            socket.as_fd().try_clone_to_owned().ok().map(Stdio::from)
        });
        let child = Command::new(program).stdin(one?).stdout(other?).spawn();
        Some(child.expect("the socket filter program starts"))
    }
}

/// All connections of a cluster; clones share them.
#[derive(Debug, Clone, Default)]
pub(super) struct LiveConnections {
    connections: Arc<Mutex<Vec<Weak<LiveConnection>>>>,
    /// The packet-dropping program and its directory; `None` without a compiler.
    program: Arc<Mutex<Option<(TempDir, PathBuf)>>>,
}

impl LiveConnections {
    /// Tracks a connection for as long as the returned value is alive.
    pub(super) fn add(
        &self,
        nodes: (usize, usize),
        sockets: [&Arc<TcpStream>; 2],
    ) -> Arc<LiveConnection> {
        let live = Arc::new(LiveConnection {
            nodes,
            sockets: sockets.map(Arc::downgrade),
            is_forgotten: AtomicBool::new(false),
        });
        let mut connections = lock(&self.connections);
        connections.retain(|it| it.strong_count() > 0);
        connections.push(Arc::downgrade(&live));
        live
    }

    /// Makes the connections between matching nodes drop incoming packets, and returns them.
    ///
    /// # Panics
    ///
    /// The socket filter cannot be attached.
    pub(super) fn deafen(
        &self,
        is_meant: impl Fn(usize, usize) -> bool,
    ) -> Vec<Arc<LiveConnection>> {
        let connections: Vec<_> = lock(&self.connections)
            .iter()
            .filter_map(Weak::upgrade)
            .filter(|it| is_meant(it.nodes.0, it.nodes.1) && !it.is_forgotten())
            .collect();
        let mut program = lock(&self.program);
        if program.is_none() && has_compiler() {
            let folder = TempDir::with_prefix("conclave-links-").expect("a temporary folder");
            let path = DEAFEN.compile(folder.path());
            *program = Some((folder, path));
        }
        if let Some((_, path)) = &*program {
            let started: Vec<_> = connections.iter().map(|it| it.deafen(path)).collect();
            for mut child in started.into_iter().flatten() {
                let status = child.wait().expect("a child");
                if status.code() == Some(NOT_PERMITTED) {
                    skipped("forgotten connections still acknowledge packets without root");
                    continue;
                }
                assert!(
                    status.success(),
                    "cannot attach the socket filter: {status}"
                );
            }
        }
        connections
    }
}
