//! Tracks the progress that other members report, and decides when a starting node may serve
//! clients.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::state::MultiState;

/// Longest wait at startup for a member's first report.
const FIRST_REPORT_WAIT: Duration = Duration::from_secs(1);
/// A node that started with keys serves clients after this time, even if it is behind.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a member counts as reachable after a report, and how long this node counts as up to
/// date after it last had all of the member's changes.
pub(super) const MAX_REPORT_AGE: Duration = Duration::from_secs(3);

/// The replication progress of one other member.
#[derive(Debug, Default)]
struct PeerProgress {
    name: String,
    /// Neither a start nor a backup waits for a read replica.
    is_read_replica: bool,
    /// The member's last change in each run.
    seen: BTreeMap<u64, u64>,
    last_contact: Option<Instant>,
    /// The member's first report.
    first: Option<BTreeMap<u64, u64>>,
    /// A connection to the member has ended since this node started.
    has_ended: bool,
    /// When this node was last up to date with the member.
    covered: Option<Instant>,
}

/// The progress of all other members.
#[derive(Debug, Default)]
pub(super) struct Reports {
    members: BTreeMap<u64, PeerProgress>,
    /// When the member list was first set. The startup timeouts count from then.
    began: Option<Instant>,
    had_keys: bool,
    /// A time at which some changes were unsent, and this node's last change in each run then.
    unsent_since: Option<(Instant, Vec<(u64, u64)>)>,
    pub(super) is_open: bool,
}

/// This node's replication status.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct SyncStatus {
    /// Number of members with which this node was recently up to date.
    pub covered: usize,
    /// Number of other members.
    pub members: usize,
    /// Number of changes that another member has and this node lacks.
    pub missing: u64,
    /// Number of changes that only this node has.
    pub unsent: u64,
    /// How long one of those changes has been unsent, at least.
    pub unsent_for: Duration,
}

/// The last contact with a member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PeerContact {
    pub node: String,
    /// Time since the member's last report; `None` if it has sent none.
    pub age: Option<Duration>,
}

impl Reports {
    /// Sets the other members, by id and name.
    pub(super) fn set(&mut self, members: BTreeMap<u64, String>, state: &MultiState, now: Instant) {
        if self.began.is_none() {
            (self.began, self.had_keys) = (Some(now), state.keys() > 0);
        }
        self.members.retain(|id, _| members.contains_key(id));
        for (id, name) in members {
            self.members.entry(id).or_default().name = name;
        }
    }

    pub(super) fn mark_read_replicas(&mut self, is_read_replica: impl Fn(u64) -> bool) {
        for (id, member) in &mut self.members {
            member.is_read_replica = is_read_replica(*id);
        }
    }

    /// Records a report. The first report on a connection is complete; later ones are updates.
    pub(super) fn record_report(
        &mut self,
        id: u64,
        seen: &[(u64, u64)],
        is_first: bool,
        now: Instant,
    ) {
        let Some(member) = self.members.get_mut(&id) else {
            return;
        };
        member.last_contact = Some(now);
        if is_first {
            // The member may have lost its disk.
            member.seen.clear();
        }
        member.seen.extend(seen.iter().copied());
        if member.first.is_none() {
            member.first = Some(member.seen.clone());
        }
    }

    /// Records that the connection to a member has ended.
    pub(super) fn ended(&mut self, id: u64) {
        if let Some(member) = self.members.get_mut(&id) {
            member.has_ended = true;
        }
    }

    /// Computes the replication status from the reports, and sets `is_open` once this node may
    /// serve clients. Call it often.
    pub(super) fn look(&mut self, state: &MultiState, now: Instant) -> SyncStatus {
        let since = |at: Instant| now.saturating_duration_since(at);
        let mut most: BTreeMap<u64, u64> = BTreeMap::new();
        let mut sync_status = SyncStatus {
            members: self.members.len(),
            ..SyncStatus::default()
        };
        for member in self.members.values_mut() {
            let is_reachable = member
                .last_contact
                .is_some_and(|at| since(at) <= MAX_REPORT_AGE);
            if is_reachable && state.covers(&member.seen) {
                member.covered = Some(now);
            }
            sync_status.covered +=
                usize::from(member.covered.is_some_and(|at| since(at) <= MAX_REPORT_AGE));
            for (run, n) in &member.seen {
                let most = most.entry(*run).or_default();
                *most = (*most).max(*n);
            }
        }
        for (run, n) in &most {
            sync_status.missing += n.saturating_sub(state.last(*run));
        }
        if !self.members.is_empty() {
            let lacked = |(run, n): (u64, u64)| n - n.min(most.get(&run).copied().unwrap_or(0));
            sync_status.unsent = state.seen().map(lacked).sum();
        }
        // Under steady writes some change is always unsent, so only the earlier ones count.
        let is_sent = |(run, n): &(u64, u64)| most.get(run).copied().unwrap_or(0) >= *n;
        let earlier = self.unsent_since.take();
        if sync_status.unsent > 0 {
            let earlier = earlier.filter(|(_, seen)| !seen.iter().all(is_sent));
            let oldest = earlier.unwrap_or_else(|| (now, state.seen().collect()));
            sync_status.unsent_for = since(oldest.0);
            self.unsent_since = Some(oldest);
        }
        self.is_open |= self.may_open(state, now);
        sync_status
    }

