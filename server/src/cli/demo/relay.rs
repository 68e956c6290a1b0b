//! Carries the connections between the demo's nodes, so that one node can be cut off without root.

use std::io;
use std::net::Ipv4Addr;

use conclave_base::platform;
use futures::FutureExt as _;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::CHECK_INTERVAL;
use super::node::{DemoNode, LISTEN_OFFSET, RAFT_OFFSET};
use crate::network;

/// The name of the node that is cut off.
type CutOffNode = Option<String>;

/// The relay works until it is dropped.
pub(super) struct PeerRelay {
    pub(super) cut_off: watch::Sender<CutOffNode>,
    _listeners: JoinSet<()>,
}

impl PeerRelay {
    pub(super) fn start(nodes: &[DemoNode]) -> io::Result<Self> {
        let (cut_off, mut listeners) = (watch::Sender::new(None), JoinSet::new());
        for node in nodes {
            let route = RelayRoute {
                name: node.name.clone(),
                port: node.port + LISTEN_OFFSET,
                cut_off: cut_off.subscribe(),
            };
            listeners.spawn(route.serve(platform::bind(
                (Ipv4Addr::LOCALHOST, node.port + RAFT_OFFSET).into(),
            )?));
        }
        Ok(Self {
            cut_off,
            _listeners: listeners,
        })
    }
}

/// The way to one node.
#[derive(Clone)]
struct RelayRoute {
    name: String,
    port: u16,
    cut_off: watch::Receiver<CutOffNode>,
}

impl RelayRoute {
    async fn serve(self, listener: TcpListener) {
        let mut connections = JoinSet::new();
        loop {
            match listener.accept().await {
                Ok((caller, _)) => drop(connections.spawn(self.clone().carry(caller).boxed())),
                Err(_) => tokio::time::sleep(CHECK_INTERVAL).await,
            }
            while connections.try_join_next().is_some() {}
        }
    }

    /// Ends when either side closes the connection, or is cut off.
    async fn carry(mut self, mut caller: TcpStream) -> io::Result<()> {
        let ends = [network::peek_caller(&caller).await, Some(self.name)];
        let copy = async {
            let mut node = TcpStream::connect((Ipv4Addr::LOCALHOST, self.port)).await?;
            node.set_nodelay(true)?;
            caller.set_nodelay(true)?;
            copy_bidirectional(&mut caller, &mut node).await.map(drop)
        };
        tokio::select! {
            biased;
            _ = self.cut_off.wait_for(|name| name.is_some() && ends.contains(name)) => Ok(()),
            copied = copy => copied,
        }
    }
}
