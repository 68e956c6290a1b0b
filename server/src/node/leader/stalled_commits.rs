//! Detects a leader that commits nothing, although a majority responds to heartbeats. Its links may
//! drop large packets, or disks may hang.

use std::time::{Duration, Instant};

use conclave_shared::MarkKind;
use conclave_shared::majority;

use super::fitness::LOG_TARGET;
use crate::node::Node;
use crate::node::consensus::Facts;
use crate::raft::timeouts::COMMIT_STALL;

/// A longer gap between checks means that the leader was frozen, so the stall timer restarts.
const LOOKED_AWAY: Duration = Duration::from_secs(1);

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
        let has_looked = looked.is_some_and(|at| now.duration_since(at) < LOOKED_AWAY);
        let is_same = self.log.replace(log) == Some(log);
        let waits = has_looked && is_same && has_quorum_contact && log.committed < last;
        self.waits_since = waits.then(|| self.waits_since.unwrap_or(now));
    }

    /// Returns how long commits have been stalled, or `None` below the stall threshold.
    pub(super) fn stalled_for(&self, now: Instant) -> Option<Duration> {
        let time = now.saturating_duration_since(self.waits_since?);
        (time >= COMMIT_STALL + self.allowance).then_some(time)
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
        let stalled = watch.stalled_for(now);
        if std::mem::replace(&mut watch.is_reported, stalled.is_some()) != stalled.is_some() {
            match stalled {
                Some(time) => self.report_stall(facts, last - log.committed, time),
                None => tracing::info!(target: LOG_TARGET, "log entries are committed again"),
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

    fn report_stall(&self, facts: &Facts, entries: u64, time: Duration) {
        let advice = match facts.voters.iter().find(|id| self.waits_for_sync(**id)) {
            Some(id) => format!(
                "A sync of `{}` does not end: check the disks",
                facts.name_of(*id)
            ),
            None => "The network may be dropping large packets: check the MTU between the nodes"
                .to_owned(),
        };
        tracing::warn!(
            target: LOG_TARGET,
            "nothing was committed for {time:.0?}: {entries} log entries are pending although a \
             majority responds to heartbeats. {advice}"
        );
        let text = format!("{} cannot commit", self.name());
        self.0.options.metrics.mark(MarkKind::Leader, text);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::clock;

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
        assert!(commits.stalled_for(now).unwrap() > COMMIT_STALL);
        commits.allowance = ten;
        assert_eq!(commits.stalled_for(now), None, "the disks are slow");
        commits.allowance = Duration::ZERO;
        commits.look(log(99, 99), 100, true, now + ten);
        assert_eq!(commits.stalled_for(now + ten), None, "leader was frozen");
    }
}
