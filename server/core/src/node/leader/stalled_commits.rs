//! Detects a leader that commits nothing, although a majority responds to heartbeats. Its links may
//! drop large packets or be too narrow, or disks may hang or be full.

use std::time::{Duration, Instant};

use conclave_shared::MarkKind;
use conclave_shared::majority;

use crate::node::Node;
use crate::node::consensus::Facts;
use crate::raft::timeouts::{COMMIT_STALL_TIMEOUT, MAX_APPEND_TIME};

/// A longer gap between checks means that the leader was frozen, so the stall timer restarts.
const MAX_CHECK_GAP: Duration = Duration::from_secs(1);

/// A sample of the leader's replication progress.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct LeadersLog {
    term: u64,
    committed: u64,
    /// Highest index replicated to a majority of voters.
    on_majority: u64,
}

/// Tracks the leader's commit progress.
#[derive(Debug, Default)]
pub(super) struct CommitWatch {
    log: Option<LeadersLog>,
    /// Since when entries have been pending without progress.
    waits_since: Option<Instant>,
    /// When a majority was last seen receiving the entries that it lacks.
    last_transfer: Option<Instant>,
    looked: Option<Instant>,
    is_reported: bool,
    /// Extra time that commits may take because disks are slow.
    allowance: Duration,
}

impl CommitWatch {
    /// Samples the log. `last` is its last index; `has_quorum_contact` is true while a majority
    /// responds.
    fn look(&mut self, log: LeadersLog, last: u64, has_quorum_contact: bool, now: Instant) {
        let looked = self.looked.replace(now);
        let has_looked = looked.is_some_and(|at| now.duration_since(at) < MAX_CHECK_GAP);
        let is_same = self.log.replace(log) == Some(log);
        let waits = has_looked && is_same && has_quorum_contact && log.committed < last;
        self.waits_since = waits.then(|| self.waits_since.unwrap_or(now));
    }

    /// Returns how long commits have been stalled, or `None` below the stall threshold.
    pub(super) fn stalled_for(&self, now: Instant) -> Option<Duration> {
        let time = now.saturating_duration_since(self.waits_since?);
        // A transfer excuses only a limited time, because another voter may have better links.
        let limit = if self.is_transferring(now) {
            MAX_APPEND_TIME
        } else {
            COMMIT_STALL_TIMEOUT
        };
        (time >= limit + self.allowance).then_some(time)
    }

    /// Returns whether entries are arriving at a majority, or it may still be storing them.
    fn is_transferring(&self, now: Instant) -> bool {
        let is_recent =
            |at| now.saturating_duration_since(at) < COMMIT_STALL_TIMEOUT + self.allowance;
        self.last_transfer.is_some_and(is_recent)
    }
}

impl Node {
    /// Samples this leader's log, and logs the start and the end of a stall.
    pub(super) fn sample_commits(
        &self,
        watch: &mut CommitWatch,
        facts: &Facts,
        has_quorum_contact: bool,
        now: Instant,
    ) {
        let (log, last) = self.leaders_log(facts);
        watch.allowance = self.0.consensus.syncs().allowance();
        watch.look(log, last, has_quorum_contact, now);
        if watch.waits_since.is_some() && self.is_majority_receiving(facts, log, last) {
            watch.last_transfer = Some(now);
        }
        let stalled = watch.stalled_for(now);
        if std::mem::replace(&mut watch.is_reported, stalled.is_some()) != stalled.is_some() {
            match stalled {
                Some(time) => {
                    let advice = self.stall_advice(facts, watch, now);
                    self.report_stall(last - log.committed, time, &advice);
                }
                None => tracing::info!("log entries are committed again"),
            }
        }
    }

    fn leaders_log(&self, facts: &Facts) -> (LeadersLog, u64) {
        let progress = self.0.consensus.progress();
        let followers = self.0.consensus.followers();
        let matched = followers
            .iter()
            .filter(|follower| facts.voters.contains(&follower.id))
            .map(|follower| follower.match_index);
        let matched = matched.chain([progress.last_log]).collect();
        let log = LeadersLog {
            term: facts.term,
            committed: progress.committed,
            on_majority: majority::highest_index(facts.voters.len(), matched),
        };
        (log, progress.last_log)
    }

    /// Returns whether a majority will have a further entry once the running transfers end.
    fn is_majority_receiving(&self, facts: &Facts, log: LeadersLog, last: u64) -> bool {
        let consensus = &self.0.consensus;
        let followers = consensus.followers();
        let has_more = |id| match followers.iter().find(|follower| follower.id == id) {
            _ if id == consensus.id() => last > log.on_majority,
            Some(follower) => follower.match_index > log.on_majority,
            None => false,
        };
        // A member whose disk hangs still receives entries, but does not store them.
        let will_store = |id| consensus.slow_appends().is_receiving(id) && !self.waits_for_sync(id);
        majority::meets(&facts.voters, |id| has_more(id) || will_store(id))
    }

