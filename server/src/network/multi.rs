//! Replication of multi-master keys. Each node dials every other member of its last membership and
//! sends the changes that the member lacks. The receiver reports which changes it has. A removed
//! node keeps sending, because it may hold the only copy of some changes.

use std::collections::BTreeMap;
use std::future::Future;
use std::io;
use std::time::Duration;

use conclave_api::multi::Multi;
use conclave_api::multi::exchange::{Frames, NextBatch, Outbox, PeerReport, SyncMessage};
use conclave_api::multi::state::{MultiState, StateCopy};
use conclave_base::runtime::{self, Task, clock, sleep_aligned};
use conclave_core::node::Consensus;
use conclave_core::raft::NodeId;
use futures::stream::{SplitSink, SplitStream};
use futures::{SinkExt, StreamExt};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::Addresses;
use super::dial::connect::Dialler;
use super::wire::{Connection, LocalNode, Purpose, decode, encode};

/// Intervals between the receiver's reports, with and without progress.
const REPORT_INTERVAL: Duration = Duration::from_millis(100);
const IDLE_REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// A connection without a report for this long is closed.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);
/// Idle timeout while receiving a full copy of a member's multi-master keys.
const COPY_IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// Interval between checks for membership changes and for other nodes' changes to relay.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// Dial timeout, and the minimum and maximum reconnect delay.
const DIAL_TIMEOUT: Duration = Duration::from_secs(5);
const RECONNECT_DELAYS: (Duration, Duration) = (Duration::from_millis(50), MAX_REDIAL_PAUSE);
/// Every member dials a missing member at least this often, with or without a leader.
pub(crate) const MAX_REDIAL_PAUSE: Duration = Duration::from_secs(1);

type Sink = SplitSink<Connection, bytes::Bytes>;

/// Replicates changes to all other members. Runs until dropped.
pub(crate) async fn share(
    multi: Multi,
    local: LocalNode,
    addresses: Addresses,
    consensus: Consensus,
) {
    let dialler = Dialler::new(local.clone(), addresses.clone());
    let mut senders: BTreeMap<NodeId, Task> = BTreeMap::new();
    let mut is_known = false;
    loop {
        let mut members = addresses.names();
        // A joining node first replays the memberships from before it was added. Their members may
        // be long gone.
        is_known |= members.remove(&local.id).is_some();
        members.retain(|_, _| is_known);
        senders.retain(|id, _| members.contains_key(id));
        for id in members.keys() {
            let sender = || runtime::spawn(keep_sending(multi.clone(), dialler.clone(), *id));
            senders.entry(*id).or_insert_with(sender);
        }
        if is_known {
            multi.set_members(members, |id| consensus.is_read_replica(id));
        }
        multi.look();
        sleep_aligned(CHECK_INTERVAL).await;
    }
}

async fn keep_sending(multi: Multi, dialler: Dialler, to: NodeId) {
    let mut pause = RECONNECT_DELAYS.0;
    loop {
        if let Ok(connection) = dialler
            .connect(to, None, Purpose::Multi, DIAL_TIMEOUT)
            .await
        {
            let began = clock::now();
            let ended = send_to(&multi, connection, to).await;
            tracing::debug!(to, ?ended, "a connection for multi-master keys has ended");
            multi.lost(to);
            if clock::since(began) > REPORT_TIMEOUT {
                pause = RECONNECT_DELAYS.0;
            }
        }
        sleep(pause).await;
        pause = (2 * pause).min(RECONNECT_DELAYS.1);
    }
}

/// Sends until the connection ends. Reports are read concurrently, so that slow sending does not
/// delay them.
async fn send_to(multi: &Multi, connection: Connection, to: NodeId) -> io::Result<()> {
    let (sink, reports) = connection.split();
    let outbox = Mutex::new(Outbox::default());
    let wants_copy = Notify::new();
    tokio::select! {
        ended = hear(multi, to, reports, (&outbox, &wants_copy)) => ended,
        ended = send(multi, sink, (&outbox, &wants_copy)) => ended,
    }
}

async fn hear(
    multi: &Multi,
    to: NodeId,
    mut reports: SplitStream<Connection>,
    (outbox, wants_copy): (&Mutex<Outbox>, &Notify),
) -> io::Result<()> {
    let mut is_first = true;
    loop {
        let frame = timeout(REPORT_TIMEOUT, reports.next()).await?;
        match decode(&frame.ok_or(io::ErrorKind::UnexpectedEof)??)? {
            PeerReport::Seen(seen) => {
                multi.record_report(to, &seen, is_first);
                outbox.lock().record_report(&seen);
                is_first = false;
            }
            PeerReport::Copy => wants_copy.notify_one(),
        }
    }
}

