//! Replaces a leader that cannot commit, sync, apply or keep its lease, although a majority
//! responds to heartbeats. Its links may be slow or drop large packets, or its disk may hang.
//!
//! The leader logs a warning and goes silent for a few election timeouts: it sends no heartbeats or
//! entries, and refuses writes and reads that need a leader. When its lease expires, the others elect
//! a new leader. A leadership transfer would not work, because openraft requires the successor to
//! have the whole log. The leader resumes if no voter takes over, if its disk recovers, or if the
//! entries that it had already sent are committed.

use std::time::{Duration, Instant};

use conclave_shared::MarkKind;
use parking_lot::Mutex;

use super::late_quorum::{Lateness, QuorumWatch};
use super::stalled_apply::ApplyWatch;
use crate::mutants::{self, Mutant};
use crate::node::consensus::Facts;
use crate::node::{Node, ServiceError};
use crate::raft::NodeId;
use crate::raft::timeouts::{COMMIT_STALL, MAX_SUCCESSOR_SYNC};
use crate::runtime::clock;

/// The name by which `-log` selects these messages.
const LOG_TARGET: &str = "conclave_server::node::health::stalled_commits";

/// Minimum time between the starts of two heartbeat pauses; raised to four times the length of a
/// pause if that is longer. `CommitWatch::may_fall_silent` has the exceptions.
const SILENT_AGAIN_AFTER: Duration = Duration::from_secs(30);
/// Length of a heartbeat pause, in election timeouts. Allows for two elections, in case the first
/// fails.
const SILENT_FOR: u32 = 6;
/// Grace period for a majority to respond after heartbeats resume.
const ANSWERS_AFTER: Duration = Duration::from_secs(3);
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

#[derive(Debug, Clone, Copy)]
struct SilentPeriod {
    term: Option<u64>,
    began: Instant,
    ended: Option<Instant>,
    /// The pause began because the leader could not sync or apply.
    is_for_disk: bool,
}

/// Whether the other voters could form a majority without this leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Succession {
    Impossible,
    /// Only with voters that this leader cannot reach. They may be dead, or may reach each other.
    Uncertain,
    Possible,
}

/// Stall detection state, used while this node is the leader.
#[derive(Debug, Default)]
pub(in crate::node) struct Commits {
    watch: Mutex<CommitWatch>,
}

/// Tracks the leader's commit progress.
#[derive(Debug, Default)]
struct CommitWatch {
    log: Option<LeadersLog>,
    /// Since when entries have been pending without progress.
    waits_since: Option<Instant>,
    looked: Option<Instant>,
    /// The most recent heartbeat pause.
    silence: Option<SilentPeriod>,
    is_reported: bool,
    /// Extra time that commits may take because disks are slow.
    allowance: Duration,
    apply: ApplyWatch,
    quorum: QuorumWatch,
    /// When this node last knew a leader.
    leader_seen: Option<Instant>,
    /// The leader cannot sync or apply.
    is_disk_stalled: bool,
}

impl CommitWatch {
    /// Samples the log. `last` is its last index; `has_quorum_contact` is true while a majority
    /// responds.
    fn look(&mut self, log: LeadersLog, last: u64, has_quorum_contact: bool, now: Instant) {
        let looked = self.looked.replace(now);
        let has_looked = looked.is_some_and(|at| now.duration_since(at) < LOOKED_AWAY);
        let is_same = self.log.replace(log) == Some(log);
        // Missing responses are expected while heartbeats are paused.
        let has_quorum_contact = has_quorum_contact || self.was_silent(now);
        let waits = has_looked && is_same && has_quorum_contact && log.committed < last;
        self.waits_since = waits.then(|| self.waits_since.unwrap_or(now));
    }

    /// Returns how long commits have been stalled, or `None` below the stall threshold.
    fn stalled_for(&self, now: Instant) -> Option<Duration> {
        let time = now.saturating_duration_since(self.waits_since?);
        (time >= COMMIT_STALL + self.allowance).then_some(time)
    }

    fn is_silent(&self) -> bool {
        self.silence.is_some_and(|silence| silence.ended.is_none())
    }

