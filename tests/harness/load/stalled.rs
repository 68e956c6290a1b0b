//! A watcher that opens a stream and never reads from it.

use std::io;
use std::time::{Duration, Instant};

use memchr::memmem;
use tokio::io::AsyncReadExt;
use tokio::net::{TcpSocket, lookup_host};
use tokio::time::timeout;

use crate::load::feed::send_request;
use crate::secured::NodeStream;

/// Receive buffer size, as small as the kernel allows.
const RECEIVE_BYTES: u32 = 2_048;
/// Longest wait for the end of a connection that the server has closed.
const END_WITHIN: Duration = Duration::from_secs(5);

/// An open connection that is not read.
#[derive(Debug)]
pub struct StalledClient {
    stream: NodeStream,
    opened: Instant,
    client: u16,
    server: u16,
}

impl StalledClient {
    /// Requests a stream from `host:port`.
    ///
    /// # Errors
    ///
    /// The connection fails.
    pub async fn open(address: &str, target: &str) -> io::Result<Self> {
        let mut failure = io::ErrorKind::NotFound.into();
        for server in lookup_host(address).await? {
            let socket = match server.is_ipv4() {
                true => TcpSocket::new_v4()?,
                false => TcpSocket::new_v6()?,
            };
            socket.set_recv_buffer_size(RECEIVE_BYTES)?;
            let stream = match socket.connect(server).await {
                Ok(stream) => stream,
                Err(error) => {
                    failure = error;
                    continue;
                }
            };
            let client = stream.local_addr()?.port();
            let stream = send_request(stream, address, target).await?;
            return Ok(Self {
                opened: Instant::now(),
                client,
                server: server.port(),
                stream,
            });
        }
        Err(failure)
    }

    /// Returns when the request was sent.
    #[must_use]
    pub const fn opened(&self) -> Instant {
        self.opened
    }

    /// Returns the client's port; see
    /// [`open_connections`](crate::cluster::usage::open_connections).
    #[must_use]
    pub const fn client(&self) -> u16 {
        self.client
    }

    /// Returns the server's port.
    #[must_use]
    pub const fn server(&self) -> u16 {
        self.server
    }

    /// Drains a connection that the server has closed, and describes how it ended.
    pub async fn read_end(mut self) -> String {
        let mut rest = Vec::new();
        let ended = timeout(END_WITHIN, self.stream.read_to_end(&mut rest)).await;
        let read = rest.len();
        if memmem::find(&rest, b"event: lagged").is_some() {
            return format!("`lagged` after {read} bytes");
        }
        match ended {
            Ok(Ok(_)) => format!("cut off after {read} bytes"),
            Ok(Err(error)) => format!("{error} after {read} bytes"),
            Err(_) => format!("still open after {read} bytes"),
        }
    }
}
