//! The only methods through which an API reaches the node and the multi-master store. Each chooses
//! the permission to check, and then runs one operation or returns a narrow handle.

use std::sync::Arc;
use std::time::Duration;

use conclave_core::node::locks::ClaimRequest;
use conclave_core::node::read::backup::Backup;
use conclave_core::node::read::member_history::HistoryScope;
use conclave_core::node::watch::{Watch, WatchRequest};
use conclave_core::node::{
    Answer, ChangeRequest, JoinOutcome, ReadOptions, RevisionList, Routing, ServiceError,
    WriteRequest,
};
use conclave_shared::ReadLevel;
use conclave_shared::api::cluster::MemberPlan;
use conclave_state::{LeaseAccess, LeaseId, LockName, Op, Outcome, RequestId, SettledRequest};

use super::handles::{
    Admin, CleanupWrite, DataReader, LockAccess, MultiStatusView, StatusFilter, StatusView,
};
use super::{Gateway, GatewayError, Need, ReadNeed, suspension, wide_deletes};
use crate::multi::{MultiOutcome, MultiState, MultiWrite};

/// Pause between attempts to reach a leader.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

impl Gateway {
    pub(crate) fn status_view(&self) -> Result<StatusView, GatewayError> {
        Ok(StatusView(self.node(Need::Status)?, self.status_filter()))
    }

    pub(crate) fn status_filter(&self) -> StatusFilter {
        StatusFilter {
            shows_folders: self.may_see_names(""),
        }
    }

    /// Returns the handle for a read with these options.
    pub async fn reader(
        &self,
        need: ReadNeed<'_>,
        options: &ReadOptions,
    ) -> Result<DataReader, GatewayError> {
        let node = self.node_for_read(need.into(), options).await?;
        Ok(DataReader(node, HistoryScope::of(options.level)))
    }

    /// Succeeds if a `consistent` read would. Any valid token may ask.
    pub(crate) async fn confirm_quorum(&self) -> Result<(), GatewayError> {
        let node = self.node(Need::Status)?;
        node.view(&ReadOptions::level(ReadLevel::Consistent))
            .await?;
        Ok(())
    }

    /// Returns the handle for a read that works without a leader.
    pub(crate) fn local_reader(&self, need: ReadNeed<'_>) -> Result<DataReader, GatewayError> {
        Ok(DataReader(self.node(need.into())?, HistoryScope::Node))
    }

    /// Opens a stream of changes. Waits at most `limit` for a node that is starting, unless the stream
    /// requires a leader.
    pub(crate) async fn watch(
        &self,
        request: WatchRequest,
        limit: Option<Duration>,
    ) -> Result<Watch, GatewayError> {
        let limit = request.requires_leader.then_some(Duration::ZERO).or(limit);
        let node = self
            .node_for_stream(Need::Watch(&request.filter), limit)
            .await?;
        Ok(node.watch(request).await?)
    }

    pub async fn backup(&self, level: ReadLevel) -> Result<Answer<Backup>, GatewayError> {
        let node = self
            .node_for_read(Need::Backup, &ReadOptions::level(level))
            .await?;
        Ok(node.backup(level).await?)
    }

    /// Evaluates a write as a dry run. It needs the same permissions as the write.
    pub(crate) async fn try_out(
        &self,
        request: WriteRequest,
    ) -> Result<Answer<Outcome>, GatewayError> {
        let node = self.node_with_leader(Need::Request(&request)).await?;
        self.check_token_keys_kept(&request.op)?;
        Ok(node.try_out(request).await?)
    }

    /// Checks a write's permissions, adds the token name to its request id, its client label and its
    /// lease, and applies it.
    #[warn(clippy::wildcard_enum_match_arm)]
    pub async fn write(
        &self,
        mut request: WriteRequest,
        revisions: Option<RevisionList>,
    ) -> Result<Answer<Outcome>, GatewayError> {
        let node = self.node_for_write(Need::Request(&request)).await?;
        self.check_token_keys_kept(&request.op)?;
        request.caller = self.token_name().map(Arc::from);
        request.client = self.client_label(request.client);
        let mut splits = 0;
        match &mut request.op {
            Op::GrantLease { owner, .. } => owner.clone_from(&request.caller),
            &mut Op::RevokeLease(LeaseAccess { id, .. }) => {
                request.op = Box::pin(self.lease_revocation(&node, id, &request)).await?;
            }
            Op::Batch(batch) if self.shared.is_secured => splits = wide_deletes::split(batch),
            Op::Batch(_)
            | Op::Put { .. }
            | Op::PutMany { .. }
            | Op::Delete { .. }
            | Op::DeletePrefix { .. }
            | Op::AllocateNode { .. }
            | Op::SettleRequest { .. }
            | Op::Transaction(_)
            | Op::AcquireLock { .. }
            | Op::RenewLock { .. }
            | Op::KeepClaims { .. }
            | Op::ReleaseLock { .. }
            | Op::Tick
            | Op::RaiseFormat { .. }
            | Op::RenewLeases { .. }
            | Op::Compact { .. }
            | Op::AcquireShared { .. }
            | Op::AsOwner(_)
            | Op::Increment { .. }
            | Op::SetQuota { .. }
            | Op::EraseHistory => {}
        }
        let mut answer = node.write_if(request, revisions).await?;
        for _ in 0..splits {
            wide_deletes::join(&mut answer.value);
        }
        Ok(answer)
    }

