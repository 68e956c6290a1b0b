//! Wraps a client socket with a write timeout and a lingering close.
//!
//! hyper times out request headers and `body` times out request bodies. This module times out
//! clients that stop reading, which would otherwise hold a response in memory forever.
//!
//! Closing a socket with unread input resets it, and the client may lose the error response (413,
//! 401, 431). So input that is pending, or still expected, is read and discarded before closing (RFC
//! 9112 §9.6).

use std::future::Future as _;
use std::io;
use std::mem::MaybeUninit;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use conclave_core::metrics::SlowClient;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Instant, Sleep};

use super::{Edge, TransferPace};

/// Discarding unread input ends after a pause of this length, and at the latest after `LINGER_TIMEOUT`.
const LINGER_IDLE_TIMEOUT: Duration = Duration::from_secs(2);
const LINGER_TIMEOUT: Duration = Duration::from_secs(30);
/// Size limit for discarding unread input.
const LINGER_BYTES: usize = 64 << 20;

/// A connection whose client may disappear without closing it.
pub(crate) trait Socket {
    /// Ends the connection when sent bytes stay unacknowledged for this long.
    fn limit_unacknowledged(&self, limit: Duration) -> io::Result<()>;
}

impl Socket for TcpStream {
    fn limit_unacknowledged(&self, limit: Duration) -> io::Result<()> {
        conclave_base::platform::limit_unacknowledged(self, limit)
    }
}

/// Socket options that a request can set on its connection.
#[derive(Debug, Clone, Default)]
pub(crate) struct ConnectionFlags(Arc<FlagValues>);

#[derive(Debug, Default)]
struct FlagValues {
    /// The limit that the next write sets on the socket, or 0.
    dead_client_seconds: AtomicU64,
    has_unread_body: AtomicBool,
}

impl ConnectionFlags {
    /// Closes the connection when sent data stays unacknowledged for `limit` (`TCP_USER_TIMEOUT`,
    /// RFC 5482).
    pub(crate) fn detect_dead_client(&self, limit: Duration) {
        self.0
            .dead_client_seconds
            .store(limit.as_secs(), Ordering::Release);
    }

    /// Records whether the client may still be sending the latest request's body.
    pub(crate) fn set_unread_body(&self, is_unread: bool) {
        self.0.has_unread_body.store(is_unread, Ordering::Release);
    }
}

/// A stream whose writes fail when the client does not read.
#[derive(Debug)]
pub(crate) struct ClientStream<S> {
    stream: S,
    edge: Edge,
    address: Option<SocketAddr>,
    pace: TransferPace,
    /// Created when first needed, then reused.
    timer: Option<Pin<Box<Sleep>>>,
    /// Deadline of the pending write.
    waits_until: Option<Instant>,
    ending: CloseState,
    socket_options: ConnectionFlags,
}

#[derive(Debug, Clone, Copy)]
enum CloseState {
    NotYet,
    /// The write side is closed, and `thrown` bytes of input were discarded.
    Lingering {
        thrown: usize,
        last_input: Instant,
        until: Instant,
    },
    Done,
}

impl<S> ClientStream<S> {
    pub(crate) fn new(stream: S, edge: &Edge, address: Option<SocketAddr>) -> Self {
        Self {
            stream,
            edge: edge.clone(),
            address,
            pace: TransferPace::RESPONSE,
            timer: None,
            waits_until: None,
            ending: CloseState::NotYet,
            socket_options: ConnectionFlags::default(),
        }
    }

    /// Returns the handle through which requests set socket options.
    pub(crate) fn socket_options(&self) -> ConnectionFlags {
        self.socket_options.clone()
    }

    fn progressed<T>(
        &mut self,
        cx: &mut Context<'_>,
        done: Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if done.is_ready() {
            self.waits_until = None;
            return done;
        }
        let (now, timeout) = (
            || Instant::from_std(conclave_base::runtime::clock::now()),
            self.edge.options().write_idle_timeout,
        );
        let until = *self.waits_until.get_or_insert_with(|| now() + timeout);
        while now() < until
            && let Some(check) = self.pace.next_check(self.edge.budget())
        {
            ready!(self.poll_timer(cx, until.min(check.into())));
        }
        self.edge
            .report_slow_client(SlowClient::NotReading, self.address);
        Poll::Ready(Err(io::Error::new(
            io::ErrorKind::TimedOut,
            "the client stopped reading the response",
        )))
    }

    fn poll_timer(&mut self, cx: &mut Context<'_>, deadline: Instant) -> Poll<()> {
        let timer = self
            .timer
            .get_or_insert_with(|| Box::pin(tokio::time::sleep_until(deadline)));
        if timer.deadline() != deadline {
            timer.as_mut().reset(deadline);
        }
        timer.as_mut().poll(cx)
    }
}

