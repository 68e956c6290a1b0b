//! Serves the requests that a peer sends over one multiplexed connection.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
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
use crate::node::{PeerHandler, PeerRequest, ServiceError};
use crate::raft::NodeId;
use crate::runtime;

/// Maximum requests handled concurrently per peer.
const CONCURRENT: usize = 4_096;
/// How long a stopped node keeps replying, while its peers discover the new leader.
const GOODBYE: Duration = Duration::from_millis(100);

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
        tokio::time::sleep(GOODBYE).await;
    };
    let mut frames = std::pin::pin!(frames.take_until(ended));
    let (replies, others) = mpsc::channel(CONCURRENT);
    let (renewal_replies, renewals) = mpsc::channel(CONCURRENT);
    let outgoing = OutgoingReplies { renewals, others };
    let writer = AbortOnDropHandle::new(tokio::spawn(write_replies(writer, outgoing)));
    let permits = Arc::new(Semaphore::new(CONCURRENT));
    while let Some(frame) = frames.next().await {
        let CallFrame { number, request } = decode(&frame?)?;
        let permit = permits
            .clone()
            .acquire_owned()
            .await
            .map_err(io::Error::other)?;
        let replies = match &request {
            PeerRequest::Write(proposal) if proposal.op.is_renewal() => renewal_replies.clone(),
            _ => replies.clone(),
        };
        let handler = handler.clone();
        // The task needs no timeout: every request has its own deadline.
        tokio::spawn(async move {
            let span = call_log::span(from, number, &request);
            let result = handler.handle(from, request).instrument(span.clone()).await;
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

async fn write_replies<W: AsyncWrite + Unpin>(mut writer: W, mut outgoing: OutgoingReplies) {
    let mut buffer = BytesMut::new();
    while let Some(reply) = outgoing.recv().await {
        put_reply(&mut buffer, &reply);
        // The other requests of the same batch are ready to reply. Let them share this write.
        runtime::yield_now().await;
        while buffer.len() < WRITE_BYTES {
            let Some(reply) = outgoing.try_recv() else {
                break;
            };
            put_reply(&mut buffer, &reply);
        }
        if write_and_flush(&mut writer, &buffer).await.is_err() {
            return; // the reading side ends with the connection
        }
        buffer.clear();
    }
}

fn put_reply(buffer: &mut BytesMut, reply: &ReplyFrame) {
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
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::PeerReply;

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
        write_replies(&mut written, OutgoingReplies { renewals, others }).await;
        let frames = FramedRead::new(&written[..], codec().new_codec());
        let numbers = frames.map(|frame| decode::<ReplyFrame>(&frame.unwrap()).unwrap().number);
        assert_eq!(numbers.collect::<Vec<_>>().await, [2, 3, 0, 1]);
    }
}
