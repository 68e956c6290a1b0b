//! Serves the requests that a peer sends over one multiplexed connection.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::BytesMut;
use conclave_base::runtime;
use conclave_core::node::{PeerHandler, PeerReply, PeerRequest, ServiceError};
use conclave_core::raft::NodeId;
use conclave_shared::api::access::TOKEN_KEYS;
use futures::StreamExt;
use tokio::io::AsyncWrite;
use tokio::sync::{Semaphore, mpsc};
use tokio_util::codec::FramedRead;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use tracing::Instrument as _;

use super::call_log;
use super::calls::{WRITE_BYTES, put_frame, split, write_and_flush};
use crate::network::wire::{CallFrame, Connection, ReplyFrame, codec, decode};

/// Maximum requests handled concurrently per peer.
const MAX_OPEN_REQUESTS: usize = 4_096;
/// While values of this size wait for the connection, a read gets an index instead of its value.
const QUEUED_VALUE_BYTES: usize = 256 << 10;
/// A value of up to this size is always sent: it takes no more room than the rest of its reply.
const SMALL_VALUE_BYTES: usize = 64;
/// How long a stopped node keeps replying, while its peers discover the new leader.
const STOP_GRACE_TIME: Duration = Duration::from_millis(100);

/// Serves requests concurrently and replies in any order. Shortly after `over` is cancelled, stops
/// reading and returns once the last reply is written.
pub(in crate::network) async fn serve_calls(
    connection: Connection,
    from: NodeId,
    handler: Arc<dyn PeerHandler>,
    over: &CancellationToken,
) -> io::Result<()> {
    let (reader, writer) = split(connection);
    let frames = FramedRead::new(reader, codec().new_codec());
    let ended = async {
        over.cancelled().await;
        tokio::time::sleep(STOP_GRACE_TIME).await;
    };
    let mut frames = std::pin::pin!(frames.take_until(ended));
    let (replies, others) = mpsc::channel(MAX_OPEN_REQUESTS);
    let (renewal_replies, renewals) = mpsc::channel(MAX_OPEN_REQUESTS);
    let outgoing = OutgoingReplies { renewals, others };
    let queued = Arc::new(QueuedValues::default());
    let writer = write_replies(writer, outgoing, queued.clone());
    let writer = AbortOnDropHandle::new(tokio::spawn(writer));
    let permits = Arc::new(Semaphore::new(MAX_OPEN_REQUESTS));
    while let Some(frame) = frames.next().await {
        let CallFrame { number, request } = decode(&frame?)?;
        let takes_index = !reads_token_key(&request);
        let permit = permits
            .clone()
            .acquire_owned()
            .await
            .map_err(io::Error::other)?;
        let replies = match &request {
            PeerRequest::Write(proposal) | PeerRequest::WriteAs(_, proposal)
                if proposal.op.is_renewal() =>
            {
                renewal_replies.clone()
            }
            _ => replies.clone(),
        };
        let (handler, queued) = (handler.clone(), queued.clone());
        // The task needs no timeout: every request has its own deadline.
        tokio::spawn(async move {
            let span = call_log::span(from, number, &request);
            let result = handler.handle(from, request).instrument(span.clone()).await;
            let result = result.map(|reply| {
                if queued.admit(reply.value_bytes(), takes_index) {
                    reply
                } else {
                    reply.without_value()
                }
            });
            call_log::log_answer(&span, &result);
            // If the peer has disconnected, it must look up the outcome separately.
            drop(replies.send(ReplyFrame { number, result }).await);
            drop(permit);
        });
    }
    if over.is_cancelled() {
        drop((replies, renewal_replies));
        writer.await.map_err(io::Error::other)?;
    }
    Ok(())
}

/// A revocation or a token's record is always sent, because only a node that lags asks for one. With
/// an index instead, that node could fall back to its old state, and admit the token.
fn reads_token_key(request: &PeerRequest) -> bool {
    matches!(request, PeerRequest::Get { key, .. } if TOKEN_KEYS.iter().any(|it| key.starts_with(it)))
}

/// The bytes of values that are not written yet. A caller cannot take a read back, and the
/// replies to its writes wait behind these values.
#[derive(Debug, Default)]
struct QueuedValues(AtomicUsize);

impl QueuedValues {
    const fn counted(value_bytes: usize) -> usize {
        if value_bytes > SMALL_VALUE_BYTES {
            value_bytes
        } else {
            0
        }
    }

