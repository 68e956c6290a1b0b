//! Takes from other members the history that this node lacks.
//!
//! A read tries this node's history first. Only then does it ask a member (`questions.rs`), and only
//! one whose history is known to begin early enough. That is known from the statuses which the nodes
//! exchange anyway, to compare their states. So a read waits for no member that has nothing to add,
//! or that has just failed to respond.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use conclave_base::runtime::{self, clock};
use conclave_shared::{NodeStatus, ReadLevel};
use futures::future::join_all;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use tokio::sync::Semaphore;

use super::past::{CONCURRENT_READS, take_turn};
use super::questions::HistoryQuestion;
use crate::node::{CallError, Node, PeerReply, PeerRequest, ServiceError};
use crate::raft::NodeId;

/// How long a status counts. Only read replicas get no new one of each other by then.
const STATUS_TTL: Duration = Duration::from_secs(30);
/// Longest wait for one answer of a member that still responds to status requests.
const ANSWER_WAIT: Duration = Duration::from_secs(10);
/// Interval of those status requests. They end the wait for a member that was frozen or cut off.
const LIVENESS_INTERVAL: Duration = Duration::from_millis(500);
/// Maximum number of members that get one question.
const MAX_ASKED_MEMBERS: usize = 4;

/// Whose history a read may use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HistoryScope {
    Node,
    Cluster,
}

impl HistoryScope {
    /// Returns the scope of a client's request at this level.
    #[must_use]
    pub const fn of(level: ReadLevel) -> Self {
        match level {
            ReadLevel::Stale => Self::Node,
            ReadLevel::Default | ReadLevel::Consistent => Self::Cluster,
        }
    }
}

/// Where a history begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct HistoryStart {
    pub revision: u64,
    pub wall_ms: Option<u64>,
}

/// What a question needs of a member's history.
#[derive(Debug, Clone, Copy)]
pub(crate) struct HistoryNeed {
    /// The first revision that matters.
    first: u64,
    /// A history that begins after this revision is of no use.
    begins_by: u64,
    /// The member must have applied this revision.
    applied: u64,
}

impl HistoryNeed {
    /// Every change after the revision `after`, up to `upto`.
    #[must_use]
    pub(crate) const fn between(after: u64, upto: u64) -> Self {
        let first = after.saturating_add(1);
        Self {
            first,
            begins_by: first,
            applied: upto,
        }
    }

    /// As many changes before the revision `oldest` as any member has.
    #[must_use]
    pub(crate) const fn before(oldest: u64) -> Self {
        let last = oldest.saturating_sub(1);
        Self {
            first: 1,
            begins_by: last,
            applied: last,
        }
    }
}

/// A member that can answer questions, as of its latest status.
#[derive(Debug, Clone, Copy)]
struct HistorySource {
    start: HistoryStart,
    applied: u64,
    is_behind: bool,
    round_trip: Duration,
}

impl HistorySource {
    fn of(status: &NodeStatus, round_trip: Duration) -> Option<Self> {
        let has_data = !status.awaiting_data && status.suspended.is_none();
        let is_readable = has_data && status.disk_stalled_ms.is_none();
        (is_readable && !status.diverged.contains(&status.id)).then_some(Self {
            start: HistoryStart {
                revision: status.oldest_revision,
                wall_ms: status.oldest_wall_time_ms,
            },
            applied: status.applied_index,
            is_behind: status.behind,
            round_trip,
        })
    }

    /// Leaves out the changes up to the revision `erased`.
    fn after_erasure(mut self, erased: u64) -> Self {
        if self.start.revision <= erased {
            self.start = HistoryStart {
                revision: erased + 1,
                wall_ms: None,
            };
        }
        self
    }

    /// Returns the first revision that this member has of those that matter.
    fn first_of(&self, need: HistoryNeed) -> u64 {
        self.start.revision.max(need.first)
    }

    fn serves(&self, need: HistoryNeed) -> bool {
        // A member that applies nothing trims nothing either, so it would be asked for ever.
        let ends_too_early = self.is_behind && self.applied < need.applied;
        self.first_of(need) <= need.begins_by && !ends_too_early
    }
}

/// Returns the members to ask, in order: the longest history, then the quickest answer.
fn ranked(
    mut sources: Vec<(NodeId, HistorySource)>,
    need: HistoryNeed,
) -> Vec<(NodeId, HistorySource)> {
    sources.retain(|(_, it)| it.serves(need));
    sources.sort_by_key(|(_, it)| (it.first_of(need), it.is_behind, it.round_trip));
    sources.truncate(MAX_ASKED_MEMBERS);
    sources
}

/// What this node has last learned of the members' histories.
#[derive(Debug)]
pub(super) struct MemberHistories {
    /// `None` for a member that cannot answer.
    sources: Mutex<BTreeMap<NodeId, (Instant, Option<HistorySource>)>>,
    /// Limits the open questions, and so the memory of their answers on both nodes.
    question_turns: Arc<Semaphore>,
}