    pub(crate) fn cleanup(&self, op: Op) -> Result<CleanupWrite, GatewayError> {
        let request = WriteRequest {
            client: self.client_label(None),
            ..WriteRequest::own(op)
        };
        self.check_changes()?;
        self.check_token_keys_kept(&request.op)?;
        Ok(CleanupWrite {
            node: self.node(Need::Request(&request))?,
            request,
        })
    }

    /// Renews a lease of the caller, and returns its TTL in milliseconds.
    pub(crate) async fn renew_lease(&self, id: LeaseId) -> Result<Answer<u64>, GatewayError> {
        let node = self.node_for_write(Need::AnyWrite).await?;
        Ok(self.renew_for_caller(&node, id).await?)
    }

    /// Returns the outcome of a request of the caller, or of `owner`.
    pub(crate) async fn request_outcome(
        &self,
        id: &RequestId,
        owner: Option<&str>,
    ) -> Result<Answer<Option<SettledRequest>>, GatewayError> {
        let node = self.node(Need::Status)?;
        Ok(node
            .request_outcome(&self.owned_id(id.clone(), owner)?)
            .await?)
    }

    /// As [`Self::request_outcome`], but withdraws a request that has no outcome.
    pub(crate) async fn settle(
        &self,
        id: RequestId,
        owner: Option<&str>,
        routing: Routing,
    ) -> Result<Answer<SettledRequest>, GatewayError> {
        let node = self.node_for_write(Need::AnyWrite).await?;
        Ok(node.settle(self.owned_id(id, owner)?, routing).await?)
    }

    /// Requests a lock. `frame` has the request's id, client label and guard.
    pub async fn acquire(
        &self,
        claim: ClaimRequest,
        mut frame: WriteRequest,
    ) -> Result<Answer<Outcome>, GatewayError> {
        if let Some(guard) = &frame.guard {
            self.authorize(Need::Lock(&guard.lock))?;
        }
        let node = self.node_for_write(Need::Lock(&claim.lock)).await?;
        frame.caller = self.token_name().map(Arc::from);
        let answer = node.acquire(claim, frame).await?;
        // The node may have been suspended during the wait. The claim then ends with its TTL.
        suspension::check(&node, Need::AnyData)?;
        Ok(answer)
    }

    /// Returns the handle of a lock. Waits at most `limit` for a node that is starting.
    pub async fn lock(
        &self,
        lock: &LockName,
        limit: Option<Duration>,
    ) -> Result<LockAccess, GatewayError> {
        self.node_for_stream(Need::Lock(lock), limit).await?;
        Ok(LockAccess {
            node: self.node_for_write(Need::Lock(lock)).await?,
            lock: lock.clone(),
        })
    }

    /// As [`Self::lock`], but also waits for the leader that the token's revocation check needs. The
    /// caller limits the wait.
    pub(crate) async fn lock_once_led(&self, lock: &LockName) -> Result<LockAccess, GatewayError> {
        loop {
            match self.lock(lock, None).await {
                Err(GatewayError::Service(ServiceError::NoLeader { .. })) => {
                    tokio::time::sleep(RETRY_INTERVAL).await
                }
                result => return result,
            }
        }
    }

    pub(crate) async fn admin(&self) -> Result<Admin, GatewayError> {
        self.node_for_write(Need::Admin).await.map(Admin)
    }

    /// Removes or promotes a member. A dry run also works on a read-only node.
    pub(crate) async fn change_member(
        &self,
        request: ChangeRequest,
    ) -> Result<MemberPlan, GatewayError> {
        let node = if request.dry_run {
            self.node(Need::Admin)?
        } else {
            self.node_for_write(Need::Admin).await?
        };
        Ok(node.change_member(request).await?)
    }

    /// Writes a snapshot on this node, and returns its log index.
    pub async fn snapshot(&self) -> Result<u64, GatewayError> {
        Ok(self.node(Need::Admin)?.snapshot().await?)
    }

    /// Moves this node to the cluster of `peers`.
    pub(crate) async fn move_to(&self, peers: Vec<String>) -> Result<JoinOutcome, GatewayError> {
        self.node_for_write(Need::Admin).await?;
        Ok(self.request_move(peers).await?)
    }

    pub(crate) async fn multi_status(&self) -> Result<MultiStatusView<'_>, GatewayError> {
        self.multi(Need::Status).await.map(MultiStatusView)
    }

    /// Returns the multi-master keys, for a read of those that start with `prefix`.
    pub(crate) async fn multi_state(&self, prefix: &str) -> Result<MultiState, GatewayError> {
        Ok(self.multi(Need::Read(prefix)).await?.state().await?)
    }

    pub(crate) async fn multi_backup(&self) -> Result<Arc<MultiState>, GatewayError> {
        Ok(self.multi(Need::Backup).await?.backup().await?)
    }

    pub(crate) async fn multi_write(
        &self,
        write: MultiWrite,
    ) -> Result<MultiOutcome, GatewayError> {
        Ok(self.multi_for_write(&write).await?.write(write).await?)
    }
}