async fn send(
    multi: &Multi,
    mut sink: Sink,
    (outbox, wants_copy): (&Mutex<Outbox>, &Notify),
) -> io::Result<()> {
    let mut looked = None;
    loop {
        let changed = multi.changed();
        let view = multi.view().map_err(io::Error::other)?;
        let now = clock::now();
        let is_due = looked.is_none_or(|at| now.duration_since(at) >= CHECK_INTERVAL);
        let next = {
            let mut outbox = outbox.lock();
            match is_due {
                true => outbox.next(&view, now),
                false => outbox.next_own(&view, now),
            }
        };
        match next {
            NextBatch::Changes(changes) => {
                sink.send(encode(&SyncMessage::Changes(changes))?).await?
            }
            NextBatch::Behind(name) => {
                tracing::debug!(?name, "a member needs a copy of the multi-master keys");
                sink.send(encode(&SyncMessage::Behind(name))?).await?;
            }
            NextBatch::Nothing => {
                if is_due {
                    looked = Some(now);
                }
                tokio::select! {
                    () = changed => {}
                    () = sleep_aligned(CHECK_INTERVAL) => looked = None,
                    () = wants_copy.notified() => {
                        let known = outbox.lock().known().clone();
                        tracing::debug!("sending a copy of the multi-master keys");
                        for frame in Frames::new(view.state, known) {
                            sink.send(encode(&frame)?).await?;
                        }
                    }
                }
            }
        }
    }
}

/// Receives from a member until the connection ends.
pub(super) async fn receive(
    connection: Connection,
    multi: &Multi,
    is_read_replica: bool,
) -> io::Result<()> {
    let (sink, frames) = connection.split();
    let wants_copy = Notify::new();
    tokio::select! {
        ended = report(multi, sink, &wants_copy) => ended,
        ended = take(multi, frames, &wants_copy, is_read_replica) => ended,
    }
}

/// Reports this node's progress: in full first, then incrementally, at least once a second.
async fn report(multi: &Multi, mut sink: Sink, wants_copy: &Notify) -> io::Result<()> {
    let mut reported = MultiState::default();
    let mut is_first = true;
    let mut at = clock::now();
    loop {
        let state = multi.view().map_err(io::Error::other)?.state;
        let news = state.news_since(&reported);
        if is_first || !news.is_empty() || clock::since(at) >= IDLE_REPORT_INTERVAL {
            sink.send(encode(&PeerReport::Seen(news))?).await?;
            (reported, is_first, at) = (state, false, clock::now());
        }
        tokio::select! {
            () = sleep_aligned(REPORT_INTERVAL) => {}
            () = wants_copy.notified() => sink.send(encode(&PeerReport::Copy)?).await?,
        }
    }
}

async fn take(
    multi: &Multi,
    mut frames: SplitStream<Connection>,
    wants_copy: &Notify,
    is_read_replica: bool,
) -> io::Result<()> {
    let failed = CancellationToken::new();
    let mut copying = None;
    let mut copy = StateCopy::default();
    loop {
        let limit = copying.is_some().then_some(COPY_IDLE_TIMEOUT);
        let frame = tokio::select! {
            frame = bounded(limit, frames.next()) => frame?,
            () = failed.cancelled() => return Err(io::ErrorKind::InvalidData.into()),
        };
        match decode(&frame.ok_or(io::ErrorKind::UnexpectedEof)??)? {
            SyncMessage::Changes(changes) => multi.take(changes, &failed).await,
            // One copy runs at a time, and a start must not wait for a distant replica's. It offers again.
            SyncMessage::Behind(_) if is_read_replica && multi.state_now().is_err() => {}
            SyncMessage::Behind(name) => {
                let state = multi.view().map_err(io::Error::other)?.state;
                if copying.is_none() && state.last(name.run) < name.n {
                    copying = multi.begin_copy();
                    copying.iter().for_each(|_| wants_copy.notify_one());
                }
            }
            SyncMessage::Start { seen, early } => {
                copy = StateCopy {
                    seen,
                    early,
                    ..StateCopy::default()
                };
            }
            SyncMessage::Part { names, values } => copy.add(names, values),
            SyncMessage::End => {
                tracing::debug!(
                    values = copy.values.len(),
                    "received a copy of the multi-master keys"
                );
                multi.merge(std::mem::take(&mut copy)).await;
                copying = None;
            }
        }
    }
}

async fn bounded<T>(limit: Option<Duration>, future: impl Future<Output = T>) -> io::Result<T> {
    match limit {
        Some(limit) => Ok(timeout(limit, future).await?),
        None => Ok(future.await),
    }
}
