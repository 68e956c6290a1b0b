//! openraft's network: a transport, with Conclave's rules around each call.
//! `docs/internals/elections.md` has the reasons for the rules.

use std::io;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use conclave_base::runtime::{self, clock};
use futures::{Stream, StreamExt, stream};
use openraft::OptionalSend;
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2, stream_append_sequential};
use openraft::raft::{
    AppendError, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse, VoteRequest,
    VoteResponse,
};
use openraft::rt::WatchReceiver as _;
use parking_lot::Mutex;

use super::append_session::{AppendSession, PendingAppends};
use super::confirmed::ConfirmedEntries;
use super::ration::{Ration, command_bytes};
use super::{AppendReply, AppendRequest, MemberLink, RpcError, Transport, broken, unreachable};
use crate::node::Consensus;
use crate::raft::{LogId, Member, NodeId, TypeConfig, Vote};
use crate::storage::{Snapshot, SnapshotFile};

/// Longest wait for the reply to a heartbeat, in leases. openraft accepts a late reply, and sends no
/// further heartbeat meanwhile. If no reply comes, that gap lets the member start an election.
const HEARTBEAT_WAIT_LEASES: u32 = 3;

/// With this many unanswered requests to a read replica, the next waits for [`REPLICA_DELAY`].
const REPLICA_BURST_REQUESTS: usize = 16;
/// Spreads a connection's requests over a round trip of 500 ms. A distant replica would otherwise use
/// all of them at once, and get nothing for the rest of its round trip.
const REPLICA_DELAY: Duration = Duration::from_millis(10);
/// How often a held request checks whether heartbeats have resumed.
const PAUSE_CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// Least time between two requests for the end of a member's log. Each reply resets openraft's backoff,
/// so a member that takes only empty requests, as with a full disk, would get entries without a pause.
const LOG_END_INTERVAL: Duration = Duration::from_secs(1);

const NO_ROOM: &str = "the member has no disk space for entries";

type CheckedReply = Result<AppendReply, RpcError>;

/// Creates openraft's network clients.
pub(in crate::node::consensus) struct RaftNetwork<T> {
    transport: T,
    /// Set before Raft runs. Raft cannot be built without this factory.
    consensus: Arc<OnceLock<Consensus>>,
    confirmed: ConfirmedEntries,
}

impl<T> RaftNetwork<T> {
    pub(in crate::node::consensus) fn new(
        transport: T,
        consensus: Arc<OnceLock<Consensus>>,
    ) -> Self {
        Self {
            transport,
            consensus,
            confirmed: ConfirmedEntries::default(),
        }
    }
}

impl<T: Transport> RaftNetworkFactory<TypeConfig> for RaftNetwork<T> {
    type Network = RaftClient<T::Link>;

    async fn new_client(&mut self, to: NodeId, member: &Member) -> Self::Network {
        let consensus = self.consensus.get().expect("set before Raft runs");
        RaftClient {
            link: self.transport.link(to, member, consensus),
            to,
            consensus: consensus.clone(),
            confirmed: self.confirmed.clone(),
            is_for_heartbeats: false,
            is_probe_lost: false,
            log_end_answered: None,
            matching_log_end: None,
            ration: Arc::default(),
        }
    }

    async fn new_heartbeat_client(&mut self, to: NodeId, member: &Member) -> Self::Network {
        RaftClient {
            is_for_heartbeats: true,
            ..self.new_client(to, member).await
        }
    }
}

/// An openraft network client for one member.
pub(in crate::node::consensus) struct RaftClient<L> {
    link: L,
    to: NodeId,
    consensus: Consensus,
    confirmed: ConfirmedEntries,
    /// openraft sends both heartbeats and entries through `stream_append`, but with separate clients.
    is_for_heartbeats: bool,
    /// A probe for the end of the member's log has had no reply, and no conflict has brought a hint since.
    is_probe_lost: bool,
    /// When the member last answered [`Self::ask_for_log_end`].
    log_end_answered: Option<Instant>,
    /// The leader's last entry when the member last accepted that request.
    matching_log_end: Option<LogId>,
    /// Set while the member is short of disk space and has refused entries.
    ration: Arc<Mutex<Option<Ration>>>,
}

impl<L: MemberLink> RaftClient<L> {
    /// Sends log entries over a new connection, and returns the replies.
    async fn replicate(
        &mut self,
        mut input: impl Stream<Item = AppendRequest> + Send + Unpin + 'static,
    ) -> Result<BoxStream<'_, CheckedReply>, RpcError> {
        let Some(first) = input.next().await else {
            return Ok(stream::empty().boxed());
        };
        let (vote, start) = (first.vote, first.prev_log_id);

