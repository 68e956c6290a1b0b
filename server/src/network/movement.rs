//! Detects stalled connections. A slow transfer is healthy as long as the peer acknowledges bytes,
//! which the kernel reports through `sock_diag`.

use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketType, netlink, recv, send, socket};
use tokio::net::TcpStream;

use crate::clock;

/// Timeout multiplier once the peer has received everything: it may still be working, for example
/// on a slow disk.
const WORK: u32 = 10;
/// Number of progress checks within one stall timeout.
pub(super) const LOOKS: u32 = 4;

/// The kernel's send counters for one connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct SocketCounts {
    /// Bytes acknowledged by the peer since the connection was opened.
    taken: u64,
    /// Bytes not yet acknowledged.
    waiting: u32,
}

/// Tracks the send progress of one connection.
#[derive(Debug)]
pub(super) struct Movement {
    ends: Option<(SocketAddr, SocketAddr)>,
    last: Option<SocketCounts>,
    moved: Instant,
}

impl Movement {
    pub(super) fn of(stream: &TcpStream) -> Self {
        Self {
            ends: stream.local_addr().ok().zip(stream.peer_addr().ok()),
            last: None,
            moved: clock::now(),
        }
    }

    /// Records that data has arrived from the peer.
    pub(super) fn record_progress(&mut self) {
        self.moved = clock::now();
    }

    /// Returns whether to abandon a connection whose reply has been outstanding since `since`. True
    /// if sending has stalled for `limit`, or if the peer received everything but has been silent
    /// for `WORK` times `limit`. Call [`LOOKS`] times per `limit`.
    pub(super) fn has_ended(&mut self, since: Instant, limit: Duration) -> bool {
        let is_sending = self.look();
        let still = clock::since(self.moved.max(since));
        // Without kernel counters, use the long timeout so that a slow link is not taken for a
        // broken one.
        still >= limit * if is_sending { 1 } else { WORK }
    }

    /// Returns whether pending data has made no progress for `limit`. Call [`LOOKS`] times per
    /// `limit` while sending.
    pub(super) fn is_blocked(&mut self, limit: Duration) -> bool {
        let is_sending = self.look();
        if !is_sending {
            self.record_progress();
        }
        is_sending && clock::since(self.moved) >= limit
    }

    /// Samples the counters, and returns whether they show unacknowledged bytes.
    fn look(&mut self) -> bool {
        let sent = self.ends.and_then(|(local, remote)| ask(local, remote));
        let before = std::mem::replace(&mut self.last, sent);
        if let (Some(before), Some(now)) = (before, sent)
            && now.taken > before.taken
        {
            self.moved = clock::now();
        }
        sent.is_some_and(|sent| sent.waiting > 0)
    }

    /// Waits for a future as long as the connection makes progress.
    pub(super) async fn within<T>(
        &mut self,
        limit: Duration,
        future: impl Future<Output = std::io::Result<T>>,
    ) -> std::io::Result<T> {
        let mut future = std::pin::pin!(future);
        let began = clock::now();
        loop {
            match tokio::time::timeout(limit / LOOKS, &mut future).await {
                Ok(result) => return result,
                Err(_elapsed) if self.has_ended(began, limit) => {
                    return Err(std::io::ErrorKind::TimedOut.into());
                }
                Err(_elapsed) => {}
            }
        }
    }
}

