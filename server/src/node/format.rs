//! The cluster's data format. It is part of the replicated state and of its hash, so no node raises it
//! by itself. The leader does so by a log entry (invariant 24).
//!
//! Every cluster has at least [`CLUSTER_FORMAT`], and no write passes before that. The leader asks no
//! member, because the previous release reads that format too.
//!
//! The switch to [`HIGHEST_FORMAT`] ends the way back, so each member can hold it back. It comes:
//!
//! - in a new cluster, before the first write;
//! - with the first request that needs it;
//! - once every member has run for [`SWITCH_DELAY`] without holding it back.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use conclave_shared::api::format::{FormatHold, FormatSwitch, HoldCause};
use futures::future::BoxFuture;

use super::consensus::own_term::is_state_of_term;
use super::consensus::{Facts, Leader};
use super::{LEADER_PAUSE, Node, PeerRequest, ServiceError};
use crate::runtime::{self, clock};
use crate::state::{CLUSTER_FORMAT, HIGHEST_FORMAT, Op, State};

/// Pause after a leader has refused the switch. That leader asks all members at each attempt.
const REFUSED_PAUSE: Duration = Duration::from_millis(250);
/// Counts from a node's start, because the node may have run the previous release or `-keep-format`
/// until then.
const SWITCH_DELAY: Duration = Duration::from_secs(24 * 60 * 60);
const SWITCH_CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// Longest time that a new cluster takes no writes because a founder is unreachable.
const FOUNDER_WAIT: Duration = Duration::from_secs(3);
/// How often the leader asks for such a founder after that time.
const FOUNDER_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Returns true for a state that has only the founders' entries, which carry no time.
fn is_new(state: &State) -> bool {
    state.format() == CLUSTER_FORMAT && state.wall_time_ms() == 0 && state.is_empty()
}

/// Whether a new cluster's switch still depends on a founder.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Founders {
    Decided,
    /// A founder is unreachable, or lacks the disk space for the switch.
    Undecided,
}

/// The gates for writes.
impl Node {
    /// Returns the data format that this node has applied.
    #[must_use]
    pub fn format(&self) -> u8 {
        self.0
            .consensus
            .published()
            .read(|view| view.state.format())
    }

    /// Returns true once the cluster is known to have the format in which it takes writes.
    #[must_use]
    pub fn has_cluster_format(&self) -> bool {
        let has_format = |state: &State| state.format() >= CLUSTER_FORMAT && !is_new(state);
        self.0.is_format_settled.load(Ordering::Relaxed)
            || (self.0.consensus.published()).read(|view| has_format(&view.state))
    }

    fn lacks_format_for(&self, op: &Op) -> bool {
        op.required_format() > CLUSTER_FORMAT && self.format() < HIGHEST_FORMAT
    }

    /// Refuses a write that comes too early. The caller repeats the write, as while there is no leader.
    pub(super) fn check_format_for(&self, op: &Op) -> Result<(), ServiceError> {
        if matches!(op, Op::RaiseFormat { .. }) {
            return Ok(());
        }
        if !self.has_cluster_format() {
            return Err(self.awaits_switch());
        }

        // This node was a follower in `require_format_for`.
        if self.lacks_format_for(op) && self.is_leader(&self.facts()) {
            return Err(self.awaits_switch());
        }
        Ok(())
    }

    /// Switches the cluster if an operation needs that. A follower leaves the switch to its leader, and
    /// only makes sure that the leader can read the operation.
    ///
    /// # Errors
    ///
    /// `FormatHeldBack`, `NoLeader`, `DiskFull`, `Overloaded`. The operation was not proposed.
    pub(super) async fn require_format_for(&self, op: &Op) -> Result<(), ServiceError> {
        if matches!(op, Op::RaiseFormat { .. }) || !self.lacks_format_for(op) {
            return Ok(());
        }
        self.switch_for_request().await
    }

    /// Switches the cluster for a request that is no write. After the switch, it needs no leader.
    ///
    /// # Errors
    ///
    /// `FormatHeldBack`, `NoLeader`, `DiskFull`, `Overloaded`.
    pub async fn require_highest_format(&self) -> Result<(), ServiceError> {
        if self.format() >= HIGHEST_FORMAT {
            return Ok(());
        }
        let facts = self.facts();
        let Some(leader) = facts.remote_leader(self.0.consensus.id()) else {
            return self.switch_for_request().await;
        };
        self.check_leaders_release(leader).await?;
        self.request_switch(leader, HIGHEST_FORMAT).await.map(drop)
    }