    /// Returns whether this node has caught up with each member's first report, or has stopped
    /// waiting for it.
    fn may_open(&self, state: &MultiState, now: Instant) -> bool {
        let Some(time) = self.began.map(|at| now.saturating_duration_since(at)) else {
            return false;
        };
        let is_enough = |member: &PeerProgress| match &member.first {
            _ if member.has_ended || member.is_read_replica => true,
            Some(first) => state.covers(first),
            None => time >= FIRST_REPORT_WAIT,
        };
        self.had_keys && time >= CATCH_UP_TIMEOUT || self.members.values().all(is_enough)
    }

    /// Returns whether any member has reported lately.
    pub(super) fn has_recent_contact(&self, now: Instant) -> bool {
        let mut last_contact = self
            .members
            .values()
            .filter_map(|member| member.last_contact);
        last_contact.any(|at| now.saturating_duration_since(at) <= MAX_REPORT_AGE)
    }

    /// Returns the progress of each member that has reported lately, except read replicas.
    pub(super) fn recent(&self, now: Instant) -> Vec<BTreeMap<u64, u64>> {
        let is_recent = |at| now.saturating_duration_since(at) <= MAX_REPORT_AGE;
        let members = self.members.values().filter(|it| !it.is_read_replica);
        let recent = members.filter(|it| it.last_contact.is_some_and(is_recent));
        recent.map(|member| member.seen.clone()).collect()
    }

    pub(super) fn contacts(&self, now: Instant) -> Vec<PeerContact> {
        let contact = |member: &PeerProgress| PeerContact {
            node: member.name.clone(),
            age: member
                .last_contact
                .map(|at| now.saturating_duration_since(at)),
        };
        self.members.values().map(contact).collect()
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use conclave_base::runtime::clock;
    use conclave_state::{TextKey, shared};

    use super::*;
    use crate::multi::state::{ChangeId, Content, MultiWrite};

    fn state(run: u64, changes: u64) -> MultiState {
        let mut state = MultiState::default();
        for n in 1..=changes {
            let write = MultiWrite {
                key: TextKey::try_from("a").unwrap(),
                context: None,
                content: Some(Content {
                    bytes: Bytes::new(),
                    content_type: shared("text/plain"),
                }),
            };
            let change = state.change(ChangeId { run, n }, write, 1).unwrap();
            state.take(&change).unwrap();
        }
        state
    }

    fn members() -> BTreeMap<u64, String> {
        [(2, "node1".to_owned()), (3, "node2".to_owned())].into()
    }

    #[test]
    fn a_node_answers_when_it_has_what_the_others_had_first() {
        let (began, second) = (clock::now(), Duration::from_secs(1));
        let mut reports = Reports::default();
        reports.look(&state(7, 0), began);
        assert!(!reports.is_open, "the members are not known");
        reports.set(members(), &state(7, 0), began);
        reports.record_report(2, &[(7, 3)], true, began);
        reports.record_report(2, &[(7, 9)], false, began);
        reports.look(&state(7, 2), began + second);
        assert!(!reports.is_open, "still behind node1's first report");
        let sync_status = reports.look(&state(7, 3), began + second);
        assert!(reports.is_open);
        assert_eq!((sync_status.missing, sync_status.unsent), (6, 0));
        assert_eq!((sync_status.covered, sync_status.members), (0, 2));
    }

    #[test]
    fn only_a_change_that_stays_unsent_has_an_age() {
        let (began, second) = (clock::now(), Duration::from_secs(1));
        let mut reports = Reports::default();
        reports.set(members(), &state(7, 0), began);
        reports.look(&state(7, 1), began);
        let waited = reports.look(&state(7, 2), began + 70 * second);
        assert_eq!(waited.unsent_for, 70 * second);
        reports.record_report(2, &[(7, 2)], true, began + 71 * second);
        let flowing = reports.look(&state(7, 3), began + 71 * second);
        assert_eq!((flowing.unsent, flowing.unsent_for), (1, Duration::ZERO));
    }

    #[test]
    fn nobody_is_waited_for_who_is_gone_and_nothing_for_long() {
        let (began, second) = (clock::now(), Duration::from_secs(1));
        let mut reports = Reports::default();
        reports.set(members(), &state(7, 0), began);
        reports.record_report(2, &[(7, 3)], true, began);
        reports.look(&state(7, 0), began + 60 * second);
        assert!(
            !reports.is_open,
            "an empty node waits until it has caught up"
        );
        reports.ended(2);
        reports.look(&state(7, 0), began + 60 * second);
        assert!(reports.is_open);

        let mut reports = Reports::default();
        reports.set(members(), &state(8, 1), began);
        reports.record_report(2, &[(7, 3)], true, began);
        reports.look(&state(8, 1), began + 9 * second);
        assert!(!reports.is_open);
        let sync_status = reports.look(&state(8, 1), began + 10 * second);
        assert!(reports.is_open);
        assert_eq!((sync_status.missing, sync_status.unsent), (3, 1));
    }
}