/// Reads a socket's counters from the kernel; `None` if they are unavailable.
fn ask(local: SocketAddr, remote: SocketAddr) -> Option<SocketCounts> {
    const SOCK_DIAG_BY_FAMILY: u16 = 20;
    const REQUEST: u16 = 1;
    const TCP: u8 = 6;
    /// `INET_DIAG_INFO`, as an attribute's type and as a bit of the request.
    const INFO: u16 = 2;
    const INFO_BIT: u8 = 1 << (INFO - 1);
    /// The sizes of `struct nlmsghdr` and `struct inet_diag_msg`, and the offset of `idiag_wqueue`
    /// in the reply.
    const HEADER: usize = 16;
    const MESSAGE: usize = 72;
    const WAITING: usize = HEADER + 60;
    /// Offset of `tcpi_bytes_acked` in `struct tcp_info`.
    const TAKEN: usize = 120;

    let family = match local.ip() {
        IpAddr::V4(_) => AddressFamily::INET,
        IpAddr::V6(_) => AddressFamily::INET6,
    };
    let mut body = vec![u8::try_from(family.as_raw()).ok()?, TCP, INFO_BIT, 0];
    body.extend(u32::MAX.to_ne_bytes()); // in any state
    body.extend(local.port().to_be_bytes());
    body.extend(remote.port().to_be_bytes());
    body.extend(address(local.ip()));
    body.extend(address(remote.ip()));
    body.extend([0; 4]); // on any interface
    body.extend([0xFF; 8]); // with any cookie
    let mut request = Vec::from(u32::try_from(HEADER + body.len()).ok()?.to_ne_bytes());
    request.extend(SOCK_DIAG_BY_FAMILY.to_ne_bytes());
    request.extend(REQUEST.to_ne_bytes());
    request.extend([0; 8]);
    request.extend(body);
    let diag = socket(
        AddressFamily::NETLINK,
        SocketType::RAW,
        Some(netlink::SOCK_DIAG),
    )
    .ok()?;
    send(&diag, &request, SendFlags::empty()).ok()?;
    let mut reply = [0; 1_024];
    // The kernel queues its reply or an error before `send` returns, so there is no need to block.
    let (_, length) = recv(&diag, &mut reply[..], RecvFlags::DONTWAIT).ok()?;
    let reply = reply.get(..length)?;
    if u16::from_ne_bytes(reply.get(4..6)?.try_into().ok()?) != SOCK_DIAG_BY_FAMILY {
        return None;
    }
    let waiting = u32::from_ne_bytes(reply.get(WAITING..WAITING + 4)?.try_into().ok()?);
    let mut attributes = reply.get(HEADER + MESSAGE..)?;
    loop {
        let (length, kind) = (attributes.get(..2)?, attributes.get(2..4)?);
        let length = usize::from(u16::from_ne_bytes(length.try_into().ok()?));
        if u16::from_ne_bytes(kind.try_into().ok()?) == INFO {
            let taken = attributes.get(4 + TAKEN..4 + TAKEN + 8)?;
            let taken = u64::from_ne_bytes(taken.try_into().ok()?);
            return Some(SocketCounts { taken, waiting });
        }
        // Attributes are 4-byte aligned. Always advance, or a zero length would loop forever.
        attributes = attributes.get(length.max(4).next_multiple_of(4)..)?;
    }
}

/// Encodes an IPv4 or IPv6 address as the 16-byte field that `sock_diag` expects.
fn address(ip: IpAddr) -> [u8; 16] {
    let mut bytes = [0; 16];
    match ip {
        IpAddr::V4(ip) => bytes[..4].copy_from_slice(&ip.octets()),
        IpAddr::V6(ip) => bytes = ip.octets(),
    }
    bytes
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    const LIMIT: Duration = Duration::from_millis(400);

    async fn pair() -> (TcpStream, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let connect = TcpStream::connect(listener.local_addr().unwrap());
        let (one, other) = tokio::join!(connect, listener.accept());
        (one.unwrap(), other.unwrap().0)
    }

    #[tokio::test]
    async fn the_kernel_says_what_the_peer_has_taken() {
        let (mut one, mut other) = pair().await;
        one.write_all(&[7; 5_000]).await.unwrap();
        other.read_exact(&mut [0; 5_000]).await.unwrap();
        let ends = (one.local_addr().unwrap(), one.peer_addr().unwrap());
        let mut sent = ask(ends.0, ends.1).unwrap();
        // The last ACK may still be in flight. The TCP handshake counts as one byte.
        while sent.waiting > 0 {
            tokio::time::sleep(Duration::from_millis(5)).await;
            sent = ask(ends.0, ends.1).unwrap();
        }
        assert!((5_000..=5_001).contains(&sent.taken), "{sent:?}");
    }

    /// The reader consumes less than a tenth of the message within the limit.
    #[tokio::test]
    async fn a_long_message_is_waited_for_and_one_that_stands_still_is_not() {
        const BYTES: usize = 64 << 20;
        let (mut one, mut other) = pair().await;
        let mut movement = Movement::of(&one);
        let reader = tokio::spawn(async move {
            let mut buffer = vec![0; 1 << 20];
            for _ in 0..16 {
                other.read_exact(&mut buffer).await.unwrap();
                tokio::time::sleep(LIMIT / 5).await;
            }
            other
        });
        let began = clock::now();
        let write = movement.within(LIMIT, async { one.write_all(&vec![7; BYTES]).await });
        let error = write.await.unwrap_err();
        assert_eq!(error.kind(), std::io::ErrorKind::TimedOut);
        assert!(clock::since(began) > 3 * LIMIT, "{:?}", clock::since(began));
        assert!(reader.is_finished(), "timed out despite progress");
    }
}