impl<S: AsyncRead + Unpin> ClientStream<S> {
    fn poll_linger(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let mut space = [MaybeUninit::uninit(); 8 << 10];
        let expects_input = self
            .socket_options
            .0
            .has_unread_body
            .load(Ordering::Acquire);
        while let CloseState::Lingering {
            thrown,
            last_input,
            until,
        } = &mut self.ending
        {
            let mut buffer = ReadBuf::uninit(&mut space);
            match Pin::new(&mut self.stream).poll_read(cx, &mut buffer) {
                Poll::Ready(Ok(())) if !buffer.filled().is_empty() && *thrown < LINGER_BYTES => {
                    *thrown += buffer.filled().len();
                    *last_input = Instant::from_std(conclave_base::runtime::clock::now());
                }
                Poll::Ready(_) => break,
                // There is no unread input, so closing causes no reset.
                Poll::Pending if *thrown == 0 && !expects_input => break,
                Poll::Pending => {
                    let deadline = (*last_input + LINGER_IDLE_TIMEOUT).min(*until);
                    return self.poll_timer(cx, deadline);
                }
            }
        }
        Poll::Ready(())
    }
}

impl<S: Socket> ClientStream<S> {
    fn apply_socket_options(&self) {
        let wanted = &self.socket_options.0.dead_client_seconds;
        if wanted.load(Ordering::Acquire) > 0
            && let limit = Duration::from_secs(wanted.swap(0, Ordering::AcqRel))
            && let Err(error) = self.stream.limit_unacknowledged(limit)
        {
            tracing::warn!(%error, "cannot set TCP_USER_TIMEOUT: {error}");
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for ClientStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

impl<S: AsyncRead + AsyncWrite + Socket + Unpin> AsyncWrite for ClientStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.apply_socket_options();
        let done = Pin::new(&mut self.stream).poll_write(cx, bytes);
        self.progressed(cx, done).map_ok(|bytes| {
            self.pace.moved(bytes);
            bytes
        })
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.apply_socket_options();
        let done = Pin::new(&mut self.stream).poll_write_vectored(cx, slices);
        self.progressed(cx, done).map_ok(|bytes| {
            self.pace.moved(bytes);
            bytes
        })
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let done = Pin::new(&mut self.stream).poll_flush(cx);
        self.progressed(cx, done)
            .map_ok(|()| self.pace = TransferPace::RESPONSE)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if matches!(self.ending, CloseState::NotYet) {
            let done = Pin::new(&mut self.stream).poll_shutdown(cx);
            ready!(self.progressed(cx, done))?;
            let now = Instant::from_std(conclave_base::runtime::clock::now());
            self.ending = CloseState::Lingering {
                thrown: 0,
                last_input: now,
                until: now + LINGER_TIMEOUT,
            };
        }
        ready!(self.poll_linger(cx));
        self.ending = CloseState::Done;
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    fn with_timeout<S>(stream: S, write_idle_timeout: Duration) -> ClientStream<S> {
        let options = crate::serving::HttpOptions {
            write_idle_timeout,
            ..Default::default()
        };
        ClientStream::new(stream, &Edge::new(options, ""), None)
    }

    impl Socket for tokio::io::DuplexStream {
        fn limit_unacknowledged(&self, _: Duration) -> io::Result<()> {
            Ok(())
        }
    }

    #[tokio::test]
    async fn a_reader_that_stops_ends_the_connection() {
        let (near, far) = tokio::io::duplex(16);
        let mut near = with_timeout(near, Duration::from_millis(20));
        near.write_all(&[0; 16]).await.unwrap();
        let error = near.write_all(&[0; 16]).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
        drop(far);
    }

    #[tokio::test]
    async fn an_end_takes_what_is_unread_and_waits_for_nothing_else() {
        let (near, mut far) = tokio::io::duplex(1 << 20);
        let mut near = with_timeout(near, Duration::from_secs(60));
        near.shutdown().await.unwrap();
        let (near, mut busy) = tokio::io::duplex(1 << 20);
        let mut near = with_timeout(near, Duration::from_secs(60));
        busy.write_all(&[0; 100_000]).await.unwrap();
        let sender = tokio::spawn(async move {
            let mut rest = Vec::new();
            busy.read_to_end(&mut rest).await.unwrap();
            busy.write_all(&[0; 900_000]).await
        });
        near.write_all(b"why").await.unwrap();
        near.shutdown().await.unwrap();
        assert!(sender.await.unwrap().is_ok(), "nothing was cut off");
        assert_eq!(far.read(&mut [0; 4]).await.unwrap(), 0);
    }
}