    /// Boxed, because the switch is a write itself, and must not enlarge the future of every write.
    fn switch_for_request(&self) -> BoxFuture<'_, Result<(), ServiceError>> {
        Box::pin(async move {
            if let Some(leader) = self.facts().remote_leader(self.0.consensus.id()) {
                return self.check_leaders_release(leader).await;
            }
            let (asked, switch) = self.ask_about_switch().await?;
            let Some(switch) = switch.filter(|it| !it.held_by.is_empty()) else {
                return self.switch_to_highest(&asked).await;
            };

            // Another leader may have switched, and applied an earlier attempt of this request.
            let refusal = self.refused(&asked, held_back(switch.holders())).await;
            if self.format() >= HIGHEST_FORMAT {
                return Ok(());
            }
            Err(refusal)
        })
    }

    /// A leader of the previous release would close the connection, with all calls on it.
    async fn check_leaders_release(&self, leader: &Leader) -> Result<(), ServiceError> {
        if self.0.peers.has_own_release(leader.id) {
            return Ok(());
        }
        let status = self.ask_peer(leader.id).await;
        let status = status.map_err(|why| self.no_leader(&format!("`{}`: {why}", leader.name)))?;
        if status.highest_format >= Some(HIGHEST_FORMAT) {
            return Ok(());
        }
        let hold = FormatHold {
            node: status.node,
            cause: HoldCause::OlderRelease,
        };
        Err(held_back(hold.to_string()))
    }

    /// Answers a follower's question for a format with a log index that includes the switch.
    pub(super) async fn format_for_peer(&self, format: u8) -> Result<u64, ServiceError> {
        if format == HIGHEST_FORMAT && self.format() < format {
            self.switch_for_request().await?;
        }
        let published = self.0.consensus.published();
        let (applied, index) = published.read(|view| (view.state.format(), view.applied_index));
        if applied >= format && self.has_cluster_format() {
            Ok(index)
        } else {
            Err(self.awaits_switch())
        }
    }

    fn awaits_switch(&self) -> ServiceError {
        self.no_leader("the cluster has not switched its data format yet")
    }
}

const fn held_back(members: String) -> ServiceError {
    let format = HIGHEST_FORMAT;
    ServiceError::FormatHeldBack { format, members }
}

/// The switch to [`HIGHEST_FORMAT`].
impl Node {
    /// Returns the status's `format_switch` for a state of this `format`.
    pub(super) fn own_part_of_switch(&self, format: u8) -> Option<FormatSwitch> {
        let hold = self.0.options.keep_format.then(|| FormatHold {
            node: self.name().to_owned(),
            cause: HoldCause::KeepFormat,
        });
        let left = SWITCH_DELAY.saturating_sub(clock::since(self.0.started));
        (format < HIGHEST_FORMAT).then(|| FormatSwitch {
            format: HIGHEST_FORMAT,
            due_in_ms: hold.is_none().then(|| clock::millis(left)),
            held_by: Vec::from_iter(hold),
        })
    }

    /// Asks every member, learners too. An earlier answer would not do: the member may have gone back to
    /// the previous release since. Returns the membership that was asked, and no switch if one is
    /// committed already.
    async fn ask_about_switch(&self) -> Result<(Arc<Facts>, Option<FormatSwitch>), ServiceError> {
        let asked = self.leading()?;
        Ok((asked, FormatSwitch::of(&self.cluster().await.members)))
    }

    /// Switches, after no member of `asked` has held it back.
    async fn switch_to_highest(&self, asked: &Facts) -> Result<(), ServiceError> {
        // No member may join between the question and the switch.
        let turn = self.turn().await;
        let _turn = turn.map_err(|busy| self.no_leader(&busy.to_string()))?;
        if self.format() >= HIGHEST_FORMAT {
            return Ok(());
        }
        self.0.consensus.refresh_facts();
        if self.leading()?.version != asked.version {
            return Err(self.no_leader("the membership is changing"));
        }
        match self.raise_format(HIGHEST_FORMAT).await {
            // The caller's own request was not proposed, so its outcome is known.
            Err(ServiceError::OutcomeUnknown { reason, .. }) => Err(self.no_leader(&reason)),
            result => result,
        }
    }

    async fn raise_format(&self, format: u8) -> Result<(), ServiceError> {
        let before = self.format();
        self.propose(self.own_proposal(Op::RaiseFormat { format }), None)
            .await?;
        tracing::info!("the cluster has switched from data format {before} to {format}");
        Ok(())
    }

