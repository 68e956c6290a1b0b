//! Detects stalled connections. A slow transfer is healthy as long as the peer acknowledges bytes,
//! which Linux reports for each socket.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use conclave_base::platform::{SocketCounts, socket_counts};
use conclave_base::runtime::clock;
use tokio::net::TcpStream;

/// Timeout multiplier once the peer has received everything: it may still be working, for example
/// on a slow disk.
const WORK_TIMEOUT_FACTOR: u32 = 10;
/// Number of progress checks within one stall timeout.
pub(in crate::network) const CHECKS_PER_STALL: u32 = 4;
/// Fewest bytes between two checks that count as a transfer. Fewer may be a trickle of small requests.
const MIN_TRANSFER_BYTES: u64 = 16_000;

/// Returns whether two samples in a row show a long message on its way.
const fn shows_transfer(before: SocketCounts, now: SocketCounts) -> bool {
    // After an idle sample, the acknowledged bytes may belong to requests that were answered long ago.
    let was_busy = before.waiting > 0 && now.waiting > 0;
    was_busy && now.taken.saturating_sub(before.taken) >= MIN_TRANSFER_BYTES
}

/// Tracks the send progress of one connection.
#[derive(Debug)]
pub(in crate::network) struct Movement {
    ends: Option<(SocketAddr, SocketAddr)>,
    last: Option<SocketCounts>,
    moved: Instant,
    is_mid_transfer: bool,
}

impl Movement {
    pub(in crate::network) fn of(stream: &TcpStream) -> Self {
        Self {
            ends: stream.local_addr().ok().zip(stream.peer_addr().ok()),
            last: None,
            moved: clock::now(),
            is_mid_transfer: false,
        }
    }

    /// Records that data has arrived from the peer.
    pub(in crate::network) fn record_progress(&mut self) {
        self.moved = clock::now();
    }

    /// Returns whether to abandon a connection whose reply has been outstanding since `since`. True
    /// if sending has stalled for `limit`, or if the peer received everything but has been silent
    /// for `WORK_TIMEOUT_FACTOR` times `limit`. Call [`CHECKS_PER_STALL`] times per `limit`.
    pub(in crate::network) fn has_ended(&mut self, since: Instant, limit: Duration) -> bool {
        let is_sending = self.look();
        let still = clock::since(self.moved.max(since));
        // Without kernel counters, use the long timeout so that a slow link is not taken for a
        // broken one.
        still >= limit * if is_sending { 1 } else { WORK_TIMEOUT_FACTOR }
    }

    /// Returns whether pending data has made no progress for `limit`. Call [`CHECKS_PER_STALL`] times per
    /// `limit` while sending.
    pub(in crate::network) fn is_blocked(&mut self, limit: Duration) -> bool {
        let is_sending = self.look();
        if !is_sending {
            self.record_progress();
        }
        is_sending && clock::since(self.moved) >= limit
    }

    /// Samples the counters, and returns whether they show unacknowledged bytes.
    fn look(&mut self) -> bool {
        let sent = self
            .ends
            .and_then(|(local, remote)| socket_counts(local, remote));
        let before = std::mem::replace(&mut self.last, sent);
        let has_moved = before
            .zip(sent)
            .is_some_and(|(before, now)| now.taken > before.taken);
        if has_moved {
            self.moved = clock::now();
        }
        self.is_mid_transfer = before
            .zip(sent)
            .is_some_and(|(before, now)| shows_transfer(before, now));
        sent.is_some_and(|sent| sent.waiting > 0)
    }

    /// Returns whether the last two checks showed a long message on its way.
    pub(in crate::network) const fn is_mid_transfer(&self) -> bool {
        self.is_mid_transfer
    }

    /// Waits for a future as long as the connection makes progress.
    pub(in crate::network) async fn within<T>(
        &mut self,
        limit: Duration,
        future: impl Future<Output = std::io::Result<T>>,
    ) -> std::io::Result<T> {
        let mut future = std::pin::pin!(future);
        let began = clock::now();
        loop {
            match tokio::time::timeout(limit / CHECKS_PER_STALL, &mut future).await {
                Ok(result) => return result,
                Err(_elapsed) if self.has_ended(began, limit) => {
                    return Err(std::io::ErrorKind::TimedOut.into());
                }
                Err(_elapsed) => {}
            }
        }
    }
}

// Only Linux has the send counters.
#[cfg(test)]
#[cfg(target_os = "linux")]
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

    #[test]
    fn neither_small_requests_nor_earlier_traffic_count_as_a_transfer() {
        let sample = |taken, waiting| SocketCounts { taken, waiting };
        assert!(shows_transfer(sample(0, 90_000), sample(250_000, 90_000)));
        let trickle = shows_transfer(sample(0, 100), sample(500, 100));
        assert!(!trickle, "small requests to a member whose disk hangs");
        let lost = shows_transfer(sample(0, 0), sample(250_000, 90_000));
        assert!(!lost, "a lost message after answered ones");
    }

    #[tokio::test]
    async fn the_kernel_says_what_the_peer_has_taken() {
        let (mut one, mut other) = pair().await;
        one.write_all(&[7; 5_000]).await.unwrap();
        other.read_exact(&mut [0; 5_000]).await.unwrap();
        let ends = (one.local_addr().unwrap(), one.peer_addr().unwrap());
        let mut sent = socket_counts(ends.0, ends.1).unwrap();
        // The last ACK may still be in flight. The TCP handshake counts as one byte.
        while sent.waiting > 0 {
            tokio::time::sleep(Duration::from_millis(5)).await;
            sent = socket_counts(ends.0, ends.1).unwrap();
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
        // Filling the message can take longer than the limit on a busy machine, so it comes first.
        let message = vec![7; BYTES];
        let began = clock::now();
        let write = movement.within(LIMIT, one.write_all(&message));
        let error = write.await.unwrap_err();
        assert_eq!(error.kind(), std::io::ErrorKind::TimedOut);
        assert!(clock::since(began) > 3 * LIMIT, "{:?}", clock::since(began));
        assert!(reader.is_finished(), "timed out despite progress");
    }
}