    fn was_silent(&self, now: Instant) -> bool {
        self.silence.is_some_and(|silence| {
            let ended = silence.ended;
            ended.is_none_or(|at| now.saturating_duration_since(at) < ANSWERS_AFTER)
        })
    }

    /// Returns whether a new heartbeat pause of length `most` may begin. A pause stops all reads
    /// that need a leader, so one that is likely to fail is repeated rarely.
    fn may_fall_silent(&self, succession: Succession, most: Duration, now: Instant) -> bool {
        let interval = SILENT_AGAIN_AFTER.max(4 * most);
        let recent = self
            .silence
            .filter(|silence| now - silence.began < interval);
        let takes_no_writes =
            self.is_disk_stalled || self.quorum.lateness == Lateness::TooLateForWrites;
        match succession {
            Succession::Impossible => false,
            // The only follower that is left may be slow, or may be catching up.
            Succession::Uncertain if !takes_no_writes => false,
            Succession::Possible if self.is_disk_stalled => !self.was_silent(now),
            _ => recent.is_none_or(|silence| takes_no_writes && silence.term != self.term()),
        }
    }

    /// Returns whether the leader should give way even if entries are being committed.
    fn is_unfit(&self) -> bool {
        self.is_disk_stalled || (self.quorum.is_late() && !mutants::is(Mutant::LateQuorumIgnored))
    }

    fn term(&self) -> Option<u64> {
        self.log.map(|log| log.term)
    }

    fn fall_silent(&mut self, now: Instant) {
        self.silence = Some(SilentPeriod {
            term: self.term(),
            began: now,
            ended: None,
            is_for_disk: self.is_disk_stalled,
        });
    }

    /// Returns whether heartbeats must resume: the pause has lasted `most`, or the stall is over.
    fn must_speak(&self, most: Duration, now: Instant) -> bool {
        let lasted = |silence: SilentPeriod| now.saturating_duration_since(silence.began) >= most;
        // Entries that a stalled disk has delayed are not sent, and so not committed, during the pause.
        let is_for_disk = self.silence.is_some_and(|silence| silence.is_for_disk);
        let is_over = (is_for_disk || self.waits_since.is_none()) && !self.is_unfit();
        self.is_silent() && (is_over || self.silence.is_some_and(lasted))
    }

    fn speak(&mut self, now: Instant) {
        self.quorum = QuorumWatch::default();
        if let Some(silence) = &mut self.silence {
            silence.ended.get_or_insert(now);
        }
    }
}

impl Node {
    /// Checks for a stall and returns whether this node should send heartbeats. Call
    /// frequently.
    pub(in crate::node) fn mind_commits(&self, facts: &Facts) -> bool {
        let now = clock::now();
        let mut watch = self.0.commits.watch.lock();
        self.sample_apply(&mut watch, now);
        if !self.is_leader(facts) {
            if watch.is_silent() {
                watch.speak(now);
                self.0.consensus.send_heartbeats(true);
            }
            (watch.waits_since, watch.is_reported) = (None, false);
            watch.quorum = QuorumWatch::default();
            let was_stalled = std::mem::take(&mut watch.is_disk_stalled);
            if was_stalled || self.0.consensus.syncs().stalled_for().is_some() {
                self.0.consensus.abandon_proposals();
            }
            return false;
        }
        let (log, last) = self.leaders_log(facts);
        watch.allowance = self.0.consensus.syncs().allowance();
        let lease = self.0.options.raft.lease();
        let answered = self.0.consensus.last_quorum_answer();
        watch.look(log, last, answered.is_some_and(|age| age <= lease), now);
        self.sample_disk(&mut watch, now);
        if let Some(age) = answered {
            let bytes = self.0.consensus.published().applied_bytes();
            watch.quorum.sample(age, bytes, lease, now);
        }
        let most = SILENT_FOR * self.0.consensus.longest_lease();
        if watch.must_speak(most, now) {
            watch.speak(now);
            self.0.consensus.send_heartbeats(true);
            tracing::warn!(target: LOG_TARGET, "no other voter has taken over: this node remains the leader");
        }
        let stalled = watch.stalled_for(now);
        if std::mem::replace(&mut watch.is_reported, stalled.is_some()) != stalled.is_some() {
            match stalled {
                Some(time) => self.report_stall(facts, last - log.committed, time),
                None => tracing::info!(target: LOG_TARGET, "log entries are committed again"),
            }
        }
        if (stalled.is_some() || watch.is_unfit())
            && watch.may_fall_silent(self.succession(facts), most, now)
        {
            if watch.quorum.is_late() {
                tracing::warn!(
                    target: LOG_TARGET,
                    "a majority needs more than {:?} to answer this leader. Check its links. If \
                     all nodes are that far apart, raise -round-trip",
                    lease / 2
                );
            }
            let advantage = if watch.is_disk_stalled {
                "a working disk"
            } else {
                "better links"
            };
            tracing::warn!(target: LOG_TARGET, "pausing heartbeats so that a voter with {advantage} can take over");
            watch.fall_silent(now);
            self.0.consensus.send_heartbeats(false);
        }
        !watch.is_silent()
    }