        // openraft tries the likely end of a member's log only once. After any error from here on, it
        // searches the whole log, with a connection and a full request for each step.
        let is_searching = start.is_some_and(|it| !self.confirmed.includes(self.to, vote, it));
        let needs_hint = is_searching && std::mem::replace(&mut self.is_probe_lost, true);

        if !self.consensus.may_replicate_to(self.to, vote).await {
            let reason = "learners wait for this term's first commit";
            return Err(unreachable(io::Error::other(reason)));
        }
        if needs_hint && let Some(refusal @ Err(_)) = self.ask_for_log_end(&first).await? {
            self.is_probe_lost = false;
            return Ok(stream::iter([self.check(vote, refusal)]).boxed());
        }

        let replies = self.send_entries(first, input).await?;
        let checked = replies.map(move |reply| {
            let reply = reply?;
            if is_searching {
                // An accepted step of the search brings no hint, so the search goes on.
                self.is_probe_lost = needs_hint && reply.is_ok();
            }
            self.check_progress(vote, start, reply)
        });
        Ok(checked.boxed())
    }

    /// Opens a connection for `first` and `rest`, or for as much of them as the member's [`Ration`] allows.
    async fn send_entries(
        &mut self,
        first: AppendRequest,
        rest: impl Stream<Item = AppendRequest> + Send + Unpin + 'static,
    ) -> Result<BoxStream<'static, CheckedReply>, RpcError> {
        if self.consensus.has_room(self.to) {
            *self.ration.lock() = None;
        }
        let ration = *self.ration.lock();
        let has_entries = !first.entries.is_empty();
        let (replies, bytes) = if let Some(ration) = ration {
            // Waiting here would keep openraft from purging the log and from sending a snapshot.
            let Some(request) = ration.cut(first, clock::now()) else {
                return Err(unreachable(io::Error::other(NO_ROOM)));
            };
            let bytes = command_bytes(&request);
            (self.open_session(stream::iter([request])).await?, bytes)
        } else {
            let requests = stream::iter([first]).chain(rest);
            (self.open_session(requests).await?, 0)
        };
        let (consensus, to, next) = (self.consensus.clone(), self.to, self.ration.clone());
        let noted = replies.map(move |reply| match (&reply, ration) {
            (Ok(Ok(_)), Some(ration)) if has_entries => {
                *next.lock() = ration.doubled();
                reply
            }
            // A member refuses entries by closing the connection, which can also look like a reset.
            (Err(_), _) if !consensus.has_room(to) => {
                *next.lock() = Some(Ration::after_refusal(ration, bytes, clock::now()));
                Err(unreachable(io::Error::other(NO_ROOM)))
            }
            _ => reply,
        });
        Ok(noted.boxed())
    }

    /// Sends an empty request that follows the leader's last entry. A member without that entry
    /// reports a conflict, whose hint tells openraft where to continue.
    async fn ask_for_log_end(
        &mut self,
        probe: &AppendRequest,
    ) -> Result<Option<AppendReply>, RpcError> {
        // The metrics may be older or newer than this leadership. An entry of its term is certainly in
        // this leader's log, so the member cannot discard a matching entry because of it.
        let last = self.consensus.raft.data_metrics().borrow_watched().last_log;
        if last.is_none_or(|entry| entry.leader_id.term != probe.vote.leader_id.term) {
            return Ok(None);
        }
        // A member that has the last entry would give no hint.
        if last == self.matching_log_end {
            return Ok(None);
        }
        if let Some(answered) = self.log_end_answered {
            runtime::sleep(LOG_END_INTERVAL.saturating_sub(clock::since(answered))).await;
        }
        let request = AppendRequest {
            vote: probe.vote,
            prev_log_id: last,
            entries: Vec::new(),
            leader_commit: probe.leader_commit,
        };
        let mut replies = self.open_session(stream::iter([request])).await?;
        let reply = replies.next().await.transpose()?;
        self.log_end_answered = Some(clock::now());
        if matches!(reply, Some(Ok(_))) {
            self.matching_log_end = last;
        }
        Ok(reply)
    }

    /// Opens a connection, which sends `input` while its replies are polled.
    async fn open_session(
        &mut self,
        input: impl Stream<Item = AppendRequest> + Send + Unpin + 'static,
    ) -> Result<BoxStream<'static, Result<AppendReply, RpcError>>, RpcError> {
        let consensus = self.consensus.clone();
        let pending = PendingAppends::default();
        let input = self.paced(input, pending.clone());
        let input = input.inspect(move |request| consensus.announce_commit(request.leader_commit));
        let connection = self.link.open_append_connection(pending.clone()).await;
        let (sink, replies) = connection.map_err(unreachable)?;
        let queued = self.consensus.queued_proposals();
        Ok(AppendSession::new(input, sink, replies, pending, queued)
            .into_replies()
            .boxed())
    }

    /// Makes the requests to a distant or slow read replica fewer and larger. Holds back all requests
    /// while heartbeats are paused: each would renew the member's lease, and so prevent the election.
    fn paced(
        &self,
        input: impl Stream<Item = AppendRequest> + Send + Unpin + 'static,
        pending: PendingAppends,
    ) -> BoxStream<'static, AppendRequest> {
        let (state, to) = ((input, pending, self.consensus.clone()), self.to);
        let next = stream::unfold(state, move |(mut input, pending, consensus)| async move {
            if pending.count() >= REPLICA_BURST_REQUESTS && consensus.is_read_replica(to) {
                runtime::sleep(REPLICA_DELAY).await;
            }
            let request = input.next().await?;
            while consensus.has_paused_heartbeats() {
                runtime::sleep(PAUSE_CHECK_INTERVAL).await;
            }
            Some((request, (input, pending, consensus)))
        });
        next.boxed()
    }

    /// As [`Self::check`], and ends the session of a member that has fallen too far behind. openraft
    /// purges nothing that a running session may need, so a slow member would make the log grow forever.
    /// A session that has sent no entry since `start` only reports the commit index, and needs no log.
    fn check_progress(&self, vote: Vote, start: Option<LogId>, reply: AppendReply) -> CheckedReply {
        let checked = self.check(vote, reply)?;
        match checked {
            Ok(Some(matched))
                if Some(matched) > start && self.consensus.is_beyond_retention(matched.index()) =>
            {
                let reason = "the member is too far behind for the log, and needs a snapshot";
                Err(unreachable(io::Error::other(reason)))
            }
            _ => Ok(checked),
        }
    }

    /// Turns the reply of a member that has lost acknowledged entries into an error.
    fn check(&self, vote: Vote, reply: AppendReply) -> CheckedReply {
        match &reply {
            Ok(matching) => self.confirmed.note(self.to, vote, *matching),
            Err(AppendError::Conflict { log_id, .. }) => {
                let checked = self.confirmed.check_missing(self.to, vote, *log_id);
                checked.map_err(unreachable)?;
            }
            Err(AppendError::HigherVote(_)) => {}
        }
        Ok(reply)
    }
}

