//! The handles that the gateway gives out. Each has only the methods that its permission allows, so
//! that a write through a handle for the status does not compile.
//!
//! The methods are those of [`Node`] and [`Multi`] with the same names.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use conclave_core::events::{PastKeys, RingEntry};
use conclave_core::node::locks::{Hold, HoldError, KeyTurn, QueuedKey};
use conclave_core::node::read::differences::{ComparedPage, RevisionComparison};
use conclave_core::node::read::history::{
    ChangeQuery, HistoryPoint, ScanEnd, ShowChange, Versions,
};
use conclave_core::node::read::member_history::HistoryScope;
use conclave_core::node::watch::CallNeeds;
use conclave_core::node::watch::spans::SpanStream;
use conclave_core::node::{
    Answer, JoinOutcome, JoinRequest, Node, ReadOptions, ServiceError, WriteRequest,
};
use conclave_shared::api::cluster::MemberPlan;
use conclave_shared::api::multi::MultiSummary;
use conclave_shared::api::timeline::ClusterTimeline;
use conclave_shared::{ClusterStatus, MemberAddress, NodeStatus, ReadLevel};
use conclave_state::StateView;
use conclave_state::{
    Batch, BatchOutcome, Key, LockLimit, LockName, Op, Record, Rejection, Span, State,
};

use crate::multi::{self, Multi, PeerContact};

type ReadResult<T> = Result<Answer<T>, ServiceError>;

/// Takes the largest folder out of a status, unless the caller may list all folders.
#[derive(Debug, Clone, Copy)]
pub(crate) struct StatusFilter {
    pub(super) shows_folders: bool,
}

impl StatusFilter {
    pub(crate) fn node(self, mut status: NodeStatus) -> NodeStatus {
        if !self.shows_folders {
            status.memory.largest_folder = None;
        }
        status
    }

    pub(crate) fn cluster(self, mut cluster: ClusterStatus) -> ClusterStatus {
        for member in &mut cluster.members {
            member.status = member.status.take().map(|it| self.node(it));
        }
        cluster
    }
}

/// What every token may see: no key and no lock.
pub(crate) struct StatusView(pub(super) Arc<Node>, pub(super) StatusFilter);

impl StatusView {
    pub(crate) fn status(&self) -> NodeStatus {
        self.1.node(self.0.status())
    }

    pub(crate) fn working_leader_id(&self) -> Option<u64> {
        self.0.working_leader_id()
    }

    pub(crate) fn is_removed(&self) -> bool {
        self.0.is_removed()
    }

    pub(crate) async fn cluster(&self) -> ClusterStatus {
        self.1.cluster(self.0.cluster().await)
    }

    pub(crate) fn timeline(&self) -> ClusterTimeline {
        self.0.timeline()
    }

    pub(crate) async fn etcd_members(&self) -> Vec<(MemberAddress, Option<String>)> {
        self.0.etcd_members().await
    }
}

/// What every token may see of the multi-master keys.
pub(crate) struct MultiStatusView<'a>(pub(super) &'a Multi);

impl MultiStatusView<'_> {
    pub(crate) fn summary(&self) -> MultiSummary {
        self.0.summary()
    }

    pub(crate) fn contacts(&self) -> Vec<PeerContact> {
        self.0.contacts()
    }

    /// Returns the size of the keys, or why they cannot be read now.
    pub(crate) fn bytes(&self) -> Result<u64, multi::Error> {
        Ok(self.0.state_now()?.bytes())
    }
}

/// Reads keys, locks and leases. The handler keeps to the names in its [`ReadNeed`](super::ReadNeed).
pub struct DataReader(pub(super) Arc<Node>, pub(super) HistoryScope);

impl DataReader {
    /// Sets whose history is read. A later page needs no leader, but the history of the first page.
    pub(crate) fn with_history(self, scope: HistoryScope) -> Self {
        Self(self.0, scope)
    }

    pub(crate) fn oldest_revision(&self) -> u64 {
        self.0.oldest_revision(self.1)
    }

    pub(crate) fn erased_revision(&self) -> u64 {
        self.0.erased_revision()
    }

    pub async fn get(&self, options: &ReadOptions, key: &Key) -> ReadResult<Option<Arc<Record>>> {
        self.0.get(options, key).await
    }

    pub async fn view(&self, options: &ReadOptions) -> ReadResult<Arc<StateView>> {
        self.0.view(options).await
    }

    pub(crate) async fn get_historical(
        &self,
        options: &ReadOptions,
        key: &Key,
        point: HistoryPoint,
    ) -> ReadResult<Option<Arc<Record>>> {
        self.0.get_historical(self.1, options, key, point).await
    }

    pub(crate) async fn view_after(
        &self,
        options: &ReadOptions,
        point: HistoryPoint,
    ) -> Result<(Answer<Arc<StateView>>, u64), ServiceError> {
        self.0.view_after(self.1, options, point).await
    }