    /// Samples the applied index. A node that cannot apply campaigns only if no other voter is
    /// elected: its log may be the only one that can win.
    fn sample_apply(&self, watch: &mut CommitWatch, now: Instant) {
        let consensus = &self.0.consensus;
        let applied = consensus.published().position().applied_index;
        watch
            .apply
            .sample(applied, consensus.progress().committed, now);
        if self.facts().leader.is_some() {
            watch.leader_seen = Some(now);
        }
        let stalled = watch
            .apply
            .stalled_for(consensus.syncs().last_slow_end(), now);
        let others_may_win = |seen| now - seen < SILENT_FOR * consensus.longest_lease();
        consensus
            .set_unfit_to_lead(stalled.is_some() && watch.leader_seen.is_some_and(others_may_win));
    }

    /// Checks whether this leader can sync and apply, and logs the start of a stall.
    fn sample_disk(&self, watch: &mut CommitWatch, now: Instant) {
        let syncs = self.0.consensus.syncs();
        let sync = syncs
            .stalled_for()
            .filter(|_| !mutants::is(Mutant::StalledSyncIgnored));
        let apply = watch.apply.stalled_for(syncs.last_slow_end(), now);
        let stalled = sync.or(apply.filter(|_| !mutants::is(Mutant::StalledApplyIgnored)));
        let was_stalled = std::mem::replace(&mut watch.is_disk_stalled, stalled.is_some());
        if let Some(time) = stalled.filter(|_| !was_stalled) {
            let work = if sync.is_some() { "sync" } else { "apply" };
            tracing::warn!(
                target: LOG_TARGET,
                "this leader could not {work} its log for {time:.0?}, and makes way if the other \
                 voters can form a majority. Check its disk"
            );
            let text = format!("{} cannot {work} its log", self.name());
            self.0.options.metrics.mark(MarkKind::Leader, text);
        }
    }

    /// Returns how long a sync of the log has made no progress, or on the leader also applying.
    /// `None` for the first 5 s, and while a slow disk makes progress.
    #[must_use]
    pub fn disk_stalled_for(&self) -> Option<Duration> {
        let syncs = self.0.consensus.syncs();
        syncs.stalled_for().or_else(|| {
            let watch = self.0.commits.watch.lock();
            // A follower also pauses applying while it installs a snapshot.
            watch
                .apply
                .stalled_for(syncs.last_slow_end(), clock::now())
                .filter(|_| watch.is_disk_stalled)
        })
    }

    /// Fails with `NoLeader` while this leader has paused its heartbeats to let another voter take
    /// over.
    pub(in crate::node) fn check_not_silent(&self) -> Result<(), ServiceError> {
        match self.0.consensus.has_paused_heartbeats() {
            true => Err(self.no_leader(
                "the leader cannot commit and is waiting for another voter to take over",
            )),
            false => Ok(()),
        }
    }

    /// Returns how long this leader's commits have been stalled; see
    /// [`conclave_shared::NodeStatus::commit_stalled_ms`].
    pub(in crate::node) fn commit_stalled_for(&self) -> Option<Duration> {
        self.0.commits.watch.lock().stalled_for(clock::now())
    }

