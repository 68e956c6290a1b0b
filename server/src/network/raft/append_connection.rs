//! The sending end of an append connection: frames, and the detection of a stall.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use conclave_core::node::links::{AppendReplies, AppendSink, PendingAppends};
use conclave_core::raft::encoded::Encoded;
use conclave_security::security::socket_of;
use futures::stream::{self, SplitStream};
use futures::{SinkExt, StreamExt};

use super::messages::decode_append_reply;
use crate::network::dial::progress::{CHECKS_PER_STALL, Movement};
use crate::network::wire::{AppendReply, AppendRequest, Connection, encode};

/// Longest time between two checks of a connection, so that progress shows before commits count as stalled.
const MAX_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Returns both halves of a connection. `stall` is the longest time without progress while a request
/// is pending. `on_progress` is called repeatedly while the member is receiving a long request.
pub(super) fn split(
    connection: Connection,
    pending: PendingAppends,
    stall: Duration,
    on_progress: impl Fn() + Send + 'static,
) -> (AppendSink, AppendReplies) {
    let movement = Movement::of(socket_of(connection.get_ref()));
    let (sink, frames) = connection.split::<Bytes>();
    // The sink of `SinkExt::with` would panic when it is closed after an error.
    let sink =
        sink.with_flat_map(|request: AppendRequest| stream::iter([encode(&Encoded(request))]));
    let reader = ReplyReader {
        frames,
        pending,
        movement,
        stall,
        on_progress: Box::new(on_progress),
    };
    let replies = stream::unfold(reader, |mut reader| async move {
        Some((reader.next().await?, reader))
    });
    (Box::pin(sink), replies.boxed())
}

struct ReplyReader {
    frames: SplitStream<Connection>,
    pending: PendingAppends,
    movement: Movement,
    stall: Duration,
    on_progress: Box<dyn Fn() + Send>,
}

impl ReplyReader {
    /// Returns `None` when the connection closes.
    async fn next(&mut self) -> Option<io::Result<AppendReply>> {
        let interval = (self.stall / CHECKS_PER_STALL).min(MAX_CHECK_INTERVAL);
        loop {
            if let Ok(frame) = tokio::time::timeout(interval, self.frames.next()).await {
                self.movement.record_progress();
                return Some(frame?.and_then(|frame| decode_append_reply(&frame)));
            }
            // An idle connection is healthy, and so is one that is busy with a large request.
            let Some(since) = self.pending.oldest() else {
                continue;
            };
            if self.movement.has_ended(since, self.stall) {
                return Some(Err(io::ErrorKind::TimedOut.into()));
            }
            if self.movement.is_mid_transfer() {
                (self.on_progress)();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use conclave_base::runtime::clock;
    use conclave_core::node::links::{AppendSession, RpcError};
    use conclave_core::raft::{Entry, LogId, Payload, TypeConfig, Vote};
    use conclave_security::security::MaybeTls;
    use futures::channel::mpsc;
    use futures::stream::BoxStream;
    use openraft::raft::StreamAppendResult;
    use tokio::net::{TcpListener, TcpStream};

    use super::*;
    use crate::network::wire::{framed, receive, send};

    /// Returns the replies of a session, and the peer's end of its connection.
    async fn session(
        requests: mpsc::UnboundedReceiver<AppendRequest>,
        stall: Duration,
    ) -> (
        BoxStream<'static, Result<AppendReply, RpcError>>,
        Connection,
    ) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let own = TcpStream::connect(listener.local_addr().unwrap()).await;
        let peer = listener.accept().await.unwrap().0;
        let pending = PendingAppends::default();
        let (sink, replies) = split(
            framed(MaybeTls::Left(own.unwrap())),
            pending.clone(),
            stall,
            || {},
        );
        let session = AppendSession::new(requests, sink, replies, pending, Default::default());
        (session.into_replies().boxed(), framed(MaybeTls::Left(peer)))
    }

    fn log_id(index: u64) -> LogId {
        LogId::new_term_index(3, index)
    }

    /// Returns a request with the entries after index `prev`, up to and including `last`.
    fn request(prev: u64, last: u64) -> AppendRequest {
        let blank = |index| Entry {
            log_id: log_id(index),
            payload: Payload::Blank,
        };
        AppendRequest {
            vote: Vote::new_committed(3, 1),
            prev_log_id: Some(log_id(prev)),
            entries: (prev + 1..=last).map(blank).collect(),
            leader_commit: Some(log_id(prev)),
        }
    }

    async fn receive_append(peer: &mut Connection) -> io::Result<AppendRequest> {
        receive(peer).await.map(|Encoded(request)| request)
    }

    #[tokio::test]
    async fn a_peer_that_does_not_answer_is_given_up_once_it_was_asked() {
        let stall = Duration::from_millis(200);
        let (give, requests) = mpsc::unbounded();
        give.unbounded_send(request(4, 10)).unwrap();
        let (mut replies, mut peer) = session(requests, stall).await;
        let arrives = async {
            receive_append(&mut peer).await.unwrap();
            let answer = Encoded::<StreamAppendResult<TypeConfig>>(Ok(Some(log_id(10))));
            send(&mut peer, &answer).await.unwrap();
        };
        assert!(tokio::join!(replies.next(), arrives).0.unwrap().is_ok());
        // Idle for longer than the stall timeout.
        let idle = tokio::time::timeout(stall * 3, replies.next()).await;
        assert!(idle.is_err(), "an idle connection is healthy");
        let began = clock::now();
        give.unbounded_send(request(10, 20)).unwrap();
        assert!(replies.next().await.unwrap().is_err());
        assert!(clock::since(began) >= stall, "{:?}", clock::since(began));
        assert!(replies.next().await.is_none());
    }

    #[tokio::test]
    async fn a_peer_that_takes_no_more_is_no_end_of_the_work() {
        for answers in [false, true] {
            let stall = Duration::from_secs(30);
            let (give, requests) = mpsc::unbounded();
            give.unbounded_send(request(4, 10)).unwrap();
            drop(give);
            let (mut replies, mut peer) = session(requests, stall).await;
            let ends = async {
                receive_append(&mut peer).await.unwrap();
                if answers {
                    let answer = Encoded::<StreamAppendResult<TypeConfig>>(Ok(Some(log_id(10))));
                    send(&mut peer, &answer).await.unwrap();
                }
                drop(peer);
            };
            let first = tokio::join!(replies.next(), ends).0.unwrap();
            assert_eq!(first.is_ok(), answers);
            assert!(replies.next().await.is_none());
        }
    }
}
