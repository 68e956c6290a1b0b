//! The pause by which a leader gives way when it cannot hand over.
//!
//! A paused leader sends no heartbeats or entries, and refuses writes and reads that need a leader.
//! When its lease expires, the others elect a new leader. A leadership transfer would not work,
//! because openraft requires the successor to have the whole log. The leader resumes when the reason
//! is over, or if no voter takes over in time.

use std::time::{Duration, Instant};

/// Leases for which a leader sends heartbeats between two pauses, so that its quorum can return.
const LEASES_BETWEEN_PAUSES: u32 = 3;
/// Least time between the starts of two pauses that are likely to fail; raised to four times the
/// length of a pause if that is longer.
const MIN_PAUSE_INTERVAL: Duration = Duration::from_secs(30);

/// Why a leader should give way.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PauseReason {
    /// It cannot sync or apply.
    StalledDisk,
    /// Only a minority responds. Heartbeats would keep that minority from electing another leader.
    LostQuorum,
    /// Its quorum answers too late for writes, or for the reads of followers.
    SlowLinks,
    /// It commits nothing, although a majority responds.
    StalledCommits,
}

impl PauseReason {
    /// Returns the longest pause. An election needs three leases: one for the voters' lease to
    /// expire, one for their election timeout, and one for the votes.
    fn longest_pause(self, lease: Duration) -> Duration {
        match self {
            // This pause repeats at once, and the leader cannot see its quorum return meanwhile.
            Self::LostQuorum => 3 * lease,
            // These repeat rarely, so they allow for a second election.
            Self::StalledDisk | Self::SlowLinks | Self::StalledCommits => 6 * lease,
        }
    }
}

/// Whether the other voters could form a majority without this leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Succession {
    Impossible,
    /// Only with voters that this leader cannot reach. They may be dead, or may reach each other.
    Uncertain,
    Possible,
}

/// When the leader decides.
#[derive(Debug, Clone, Copy)]
pub(super) struct PauseMoment {
    pub(super) now: Instant,
    pub(super) term: u64,
    /// The longest lease among the voters.
    pub(super) lease: Duration,
}

#[derive(Debug, Clone, Copy)]
struct PausePeriod {
    reason: PauseReason,
    term: u64,
    began: Instant,
    ended: Option<Instant>,
}

/// The running pause, and what limits the next one.
#[derive(Debug, Default)]
pub(super) struct LeaderPause {
    last: Option<PausePeriod>,
    /// The last pause that began while a majority responded, and so interrupted the service.
    last_outage: Option<PausePeriod>,
}

impl LeaderPause {
    /// Returns the reason of the running pause.
    pub(super) fn reason(&self) -> Option<PauseReason> {
        self.running().map(|period| period.reason)
    }

    fn running(&self) -> Option<PausePeriod> {
        self.last.filter(|period| period.ended.is_none())
    }

    /// Returns the pause that runs, or after which the voters have had no time to respond.
    fn recent(&self, at: PauseMoment) -> Option<PausePeriod> {
        let is_recent = |end| at.now - end < LEASES_BETWEEN_PAUSES * at.lease;
        self.last.filter(|it| it.ended.is_none_or(is_recent))
    }

    /// Returns whether a majority may be silent only because this leader has paused.
    pub(super) fn explains_silence(&self, at: PauseMoment) -> bool {
        self.recent(at)
            .is_some_and(|period| period.reason != PauseReason::LostQuorum)
    }

    /// Returns whether a pause may begin. It stops all requests that need a leader, so one that is
    /// likely to fail is repeated rarely.
    pub(super) fn may_begin(
        &self,
        reason: PauseReason,
        succession: Succession,
        at: PauseMoment,
    ) -> bool {
        if self.recent(at).is_some_and(|period| period.term == at.term) {
            return false;
        }
        let interval = MIN_PAUSE_INTERVAL.max(4 * reason.longest_pause(at.lease));
        let outage = self.last_outage.filter(|it| at.now - it.began < interval);
        match (reason, succession) {
            // The leader serves nothing, so the pause costs nothing.
            (PauseReason::LostQuorum, _) => true,
            (_, Succession::Impossible) => false,
            (PauseReason::StalledDisk, Succession::Possible) => true,
            (PauseReason::StalledDisk | PauseReason::SlowLinks, _) => {
                outage.is_none_or(|period| period.term != at.term)
            }
            (PauseReason::StalledCommits, Succession::Possible) => outage.is_none(),
            // The only follower that is left may be slow, or may be catching up.
            (PauseReason::StalledCommits, Succession::Uncertain) => false,
        }
    }

