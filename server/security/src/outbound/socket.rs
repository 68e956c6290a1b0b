//! A TCP connection that fails if no byte moves for a time. Nothing limits how long a whole request
//! takes, so slow lines work.
//!
//! The system's send buffer can hold minutes of a slow line's data, and drains while no write
//! succeeds. So bytes that the server acknowledges are progress too.

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use conclave_base::platform::socket_counts;
use conclave_base::runtime::clock;
use http::Uri;
use rustix::net::sockopt;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpStream, lookup_host};
use tokio::time::{Sleep, sleep, timeout};

/// Time after which a host's next address is tried.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval for checking a connection on which nothing can be read or written.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Size of the send buffer on a system that does not show how it drains. 256 kbit/s empty it in 4 s.
const BLIND_BUFFER_BYTES: usize = 128 << 10;
/// Most bytes in one write. Windows takes a whole write at once, however small the send buffer is.
const WRITE_BYTES: usize = 64 << 10;

/// The scheme, host and port of a URL. It is shown as `HOST:PORT`.
#[derive(Debug, Clone)]
pub(crate) struct ServerUrl {
    pub(crate) is_https: bool,
    /// In lower case, and in brackets for IPv6.
    host: String,
    port: u16,
}

impl ServerUrl {
    pub(crate) fn of(url: &Uri) -> Option<Self> {
        let (is_https, usual_port) = match url.scheme_str()? {
            "https" => (true, 443),
            "http" => (false, 80),
            _ => return None,
        };
        let host = url.host().filter(|host| !host.is_empty())?;
        let port = match url.authority()?.as_str().strip_prefix(host)? {
            "" => usual_port,
            rest => rest.strip_prefix(':')?.parse().ok()?,
        };
        Some(Self {
            is_https,
            host: host.to_ascii_lowercase(),
            port,
        })
    }

    /// Returns the host's name or IP address.
    pub(crate) fn name(&self) -> &str {
        self.host.trim_matches(['[', ']'])
    }

    /// Returns the `Host` header without a default port, which is the form that S3's clients sign.
    pub(super) fn host_header(&self) -> String {
        match (self.is_https, self.port) {
            (true, 443) | (false, 80) => self.host.clone(),
            _ => self.to_string(),
        }
    }
}

impl fmt::Display for ServerUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}

/// How long a connection may be silent, and whom its progress is reported to.
#[derive(Clone)]
pub struct ProgressWatch {
    pub limit: Duration,
    pub report: Arc<dyn Fn() + Send + Sync>,
}

impl fmt::Debug for ProgressWatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ProgressWatch({:?})", self.limit)
    }
}

/// Its reads and writes fail with `TimedOut` after the limit without progress.
pub(super) struct WatchedSocket {
    socket: TcpStream,
    watch: ProgressWatch,
    /// The local and the remote address.
    ends: (SocketAddr, SocketAddr),
    acknowledged_bytes: u64,
    moved_at: Instant,
    next_check: Pin<Box<Sleep>>,
}

async fn connect_to_any(server: &ServerUrl) -> io::Result<TcpStream> {
    let mut failure = io::Error::other("its name has no address");
    for address in lookup_host((server.name(), server.port)).await? {
        failure = match timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await {
            Ok(Ok(socket)) => return Ok(socket),
            Ok(Err(error)) => error,
            Err(_elapsed) => io::ErrorKind::TimedOut.into(),
        };
    }
    Err(failure)
}

impl WatchedSocket {
    pub(super) async fn connect(server: &ServerUrl, watch: ProgressWatch) -> io::Result<Self> {
        let socket = timeout(watch.limit, connect_to_any(server)).await??;
        socket.set_nodelay(true)?;
        let ends = (socket.local_addr()?, socket.peer_addr()?);
        let counts = socket_counts(ends.0, ends.1);
        if counts.is_none() {
            sockopt::set_socket_send_buffer_size(&socket, BLIND_BUFFER_BYTES)?;
        }
        Ok(Self {
            socket,
            watch,
            ends,
            acknowledged_bytes: counts.map_or(0, |it| it.taken),
            moved_at: clock::now(),
            next_check: Box::pin(sleep(CHECK_INTERVAL)),
        })
    }

    fn record_progress(&mut self) {
        self.moved_at = clock::now();
        (self.watch.report)();
    }

    /// Returns true once nothing has moved for the limit. Until then, the task is woken to ask again.
    fn has_stalled(&mut self, cx: &mut Context<'_>) -> bool {
        while self.next_check.as_mut().poll(cx).is_ready() {
            if let Some(counts) = socket_counts(self.ends.0, self.ends.1)
                && counts.taken > self.acknowledged_bytes
            {
                self.acknowledged_bytes = counts.taken;
                self.record_progress();
            }
            if clock::since(self.moved_at) >= self.watch.limit {
                return true;
            }
            let next = clock::now() + CHECK_INTERVAL;
            self.next_check.as_mut().reset(next.into());
        }
        false
    }

    fn watched<T>(
        &mut self,
        cx: &mut Context<'_>,
        transfer: Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if transfer.is_ready() {
            self.record_progress();
        } else if self.has_stalled(cx) {
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        transfer
    }
}

impl AsyncRead for WatchedSocket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let read = Pin::new(&mut self.socket).poll_read(cx, buffer);
        self.watched(cx, read)
    }
}

impl AsyncWrite for WatchedSocket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let piece = &bytes[..bytes.len().min(WRITE_BYTES)];
        let written = Pin::new(&mut self.socket).poll_write(cx, piece);
        self.watched(cx, written)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpSocket;

    use super::*;

    /// The server reads the request for longer than the limit. Linux's send buffer takes all of it at
    /// once. On other systems, the small buffer drains within the limit.
    #[tokio::test]
    async fn a_send_buffer_that_drains_slowly_is_no_stall() {
        const PIECE_BYTES: usize = 40 << 10;
        const PIECES: u32 = 30;
        let limit = Duration::from_secs(2);
        let listener = TcpSocket::new_v4().unwrap();
        listener.set_recv_buffer_size(PIECE_BYTES as u32).unwrap();
        listener.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let listener = listener.listen(1).unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let serve = async {
            let (mut socket, _) = listener.accept().await.unwrap();
            for _ in 0..PIECES {
                socket.read_exact(&mut [0; PIECE_BYTES]).await.unwrap();
                sleep(limit * 3 / 2 / PIECES).await;
            }
            socket.write_u8(1).await.unwrap();
        };
        let request = async {
            let server = ServerUrl::of(&url.parse().unwrap()).unwrap();
            let report = Arc::new(|| {});
            let connected = WatchedSocket::connect(&server, ProgressWatch { limit, report });
            let mut socket = connected.await.unwrap();
            let bytes = vec![7; PIECE_BYTES * PIECES as usize];
            socket.write_all(&bytes).await.unwrap();
            socket.read_u8().await.unwrap();
        };
        tokio::join!(serve, request);
    }

    #[test]
    fn the_host_header_has_the_form_that_is_signed() {
        for (url, header, name) in [
            ("https://S3.example:443/a", "s3.example", "s3.example"),
            ("http://s3.example", "s3.example", "s3.example"),
            ("http://s3.example:443", "s3.example:443", "s3.example"),
            ("http://[::1]:9000/", "[::1]:9000", "::1"),
        ] {
            let server = ServerUrl::of(&url.parse().unwrap()).unwrap();
            assert_eq!((&*server.host_header(), server.name()), (header, name));
        }
    }
}