    fn leaders_log(&self, facts: &Facts) -> (LeadersLog, u64) {
        let progress = self.0.consensus.progress();
        let followers = self.0.consensus.followers();
        let matched = followers
            .iter()
            .filter(|follower| facts.voters.contains(&follower.id))
            .map(|follower| follower.match_index);
        let mut matched: Vec<_> = matched.chain([progress.last_log]).collect();
        matched.sort_unstable_by(|one, other| other.cmp(one));
        let log = LeadersLog {
            term: facts.term,
            committed: progress.committed,
            on_majority: matched.get(facts.voters.len() / 2).copied().unwrap_or(0),
        };
        (log, progress.last_log)
    }

    /// Counts the other voters whose last report showed a working disk with space.
    fn succession(&self, facts: &Facts) -> Succession {
        let consensus = &self.0.consensus;
        let others = facts
            .voters
            .iter()
            .copied()
            .filter(|id| *id != consensus.id());
        let able = others.filter(|id| consensus.has_room(*id) && !self.waits_for_sync(*id));
        if !consensus.is_quorum(&able.clone().collect()) {
            Succession::Impossible
        } else if consensus.is_quorum(&able.filter(|id| self.answers(*id)).collect()) {
            Succession::Possible
        } else {
            Succession::Uncertain
        }
    }

    fn waits_for_sync(&self, id: NodeId) -> bool {
        let syncs = self.0.consensus.syncs();
        let running = if id == self.0.consensus.id() {
            syncs.own_report().running
        } else {
            syncs.running_on(id)
        };
        running >= MAX_SUCCESSOR_SYNC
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

    const LOOK: Duration = Duration::from_millis(50);
    const SILENCE: Duration = Duration::from_secs(5);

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

    #[test]
    fn a_silence_ends_with_a_commit_or_in_time_and_begins_no_sooner_than_30_s_after_the_last() {
        let mut commits = CommitWatch::default();
        let stuck = |_| (log(99, 99), true);
        let now = watch(&mut commits, clock::now(), 2 * COMMIT_STALL, stuck);
        assert!(
            commits.may_fall_silent(Succession::Possible, SILENCE, now)
                && !commits.must_speak(SILENCE, now)
        );
        commits.fall_silent(now);
        // The stall is still tracked although the responses have stopped.
        let silent = |_| (log(99, 99), false);
        let later = watch(&mut commits, now, SILENCE - LOOK, silent);
        assert!(!commits.must_speak(SILENCE, later));
        assert!(commits.must_speak(SILENCE, later + LOOK));
        commits.look(log(100, 100), 100, false, later + LOOK / 2);
        assert!(commits.must_speak(SILENCE, later + LOOK / 2));
        commits.speak(later + LOOK);
        assert!(!commits.is_silent() && !commits.must_speak(SILENCE, later + LOOK));
        assert!(!commits.may_fall_silent(
            Succession::Possible,
            SILENCE,
            now + SILENT_AGAIN_AFTER - LOOK
        ));
        assert!(commits.may_fall_silent(Succession::Possible, SILENCE, now + SILENT_AGAIN_AFTER));
    }

    #[test]
    fn a_hung_leader_that_misses_a_voter_pauses_once_in_30_s() {
        let mut commits = CommitWatch::default();
        let now = watch(&mut commits, clock::now(), 2 * COMMIT_STALL, |_| {
            (log(99, 99), true)
        });
        assert!(!commits.may_fall_silent(Succession::Uncertain, SILENCE, now));
        commits.is_disk_stalled = true;
        assert!(commits.may_fall_silent(Succession::Uncertain, SILENCE, now));
        assert!(!commits.may_fall_silent(Succession::Impossible, SILENCE, now));
        commits.fall_silent(now);
        assert!(!commits.must_speak(SILENCE, now + LOOK));
        commits.is_disk_stalled = false;
        assert!(commits.must_speak(SILENCE, now + LOOK), "it has recovered");
        commits.is_disk_stalled = true;
        commits.speak(now + SILENCE);
        let later = now + SILENT_AGAIN_AFTER;
        assert!(commits.may_fall_silent(Succession::Possible, SILENCE, later - LOOK));
        assert!(!commits.may_fall_silent(Succession::Uncertain, SILENCE, later - LOOK));
        assert!(commits.may_fall_silent(Succession::Uncertain, SILENCE, later));
    }
}