    pub(crate) async fn read_past<T: Send + 'static>(
        &self,
        view: Arc<StateView>,
        at: (Span, u64),
        read: impl Fn(&PastKeys<'_>) -> T + Send + 'static,
    ) -> Result<T, ServiceError> {
        self.0.read_past(self.1, view, at, read).await
    }

    pub(crate) async fn compare(
        &self,
        view: Arc<StateView>,
        query: RevisionComparison,
    ) -> Result<ComparedPage, ServiceError> {
        self.0.compare(self.1, view, query).await
    }

    pub(crate) async fn changes_at(
        &self,
        revision: u64,
    ) -> Result<Option<Arc<RingEntry>>, ServiceError> {
        self.0.changes_at(self.1, revision).await
    }

    pub(crate) async fn first_changes(
        &self,
        after: u64,
        upto: u64,
    ) -> Result<Option<Arc<RingEntry>>, ServiceError> {
        self.0.first_changes(self.1, after, upto).await
    }

    pub(crate) async fn not_deleted_between(
        &self,
        keys: BTreeSet<Key>,
        revisions: (u64, u64),
    ) -> Result<BTreeSet<Key>, ServiceError> {
        self.0.not_deleted_between(self.1, keys, revisions).await
    }

    pub(crate) async fn versions(
        &self,
        options: &ReadOptions,
        key: &Key,
        before: Option<u64>,
        limit: usize,
    ) -> ReadResult<(Versions, bool)> {
        self.0.versions(self.1, options, key, before, limit).await
    }

    pub(crate) async fn changes<T: Send + 'static>(
        &self,
        options: &ReadOptions,
        query: ChangeQuery,
        show: ShowChange<T>,
    ) -> ReadResult<(Vec<T>, ScanEnd)> {
        self.0.changes(self.1, options, query, show).await
    }

    pub(crate) fn read_batch(
        &self,
        level: ReadLevel,
        batch: Batch,
        max_bytes: usize,
        turn: impl Future<Output = Result<(), ServiceError>> + Send,
    ) -> impl Future<Output = ReadResult<Result<BatchOutcome, Rejection>>> {
        self.0.read_batch(level, batch, max_bytes, turn)
    }

    pub(crate) fn is_state_current(&self) -> bool {
        self.0.is_state_current()
    }

    pub(crate) async fn polled_turn(&self, waiter: QueuedKey) -> KeyTurn {
        self.0.polled_turn(waiter).await
    }

    pub(crate) async fn until_state_is_old(&self) {
        self.0.until_state_is_old().await;
    }

    pub(crate) async fn read_at_leader(&self, batch: Batch) -> Result<BatchOutcome, ServiceError> {
        self.0.read_at_leader(batch).await
    }

    pub(crate) fn span_stream(&self) -> Result<SpanStream, ServiceError> {
        self.0.span_stream()
    }

    pub(crate) async fn cut_off(&self, needs: CallNeeds) -> ServiceError {
        self.0.cut_off(needs).await
    }

    pub(crate) async fn stays_blocked_by_disk(&self) -> bool {
        self.0.stays_blocked_by_disk().await
    }

    pub(crate) fn check_revocations_kept(
        &self,
        op: &Op,
        state: &State,
    ) -> Result<(), ServiceError> {
        self.0.check_revocations_kept(op, state)
    }
}

/// One write that was permitted earlier. It takes back another write, so it stays permitted when the
/// token has ended or the node is stopping.
pub(crate) struct CleanupWrite {
    pub(super) node: Arc<Node>,
    pub(super) request: WriteRequest,
}

impl CleanupWrite {
    pub(crate) async fn run(&self) -> Result<(), ServiceError> {
        self.node.write(self.request.clone()).await.map(drop)
    }
}

/// Takes one lock for a connection.
pub struct LockAccess {
    pub(super) node: Arc<Node>,
    pub(super) lock: LockName,
}

impl LockAccess {
    pub(crate) async fn hold(self, owner: Arc<str>, limit: LockLimit) -> Result<Hold, HoldError> {
        self.node.hold(self.lock, owner, limit).await
    }

    pub(crate) async fn hold_once_led(
        self,
        owner: Arc<str>,
        limit: LockLimit,
    ) -> Result<Hold, HoldError> {
        self.node.hold_once_led(self.lock, owner, limit).await
    }
}

/// Changes the members and the leader.
pub(crate) struct Admin(pub(super) Arc<Node>);

impl Admin {
    pub(crate) async fn add_member_from(
        &self,
        request: JoinRequest,
        source: Option<IpAddr>,
    ) -> Result<JoinOutcome, ServiceError> {
        self.0.add_member_from(request, source).await
    }

    pub(crate) async fn leave(&self) -> Result<MemberPlan, ServiceError> {
        self.0.leave().await
    }

    pub(crate) async fn transfer_leader(&self, to: Option<String>) -> Result<String, ServiceError> {
        self.0.transfer_leader(to).await
    }
}