    /// Returns the likely cause of a stall, and what to do about it.
    fn stall_advice(&self, facts: &Facts, watch: &CommitWatch, now: Instant) -> String {
        let consensus = &self.0.consensus;
        let mut voters = facts.voters.iter().copied();
        if let Some(id) = voters.clone().find(|id| self.waits_for_sync(*id)) {
            let name = facts.name_of(id);
            return format!("A sync of `{name}` does not end: check the disks");
        }
        if watch.is_transferring(now) {
            return "The entries are still being sent: check the bandwidth between the nodes, or \
                    write smaller transactions"
                .to_owned();
        }
        let network = "The network may be dropping large packets: check the MTU between the nodes";
        match voters.find(|id| *id != consensus.id() && !consensus.has_room(*id)) {
            Some(id) => format!(
                "`{}` is short of disk space: free some. If that does not help, check the MTU \
                 between the nodes",
                facts.name_of(id)
            ),
            None => network.to_owned(),
        }
    }

    fn report_stall(&self, entries: u64, time: Duration, advice: &str) {
        tracing::warn!(
            "nothing was committed for {time:.0?}: {entries} log entries are pending although a \
             majority responds to heartbeats. {advice}"
        );
        let text = format!("{} cannot commit", self.name());
        self.0.options.metrics.mark(MarkKind::Leader, text);
    }
}

#[cfg(test)]
mod tests {
    use conclave_base::runtime::clock;

    use super::*;

    const LOOK: Duration = Duration::from_millis(50);

    const fn log(committed: u64, on_majority: u64) -> LeadersLog {
        LeadersLog {
            term: 3,
            committed,
            on_majority,
        }
    }

    /// Samples a simulated log for the given duration, and returns the end time.
    fn watch(
        watch: &mut CommitWatch,
        from: Instant,
        time: Duration,
        mut log: impl FnMut(u32) -> (LeadersLog, bool),
    ) -> Instant {
        let looks = u32::try_from(time.as_millis() / LOOK.as_millis()).unwrap();
        for look in 1..=looks {
            let (log, has_quorum_contact) = log(look);
            watch.look(log, 100, has_quorum_contact, from + look * LOOK);
        }
        from + looks * LOOK
    }

    #[test]
    fn a_log_that_moves_is_not_stalled_however_much_waits() {
        let mut commits = CommitWatch::default();
        let began = clock::now();
        let ten = Duration::from_secs(10);
        let now = watch(&mut commits, began, ten, |look| {
            (log(u64::from(look / 50), 0), true)
        });
        assert_eq!(commits.stalled_for(now), None, "a commit each 2.5 s");
        let now = watch(&mut commits, now, ten, |look| {
            (log(9, u64::from(look / 50)), true)
        });
        assert_eq!(commits.stalled_for(now), None, "a majority catches up");
        let now = watch(&mut commits, now, ten, |_| (log(100, 100), true));
        assert_eq!(commits.stalled_for(now), None, "no entries are pending");
        let now = watch(&mut commits, now, ten, |_| (log(99, 99), false));
        assert_eq!(commits.stalled_for(now), None, "no majority responds");
        let now = watch(&mut commits, now, ten, |_| (log(99, 99), true));
        assert!(commits.stalled_for(now).unwrap() > COMMIT_STALL_TIMEOUT);
        commits.allowance = ten;
        assert_eq!(commits.stalled_for(now), None, "the disks are slow");
        commits.allowance = Duration::ZERO;
        commits.look(log(99, 99), 100, true, now + ten);
        assert_eq!(commits.stalled_for(now + ten), None, "leader was frozen");
    }

    #[test]
    fn a_transfer_delays_the_verdict_while_it_moves_and_only_up_to_a_limit() {
        let mut commits = CommitWatch::default();
        let stands = |_| (log(99, 99), true);
        let now = watch(&mut commits, clock::now(), 2 * COMMIT_STALL_TIMEOUT, stands);
        commits.last_transfer = Some(now);
        assert_eq!(commits.stalled_for(now), None, "the entries are arriving");
        let now = watch(&mut commits, now, COMMIT_STALL_TIMEOUT, stands);
        assert!(commits.stalled_for(now).is_some(), "the transfer stopped");
        let now = watch(&mut commits, now, MAX_APPEND_TIME, stands);
        commits.last_transfer = Some(now);
        assert!(commits.stalled_for(now).is_some(), "it takes too long");
    }
}