    /// Counts a value. Returns false instead if the link is full, and the caller can use an index.
    fn admit(&self, value_bytes: usize, takes_index: bool) -> bool {
        let bytes = Self::counted(value_bytes);
        let add = |queued| (queued < QUEUED_VALUE_BYTES || !takes_index).then_some(queued + bytes);
        bytes == 0
            || self
                .0
                .fetch_update(Ordering::Relaxed, Ordering::Relaxed, add)
                .is_ok()
    }
}

/// The replies that wait for the connection. Those to renewals go first, because the others may
/// carry large values.
struct OutgoingReplies {
    renewals: mpsc::Receiver<ReplyFrame>,
    others: mpsc::Receiver<ReplyFrame>,
}

impl OutgoingReplies {
    async fn recv(&mut self) -> Option<ReplyFrame> {
        tokio::select! {
            biased;
            Some(reply) = self.renewals.recv() => Some(reply),
            Some(reply) = self.others.recv() => Some(reply),
            else => None,
        }
    }

    fn try_recv(&mut self) -> Option<ReplyFrame> {
        self.renewals
            .try_recv()
            .or_else(|_empty| self.others.try_recv())
            .ok()
    }
}

async fn write_replies<W: AsyncWrite + Unpin>(
    mut writer: W,
    mut outgoing: OutgoingReplies,
    queued: Arc<QueuedValues>,
) {
    let mut buffer = BytesMut::new();
    while let Some(reply) = outgoing.recv().await {
        let mut value_bytes = put_reply(&mut buffer, &reply);
        // The other requests of the same batch are ready to reply. Let them share this write.
        runtime::yield_now().await;
        while buffer.len() < WRITE_BYTES {
            let Some(reply) = outgoing.try_recv() else {
                break;
            };
            value_bytes += put_reply(&mut buffer, &reply);
        }
        if write_and_flush(&mut writer, &buffer).await.is_err() {
            return; // the reading side ends with the connection
        }
        queued.0.fetch_sub(value_bytes, Ordering::Relaxed);
        buffer.clear();
    }
}

/// Appends a reply, and returns what [`QueuedValues`] has counted for it.
fn put_reply(buffer: &mut BytesMut, reply: &ReplyFrame) -> usize {
    if let Err(error) = put_frame(buffer, reply) {
        let result = Err(ServiceError::Internal(error.to_string()));
        let short = ReplyFrame {
            number: reply.number,
            result,
        };
        if let Err(error) = put_frame(buffer, &short) {
            tracing::error!(%error, "cannot encode a reply");
        }
    }
    QueuedValues::counted(reply.result.as_ref().map_or(0, PeerReply::value_bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_reply_to_a_renewal_passes_the_waiting_replies() {
        let (replies, others) = mpsc::channel(8);
        let (renewal_replies, renewals) = mpsc::channel(8);
        for number in 0..4 {
            let queue = if number < 2 {
                &replies
            } else {
                &renewal_replies
            };
            let result = Ok(PeerReply::Updated);
            queue.try_send(ReplyFrame { number, result }).unwrap();
        }
        drop((replies, renewal_replies));
        let mut written = Vec::new();
        write_replies(
            &mut written,
            OutgoingReplies { renewals, others },
            Arc::default(),
        )
        .await;
        let frames = FramedRead::new(&written[..], codec().new_codec());
        let numbers = frames.map(|frame| decode::<ReplyFrame>(&frame.unwrap()).unwrap().number);
        assert_eq!(numbers.collect::<Vec<_>>().await, [2, 3, 0, 1]);
    }

    #[test]
    fn many_short_values_fill_a_link_as_a_few_large_ones_do() {
        for (bytes, expected) in [(500_000, 1), (1_024, 256), (128, 2_048)] {
            let queued = QueuedValues::default();
            let sent = (0..MAX_OPEN_REQUESTS).filter(|_| queued.admit(bytes, true));
            assert_eq!(sent.count(), expected);
            assert!(queued.admit(SMALL_VALUE_BYTES, true));
            assert!(queued.admit(bytes, false), "a revocation is always sent");
        }
    }

    #[test]
    fn the_read_of_a_revocation_is_recognised() {
        let get = |key: &str| PeerRequest::Get {
            key: key.try_into().unwrap(),
            min_revision: None,
            wait: Duration::ZERO,
        };
        assert!(reads_token_key(&get("conclave/revoked/jobs")));
        assert!(reads_token_key(&get("conclave/tokens/jobs")));
        assert!(!reads_token_key(&get("jobs")));
    }
}