impl MemberHistories {
    pub(super) fn new() -> Self {
        Self {
            sources: Mutex::default(),
            question_turns: Arc::new(Semaphore::new(CONCURRENT_READS)),
        }
    }

    fn note(&self, id: NodeId, source: Option<HistorySource>) {
        let mut sources = self.sources.lock();
        sources.retain(|_, (noted, _)| clock::since(*noted) < STATUS_TTL);
        sources.insert(id, (clock::now(), source));
    }

    fn is_known(&self, id: NodeId) -> bool {
        let sources = self.sources.lock();
        let entry = sources.get(&id);
        entry.is_some_and(|(noted, _)| clock::since(*noted) < STATUS_TTL)
    }

    fn source(&self, id: NodeId) -> Option<HistorySource> {
        self.sources.lock().get(&id)?.1
    }
}

impl Node {
    /// Records the result of a status request that was sent at `asked`.
    pub(in crate::node) fn note_member_history(
        &self,
        id: NodeId,
        status: Option<&NodeStatus>,
        asked: Instant,
    ) {
        let source = status.and_then(|it| HistorySource::of(it, clock::since(asked)));
        self.0.reads.members.note(id, source);
    }

    /// Records a status request from a member. If that member could not answer before, the next read
    /// that lacks history tries it again.
    pub(in crate::node) fn note_member_running(&self, id: NodeId) {
        let mut sources = self.0.reads.members.sources.lock();
        sources.retain(|member, (_, source)| *member != id || source.is_some());
    }

    /// Returns where the longest history of another member begins. Asks no member.
    #[must_use]
    pub(crate) fn members_history_start(&self, scope: HistoryScope) -> Option<HistoryStart> {
        let sources = self.history_sources(scope);
        sources.into_iter().map(|(_, it)| it.start).min()
    }

    /// Returns the oldest revision that a read can get. Asks no member.
    #[must_use]
    pub fn oldest_revision(&self, scope: HistoryScope) -> u64 {
        let own = self.0.consensus.published().events().oldest();
        let start = self.members_history_start(scope);
        start.map_or(own, |start| own.min(start.revision))
    }

    fn other_members(&self) -> Vec<NodeId> {
        let (facts, own) = (self.facts(), self.0.consensus.id());
        let members = facts.members.keys().copied();
        members.filter(|id| *id != own).collect()
    }

    fn history_sources(&self, scope: HistoryScope) -> Vec<(NodeId, HistorySource)> {
        if scope == HistoryScope::Node {
            return Vec::new();
        }
        let mut members = self.other_members();

        // Where two states differ, either may be the wrong one, even if no majority has decided.
        members.retain(|id| !self.state_differs_from(*id));

        // A status may be older than an erasure.
        let erased = self.erased_revision();
        let source = |id| Some((id, self.0.reads.members.source(id)?.after_erasure(erased)));
        members.into_iter().filter_map(source).collect()
    }

    /// Returns true if another member has what a question needs. First gets the missing statuses.
    pub(super) async fn has_member_for(&self, scope: HistoryScope, need: HistoryNeed) -> bool {
        if scope == HistoryScope::Node || need.begins_by < need.first {
            return false;
        }
        let mut unknown = self.other_members();
        unknown.retain(|id| !self.0.reads.members.is_known(*id));
        join_all(unknown.into_iter().map(|id| self.ask_peer(id))).await;
        !ranked(self.history_sources(scope), need).is_empty()
    }

    /// Returns a member's answer in place of this node's `failure`, if that is missing history.
    pub(super) async fn ask_instead<T: DeserializeOwned>(
        &self,
        failure: ServiceError,
        (scope, need): (HistoryScope, HistoryNeed),
        question: HistoryQuestion,
    ) -> Result<T, ServiceError> {
        let is_gone = matches!(failure, ServiceError::RevisionGone { .. });
        if is_gone
            && self.has_member_for(scope, need).await
            && let Some(answer) = Box::pin(self.ask_members_for_history(need, question)).await?
        {
            return Ok(answer);
        }
        Err(self.with_members_start(scope, failure))
    }

    /// Makes an error about missing history name the oldest revision that any member has.
    pub(super) fn with_members_start(
        &self,
        scope: HistoryScope,
        mut failure: ServiceError,
    ) -> ServiceError {
        if let ServiceError::RevisionGone {
            requested, oldest, ..
        } = &mut failure
            && let Some(start) = self.members_history_start(scope)
            && start.revision > *requested
        {
            *oldest = start.revision.min(*oldest);
        }
        failure
    }

