//! Append connections on the simulated network. As with TCP, many requests travel at once, they
//! arrive in order, and nothing arrives after a lost one.

use std::io;
use std::time::Duration;

use conclave_base::runtime::{self, clock};
use conclave_core::node::Consensus;
use conclave_core::node::links::{
    AppendReplies, AppendReply, AppendRequest, AppendSink, PendingAppends,
};
use conclave_core::raft::Payload;
use futures::channel::mpsc;
use futures::future::ready;
use futures::stream::{self, BoxStream};
use futures::{SinkExt, Stream, StreamExt};

use crate::network::{Endpoint, SimNode};
use crate::random;

/// Like a real append connection, a request outlasts the running sync and its own on a slow disk.
pub(crate) const APPEND_TIMEOUT: Duration = Duration::from_secs(5);
/// Time after which a real node gives up a connection whose packets are lost.
pub(crate) const STALL_TIMEOUT: Duration = Duration::from_secs(1);
/// Most messages that travel in one direction of a connection, and most that wait at its end.
const MAX_MESSAGES: usize = 64;

/// Opens a connection from the `leader` at `near` to a member's process.
pub(crate) fn open(
    near: Endpoint,
    leader: Consensus,
    member: &SimNode,
    pending: PendingAppends,
) -> (AppendSink, AppendReplies) {
    let far = Endpoint {
        id: member.consensus.id(),
        number: member.number,
        ..near.clone()
    };
    let (sink, requests) = mpsc::channel::<AppendRequest>(MAX_MESSAGES);
    let requests = carry(&near, &far, requests, size_in_entries);
    let replies = carry(&far, &near, answer(member, requests), |_| 0);
    let replies = fail_on_stall(replies, pending.clone());
    let mut last_sent = None;
    let sink = sink.sink_map_err(io::Error::other);
    let sink = sink.with_flat_map(move |request: AppendRequest| {
        if !near.can_send() {
            return stream::iter([Err(io::ErrorKind::BrokenPipe.into())]);
        }
        let mut checks = near.context.checks.lock();
        checks.sent(&leader, &request);
        let previous = last_sent.replace(clock::now());
        checks.counts.pipelined_appends += usize::from(pending.oldest() < previous);
        stream::iter([Ok(request)])
    });
    (Box::pin(sink), replies)
}

/// Every 10 kB of a large command count as a further entry.
fn size_in_entries(request: &AppendRequest) -> u64 {
    let sizes = request.entries.iter().map(|entry| match &entry.payload {
        Payload::Normal(command) => 1 + command.op.bytes() as u64 / 10_000,
        _ => 1,
    });
    sizes.sum()
}

/// Carries one direction of a connection. `entries` returns the size of a message.
fn carry<T: Send + 'static>(
    from: &Endpoint,
    to: &Endpoint,
    messages: impl Stream<Item = T> + Send + 'static,
    entries: fn(&T) -> u64,
) -> mpsc::Receiver<T> {
    let from = from.clone();
    let to = to.clone();
    let (mut arrived, receiver) = mpsc::channel(MAX_MESSAGES);
    runtime::detach(async move {
        let from = &from;
        let to = &to;
        let sent = messages.then(|message| async move {
            from.network.transmit(from.id, entries(&message)).await;
            message
        });
        let travelling = sent.map(|message| async move {
            let size = entries(&message);
            let arrives =
                from.is_alive() && from.network.travel(from.id, to.id, size).await.is_ok();
            arrives.then_some(message)
        });
        let mut in_order = travelling.buffered(MAX_MESSAGES).boxed();
        while let Some(message) = in_order.next().await {
            let Some(message) = message else {
                // A loss ends the connection: at once like a reset, or after a silence.
                if !from.context.delays.is_calm() && random::once_in(2) {
                    runtime::sleep(STALL_TIMEOUT).await;
                }
                break;
            };
            if !to.is_alive() || arrived.send(message).await.is_err() {
                break;
            }
        }
    });
    receiver
}

/// Passes requests to a member's Raft. The replies end when Raft stops.
fn answer(
    member: &SimNode,
    requests: mpsc::Receiver<AppendRequest>,
) -> BoxStream<'static, AppendReply> {
    let syncs = member.consensus.syncs().clone();
    let requests = requests.then(move |request| {
        let syncs = syncs.clone();
        async move {
            syncs.wait_for_room().await;
            request
        }
    });
    let replies = member.raft.stream_append(requests);
    replies.filter_map(|reply| ready(reply.ok())).boxed()
}

fn fail_on_stall(replies: mpsc::Receiver<AppendReply>, pending: PendingAppends) -> AppendReplies {
    let replies = stream::unfold((replies, pending), |(mut replies, pending)| async {
        let last_reply = clock::now();
        let reply = loop {
            let since = pending.oldest().map(|sent| sent.max(last_reply));
            let left = APPEND_TIMEOUT.saturating_sub(since.map_or(Duration::ZERO, clock::since));
            if left.is_zero() {
                break Err(io::ErrorKind::TimedOut.into());
            }
            if let Ok(reply) = runtime::timeout(left, replies.next()).await {
                break Ok(reply?);
            }
        };
        Some((reply, (replies, pending)))
    });
    replies.boxed()
}
