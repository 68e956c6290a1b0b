//! Opens HTTP connections, and keeps them for later requests.
//!
//! Connecting and sending are separate steps, so that a caller knows when a write was certainly not
//! sent.

use std::collections::VecDeque;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{FuturesUnordered, StreamExt as _};
use http_body_util::Full;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;
use tokio_util::either::Either;

use crate::address::Address;
use crate::tls::Verifier;
use crate::{Error, ErrorCause, Result};

/// Most connections that are kept.
const MAX_IDLE_CONNECTIONS: usize = 128;
/// Time after which a host's next IP address is tried too.
const NEXT_ADDRESS_DELAY: Duration = Duration::from_millis(250);

pub(crate) type Connection = SendRequest<Full<Bytes>>;

#[derive(Debug)]
pub(crate) struct Connections {
    /// Empty for plain HTTP.
    verifiers: Vec<Verifier>,
    kept: Mutex<Vec<(Address, Connection)>>,
}

impl Connections {
    pub(crate) const fn new(verifiers: Vec<Verifier>) -> Self {
        Self {
            verifiers,
            kept: Mutex::new(Vec::new()),
        }
    }

    /// Returns the idle connection that was used last, or a new one.
    pub(crate) async fn take(&self, address: &Address) -> Result<Connection> {
        let idle = {
            let mut kept = self.kept.lock();
            kept.retain(|(_, connection)| !connection.is_closed());
            let found = (kept.iter()).rposition(|(to, it)| to == address && it.is_ready());
            found.map(|index| kept.remove(index).1)
        };
        match idle {
            Some(connection) => Ok(connection),
            None => self.open(address).await,
        }
    }

    /// Keeps a connection. It becomes idle when its response has been read.
    pub(crate) fn keep(&self, address: &Address, connection: Connection) {
        let mut kept = self.kept.lock();
        if kept.len() == MAX_IDLE_CONNECTIONS {
            kept.remove(0);
        }
        kept.push((address.clone(), connection));
    }

    /// Closes the idle connections to a node that did not respond.
    pub(crate) fn forget(&self, address: &Address) {
        self.kept.lock().retain(|(to, _)| to != address);
    }

    pub(crate) async fn open(&self, address: &Address) -> Result<Connection> {
        let (mut stream, mut failure) = (None, None);
        for verifier in &self.verifiers {
            match verifier.connect(dial(address).await?, address).await {
                Ok(verified) => {
                    stream = Some(Either::Right(Box::new(verified)));
                    break;
                }
                Err(error) => failure = Some(error),
            }
        }
        let stream = match (stream, failure) {
            (Some(stream), _) => stream,
            (None, Some(error)) => return Err(error),
            (None, None) => Either::Left(dial(address).await?),
        };
        let (connection, driver) = handshake(TokioIo::new(stream))
            .await
            .map_err(|error| Error::unavailable(format!("{address}: {error}")))?;
        // The task ends when the connection and its last response are dropped.
        tokio::spawn(driver);
        Ok(connection)
    }
}

async fn dial(address: &Address) -> Result<TcpStream> {
    let stream = connect(address.host(), address.port).await;
    let stream = stream.and_then(|stream| stream.set_nodelay(true).map(|()| stream));
    stream.map_err(|error| {
        let failure = Error::unavailable(format!("{address}: {error}"));
        match error.kind() {
            io::ErrorKind::ConnectionRefused => failure.caused_by(ErrorCause::NothingListens),
            io::ErrorKind::HostUnreachable => failure.caused_by(ErrorCause::HostUnreachable),
            _ => failure,
        }
    })
}

/// Connects to the first of a host's IP addresses that responds (RFC 8305).
async fn connect(host: &str, port: u16) -> io::Result<TcpStream> {
    let mut untried: VecDeque<SocketAddr> = match host {
        // A container image may have no file that resolves this name.
        "localhost" => [
            (Ipv4Addr::LOCALHOST, port).into(),
            (Ipv6Addr::LOCALHOST, port).into(),
        ]
        .into(),
        _ => lookup_host((host, port)).await?.collect(),
    };
    let (mut attempts, mut failure) = (FuturesUnordered::new(), None);
    loop {
        attempts.extend(untried.pop_front().map(TcpStream::connect));
        match timeout(NEXT_ADDRESS_DELAY, attempts.next()).await {
            Ok(Some(Ok(stream))) => return Ok(stream),
            Ok(Some(Err(error))) => failure = failure.or(Some(error)),
            Ok(None) => return Err(failure.unwrap_or(io::ErrorKind::NotFound.into())),
            Err(_elapsed) => {}
        }
    }
}