    /// Returns the answer of the member that has the most of what is needed; `None` if no reachable
    /// member has any of it. Call [`Self::has_member_for`] first.
    ///
    /// # Errors
    ///
    /// A member that has it is busy or behind. The client must then try again, and not be told that
    /// the history is gone.
    pub(super) async fn ask_members_for_history<T: DeserializeOwned>(
        &self,
        mut need: HistoryNeed,
        question: HistoryQuestion,
    ) -> Result<Option<T>, ServiceError> {
        let _turn = take_turn(&self.0.reads.members.question_turns).await?;
        let mut result = Ok(None);
        for (id, source) in ranked(self.history_sources(HistoryScope::Cluster), need) {
            if !source.serves(need) {
                continue;
            }
            match self.ask_member(id, need.applied, question.clone()).await {
                // This member may have lost history since its status. Go on if another has more.
                Ok(Some((oldest, answer))) if oldest <= need.begins_by => {
                    need.begins_by = oldest.max(need.first) - 1;
                    result = Ok(Some(answer));
                }
                // Only a member with as much history can stand in for this one.
                Err(failure) if !matches!(result, Ok(Some(_))) => {
                    need.begins_by = source.first_of(need);
                    result = Err(failure);
                }
                Ok(_) | Err(_) => {}
            }
        }
        let answer = result?.map(|bytes| postcard::from_bytes(&bytes));
        let answer = answer.transpose();
        answer.map_err(|error| ServiceError::Internal(error.to_string()))
    }

    /// Returns the member's oldest revision and its answer; `None` if it is unreachable, may serve no
    /// data, or lacks the history too.
    async fn ask_member(
        &self,
        id: NodeId,
        applied: u64,
        question: HistoryQuestion,
    ) -> Result<Option<(u64, Bytes)>, ServiceError> {
        // A member that has not applied an erasure would answer with erased changes.
        let published = self.0.consensus.published();
        let request = PeerRequest::History {
            applied: applied.max(published.read(|view| view.state.erased_index())),
            question: Box::new(question),
        };
        let reply = tokio::select! {
            biased;
            reply = self.0.peers.call(id, request, ANSWER_WAIT) => reply,
            () = self.until_silent(id) => return Ok(None),
        };
        match reply {
            Ok(Ok(PeerReply::History { oldest, answer })) => Ok(Some((oldest, answer))),
            Ok(Ok(_)) => Err(ServiceError::Internal("unexpected reply".to_owned())),
            Ok(Err(ServiceError::RevisionGone { .. })) => Ok(None),
            Ok(Err(ServiceError::NoLeader { .. })) | Err(CallError::NotSent(_)) => {
                self.0.reads.members.note(id, None);
                Ok(None)
            }
            Ok(Err(failure)) => Err(failure),
            Err(CallError::Lost(_)) => {
                if self.ask_peer(id).await.is_ok() {
                    return Err(ServiceError::Overloaded);
                }
                Ok(None)
            }
        }
    }

    /// Waits until a member fails to respond to a status request.
    async fn until_silent(&self, id: NodeId) {
        loop {
            runtime::sleep(LIVENESS_INTERVAL).await;
            if self.ask_peer(id).await.is_err() {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn source(oldest: u64, round_trip_ms: u64) -> HistorySource {
        HistorySource {
            start: HistoryStart {
                revision: oldest,
                wall_ms: None,
            },
            applied: 1_000,
            is_behind: false,
            round_trip: Duration::from_millis(round_trip_ms),
        }
    }

    /// Returns the positions of the sources that are asked, in order.
    fn asked(sources: &[HistorySource], need: HistoryNeed) -> Vec<NodeId> {
        let sources = (0..).zip(sources.iter().copied()).collect();
        ranked(sources, need).iter().map(|it| it.0).collect()
    }

    #[test]
    fn the_nearest_member_with_a_revision_is_asked_first() {
        let sources = [source(1, 200), source(51, 1), source(52, 1)];
        assert_eq!(asked(&sources, HistoryNeed::between(50, 900)), [1, 0]);
    }

    #[test]
    fn the_longest_history_is_asked_first_for_all_older_changes() {
        let sources = [source(51, 1), source(1, 200), source(100, 1)];
        assert_eq!(asked(&sources, HistoryNeed::before(100)), [1, 0]);
        assert!(asked(&sources, HistoryNeed::before(1)).is_empty());
    }

    #[test]
    fn no_member_is_asked_for_erased_changes() {
        let sources = [source(1, 1).after_erasure(50)];
        assert!(asked(&sources, HistoryNeed::between(49, 900)).is_empty());
        assert!(asked(&sources, HistoryNeed::before(51)).is_empty());
        assert_eq!(asked(&sources, HistoryNeed::between(50, 900)), [0]);
    }

    #[test]
    fn a_member_that_is_behind_comes_last_and_only_if_it_has_the_needed_revision() {
        let behind = HistorySource {
            is_behind: true,
            ..source(1, 1)
        };
        let sources = [behind, source(1, 200)];
        assert_eq!(asked(&sources, HistoryNeed::before(500)), [1, 0]);
        assert_eq!(asked(&sources, HistoryNeed::before(5_000)), [1]);
        assert_eq!(asked(&sources, HistoryNeed::between(50, 1_000)), [1, 0]);
        assert_eq!(asked(&sources, HistoryNeed::between(50, 1_001)), [1]);
    }
}