    pub(super) fn begin(&mut self, reason: PauseReason, at: PauseMoment) {
        self.last = Some(PausePeriod {
            reason,
            term: at.term,
            began: at.now,
            ended: None,
        });
        if reason != PauseReason::LostQuorum {
            self.last_outage = self.last;
        }
    }

    /// Returns whether the running pause has outlasted its term or its longest time.
    pub(super) fn has_run_out(&self, at: PauseMoment) -> bool {
        self.running().is_some_and(|period| {
            let longest = period.reason.longest_pause(at.lease);
            period.term != at.term || at.now - period.began >= longest
        })
    }

    pub(super) fn end(&mut self, at: PauseMoment) {
        if self.reason() == Some(PauseReason::LostQuorum) && !self.has_run_out(at) {
            // The quorum has returned, so the next pause need not wait for it.
            self.last = None;
        } else if let Some(period) = &mut self.last {
            period.ended.get_or_insert(at.now);
        }
    }
}

#[cfg(test)]
mod tests {
    use conclave_base::runtime::clock;

    use super::PauseReason::{LostQuorum, SlowLinks, StalledCommits, StalledDisk};
    use super::Succession::{Impossible, Possible, Uncertain};
    use super::*;

    /// Returns the periods of the first minute in which the leader pauses, in tenths of a second.
    /// The reason holds all the time, and no other voter is elected.
    fn pauses(reason: PauseReason, succession: Succession) -> Vec<(u32, u32)> {
        let (start, mut pause, mut periods) = (clock::now(), LeaderPause::default(), Vec::new());
        let mut began = 0;
        for tenth in 0..600 {
            let at = moment(start + tenth * Duration::from_millis(100), 1);
            if pause.has_run_out(at) {
                pause.end(at);
                periods.push((began, tenth));
            }
            if pause.may_begin(reason, succession, at) {
                pause.begin(reason, at);
                began = tenth;
            }
        }
        periods
    }

    fn moment(now: Instant, term: u64) -> PauseMoment {
        let lease = Duration::from_millis(800);
        PauseMoment { now, term, lease }
    }

    #[test]
    fn a_pause_that_is_likely_to_fail_repeats_after_30_s() {
        for (reason, succession) in [
            (StalledCommits, Possible),
            (SlowLinks, Possible),
            (SlowLinks, Uncertain),
            (StalledDisk, Uncertain),
        ] {
            let expected = [(0, 48), (300, 348)];
            assert_eq!(pauses(reason, succession), expected, "{reason:?}");
        }
    }

    #[test]
    fn a_leader_that_serves_nothing_alternates_between_pauses_and_heartbeats() {
        assert_eq!(pauses(LostQuorum, Uncertain)[..2], [(0, 24), (48, 72)]);
        assert_eq!(pauses(StalledDisk, Possible)[..2], [(0, 48), (72, 120)]);
    }

    #[test]
    fn a_leader_without_a_successor_does_not_pause() {
        assert_eq!(pauses(StalledCommits, Uncertain), []);
        for reason in [StalledDisk, SlowLinks, StalledCommits] {
            assert_eq!(pauses(reason, Impossible), [], "{reason:?}");
        }
    }

    #[test]
    fn a_new_term_ends_a_pause_and_allows_the_next() {
        let (now, mut pause) = (clock::now(), LeaderPause::default());
        pause.begin(SlowLinks, moment(now, 1));
        assert!(!pause.has_run_out(moment(now, 1)));
        assert!(pause.has_run_out(moment(now, 2)));
        pause.end(moment(now, 2));
        assert!(pause.may_begin(SlowLinks, Possible, moment(now, 2)));
        assert!(!pause.may_begin(StalledCommits, Possible, moment(now, 2)));
    }

    #[test]
    fn a_quorum_that_returns_delays_no_other_pause_and_explains_no_silence() {
        let (now, mut pause) = (clock::now(), LeaderPause::default());
        pause.begin(LostQuorum, moment(now, 1));
        assert!(!pause.explains_silence(moment(now, 1)));
        let later = moment(now + Duration::from_secs(1), 1);
        pause.end(later);
        assert!(pause.may_begin(StalledCommits, Possible, later));
        pause.begin(StalledCommits, later);
        assert!(pause.explains_silence(later));
    }
}