impl<L: MemberLink> RaftNetworkV2<TypeConfig> for RaftClient<L> {
    type SnapshotData = SnapshotFile;

    /// Sends a heartbeat.
    async fn append_entries(&mut self, request: AppendRequest, _option: RPCOption) -> CheckedReply {
        if self.consensus.has_paused_heartbeats() {
            let reason = "heartbeats are paused so that the other voters can elect a leader";
            return Err(broken(io::Error::other(reason)));
        }
        self.consensus.announce_commit(request.leader_commit);
        let vote = request.vote;
        // `prev_log_id` is the newest entry that openraft has recorded as replicated to the member.
        self.confirmed.note(self.to, vote, request.prev_log_id);
        let limit = HEARTBEAT_WAIT_LEASES * self.consensus.longest_lease();
        let reply = self.link.heartbeat(request, limit).await?;
        self.check(vote, reply)
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, CheckedReply>, RpcError>>
    where
        S: Stream<Item = AppendRequest> + OptionalSend + Unpin + 'static,
    {
        if self.is_for_heartbeats {
            return stream_append_sequential(self, input, option);
        }
        Box::pin(self.replicate(input))
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        // Only a voter that completes the handshake in time is worth waiting for.
        self.link.connect_control(option.soft_ttl()).await?;
        let term = request.vote.leader_id.term;
        let _awaited = self.consensus.await_vote(self.to, term);
        self.link.vote(request, Consensus::VOTE_WAIT).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        if !self.consensus.may_ask_pre_vote(self.to, &request) {
            return Err(broken(io::Error::other("an election is in progress")));
        }
        self.link.pre_vote(request, option.soft_ttl()).await
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RpcError> {
        self.link.transfer_leader(request, option.soft_ttl()).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        // With the receiver, the wrong state could get a majority, and stop the healthy voter.
        if self.consensus.has_diverged() {
            let error = io::Error::other("this node's data has diverged");
            return Err(StreamingError::Unreachable(Unreachable::new(&error)));
        }
        tokio::select! {
            closed = cancel => Err(StreamingError::Closed(closed)),
            sent = self.link.send_snapshot(vote, snapshot, option.soft_ttl()) => {
                sent.map_err(|error| StreamingError::Unreachable(Unreachable::new(&error)))
            }
        }
    }
}