    async fn switch_if_due(&self) -> Result<(), ServiceError> {
        let is_due =
            |switch: Option<FormatSwitch>| switch.is_some_and(|it| it.due_in_ms == Some(0));
        if !is_due(self.own_part_of_switch(self.format())) {
            return Ok(());
        }
        let (asked, switch) = self.ask_about_switch().await?;
        if is_due(switch) {
            self.switch_to_highest(&asked).await?;
        }
        Ok(())
    }

    /// Switches a new cluster, unless a founder holds that back.
    async fn switch_with_founders(&self) -> Result<Founders, ServiceError> {
        let (asked, switch) = self.ask_about_switch().await?;
        let Some(switch) = switch.filter(|it| !it.held_by.is_empty()) else {
            self.switch_to_highest(&asked).await?;
            return Ok(Founders::Decided);
        };
        if (switch.held_by.iter()).all(|it| it.cause == HoldCause::Unreachable) {
            return Ok(Founders::Undecided);
        }
        tracing::info!("{switch}");
        Ok(Founders::Decided)
    }
}

/// The background task.
impl Node {
    /// Makes the switches that no request asks for. Returns once the cluster has the highest format.
    pub(super) async fn keep_format_current(self) {
        let mut founders = self.settle_format().await;
        self.0.is_format_settled.store(true, Ordering::Relaxed);
        while founders == Founders::Undecided && self.leading().is_ok() {
            runtime::sleep(FOUNDER_CHECK_INTERVAL).await;
            founders = self.switch_with_founders().await.unwrap_or(founders);
        }
        while self.format() < HIGHEST_FORMAT {
            runtime::sleep(SWITCH_CHECK_INTERVAL).await;
            if let Err(error) = self.switch_if_due().await {
                tracing::debug!(%error, "this node has not switched the data format: {error}");
            }
        }
    }

    /// Returns once the cluster has the format in which it takes writes.
    async fn settle_format(&self) -> Founders {
        let (mut logged, mut missed_since) = (None, None);
        while !self.has_cluster_format() {
            let attempt = match self.facts().remote_leader(self.0.consensus.id()) {
                Some(leader) => self.request_switch(leader, CLUSTER_FORMAT).await,
                None => self.propose_switch().await,
            };
            match attempt {
                Ok(Founders::Decided) => break,
                Ok(Founders::Undecided) => {
                    if clock::since(*missed_since.get_or_insert_with(clock::now)) >= FOUNDER_WAIT {
                        return Founders::Undecided;
                    }
                    runtime::sleep(LEADER_PAUSE).await;
                }
                // Space may never come, and a node with a full disk is ready for reads.
                Err(ServiceError::DiskFull) if self.format() >= CLUSTER_FORMAT => {
                    return Founders::Undecided;
                }
                // Only a leader of 0.8.0 refuses: it waits until all members answer.
                Err(refusal @ ServiceError::SwitchRefused(_)) => {
                    if logged.as_ref() != Some(&refusal) {
                        tracing::warn!("this node takes no writes yet: {refusal}");
                        logged = Some(refusal);
                    }
                    runtime::sleep(REFUSED_PAUSE).await;
                }
                Err(_no_leader) => runtime::sleep(LEADER_PAUSE).await,
            }
        }
        Founders::Decided
    }

    /// The leader's answer suffices, so a node that lags or is empty can pass writes on.
    async fn request_switch(&self, leader: &Leader, format: u8) -> Result<Founders, ServiceError> {
        let request = PeerRequest::RaiseFormatTo(format);
        let limit = self.timeouts().forwarded_write();
        let reply = self.forward_read(leader.id, request, limit).await;
        let reply = reply.map_err(|_unanswered| self.awaits_switch())?;
        reply.map(|_index| Founders::Decided)
    }

    async fn propose_switch(&self) -> Result<Founders, ServiceError> {
        let (facts, published) = (self.leading()?, self.0.consensus.published());

        // The log may have the switch already, and later writes.
        if !is_state_of_term(published.position(), facts.term) {
            return Err(self.awaits_switch());
        }
        if published.read(|view| is_new(&view.state)) {
            return self.switch_with_founders().await;
        }
        if self.format() < CLUSTER_FORMAT {
            self.raise_format(CLUSTER_FORMAT).await?;
        }
        Ok(Founders::Decided)
    }
}
