//! Samples the signs that a leader is unfit, and pauses it for the most serious reason.

use std::time::{Duration, Instant};

use conclave_base::runtime::clock;
use conclave_shared::MarkKind;

use super::pause::{LeaderPause, PauseMoment, PauseReason, Succession};
use super::quorum_rounds::QuorumWatch;
use super::stalled_apply::ApplyWatch;
use super::stalled_commits::CommitWatch;
use crate::node::consensus::Facts;
use crate::node::health::table;
use crate::node::{Node, ServiceError};
use crate::raft::NodeId;
use crate::raft::timeouts::{MAX_SUCCESSOR_SYNC, slowest_quorum_round};

/// Leases for which an unfit node leaves elections to others: enough for two elections.
const DEFERS_FOR_LEASES: u32 = 6;

/// The samples that decide whether this node is fit to lead.
#[derive(Debug, Default)]
pub(in crate::node) struct Fitness {
    commits: CommitWatch,
    apply: ApplyWatch,
    quorum: QuorumWatch,
    /// The leader cannot sync or apply.
    is_disk_stalled: bool,
    /// When this node last knew a leader.
    leader_seen: Option<Instant>,
    pause: LeaderPause,
}

impl Fitness {
    /// Returns the reasons for a pause that hold now, the most serious first.
    fn reasons(&self, now: Instant) -> impl Iterator<Item = PauseReason> + use<> {
        let is_lost = self.quorum.is_lost();
        let is_late = self.quorum.is_late();
        let is_stalled = self.commits.stalled_for(now).is_some();
        let reasons = [
            self.is_disk_stalled.then_some(PauseReason::StalledDisk),
            is_late.then_some(PauseReason::SlowLinks),
            is_lost.then_some(PauseReason::LostQuorum),
            is_stalled.then_some(PauseReason::StalledCommits),
        ];
        reasons.into_iter().flatten()
    }
}

impl Node {
    /// Begins or ends this leader's pause, and returns whether it should send heartbeats. Call
    /// frequently, on every node.
    pub(in crate::node) fn check_fitness(&self, facts: &Facts) -> bool {
        let at = PauseMoment {
            now: clock::now(),
            term: facts.term,
            lease: self.0.consensus.longest_lease(),
        };
        let mut fitness = self.0.fitness.lock();
        self.sample_apply(&mut fitness, at.now);
        if !self.is_leader(facts) {
            self.stop_leading(&mut fitness, at);
            return false;
        }
        self.sample_quorum(&mut fitness, facts, at);
        self.sample_disk(&mut fitness, at.now);
        match fitness.pause.reason() {
            Some(reason) => self.resume_if_due(&mut fitness, reason, at),
            None => self.pause_if_due(&mut fitness, facts, at),
        }
        fitness.pause.reason().is_none()
    }

    fn pause_if_due(&self, fitness: &mut Fitness, facts: &Facts, at: PauseMoment) {
        let may_begin = |it: &PauseReason| fitness.pause.may_begin(*it, self.succession(facts), at);
        if let Some(reason) = fitness.reasons(at.now).find(may_begin) {
            self.report_pause(reason);
            fitness.pause.begin(reason, at);
            self.0.consensus.send_heartbeats(false);
        }
    }

    fn resume_if_due(&self, fitness: &mut Fitness, reason: PauseReason, at: PauseMoment) {
        let still_holds = fitness.reasons(at.now).any(|it| it == reason);
        if still_holds && !fitness.pause.has_run_out(at) {
            return;
        }
        self.resume(fitness, at);
        // Slow links also cause short losses of the quorum, which must not hide them.
        if reason != PauseReason::LostQuorum {
            fitness.quorum = QuorumWatch::default();
            tracing::warn!("no other voter has taken over: this node remains the leader");
        }
    }

    fn resume(&self, fitness: &mut Fitness, at: PauseMoment) {
        if fitness.pause.reason().is_some() {
            fitness.pause.end(at);
            self.0.consensus.send_heartbeats(true);
        }
    }

    fn stop_leading(&self, fitness: &mut Fitness, at: PauseMoment) {
        self.resume(fitness, at);
        fitness.quorum = QuorumWatch::default();
        fitness.commits = CommitWatch::default();
        let was_stalled = std::mem::take(&mut fitness.is_disk_stalled);
        if was_stalled || self.0.consensus.syncs().stalled_for().is_some() {
            self.0.consensus.abandon_proposals();
        }
    }

    fn report_pause(&self, reason: PauseReason) {
        if reason == PauseReason::SlowLinks {
            tracing::warn!(
                "a majority needs more than {:?} to answer this leader. Check its links. If \
                 all nodes are that far apart, raise -round-trip",
                slowest_quorum_round(self.0.options.raft.lease())
            );
        }
        let advantage = match reason {
            // The loss of the quorum is logged once, and this pause repeats every few seconds.
            PauseReason::LostQuorum => return,
            PauseReason::StalledDisk => "a working disk",
            PauseReason::SlowLinks | PauseReason::StalledCommits => "better links",
        };
        tracing::warn!("pausing heartbeats so that a voter with {advantage} can take over");
    }

    /// Samples the voters' responses, and the commits that they should bring.
    fn sample_quorum(&self, fitness: &mut Fitness, facts: &Facts, at: PauseMoment) {
        let lease = self.0.options.raft.lease();
        let answered = self.0.consensus.last_quorum_answer();
        if let Some(age) = answered {
            fitness.quorum.sample_round(age, lease, at.now);
        }
        let lost_for = answered.or_else(|| self.led_for()).unwrap_or_default();
        let followers = self.0.consensus.followers().into_iter();
        let voters = followers.filter(|follower| facts.voters.contains(&follower.id));
        let newest = voters.filter_map(|voter| voter.last_ack).min();
        fitness
            .quorum
            .sample_minority(lost_for, newest, at.lease, at.now);
        let has_quorum = answered.is_some_and(|age| table::has_quorum(age, lease));
        let has_contact = has_quorum || fitness.pause.explains_silence(at);
        self.sample_commits(&mut fitness.commits, facts, has_contact, at.now);
    }

    /// Samples the applied index. A node that cannot apply, or has diverged, campaigns only if no
    /// other voter is elected: its log may be the only one that can win.
    fn sample_apply(&self, fitness: &mut Fitness, now: Instant) {
        let consensus = &self.0.consensus;
        let applied = consensus.published().position().applied_index;
        fitness
            .apply
            .sample(applied, consensus.progress().committed, now);
        if self.facts().leader.is_some() {
            fitness.leader_seen = Some(now);
        }
        let stalled = fitness
            .apply
            .stalled_for(consensus.syncs().last_slow_end(), now);
        let others_may_win = |seen| now - seen < DEFERS_FOR_LEASES * consensus.longest_lease();
        let is_unfit = stalled.is_some() || self.has_diverged();
        consensus.set_unfit_to_lead(is_unfit && fitness.leader_seen.is_some_and(others_may_win));
    }

    /// Checks whether this leader can sync and apply, and logs the start of a stall.
    fn sample_disk(&self, fitness: &mut Fitness, now: Instant) {
        let syncs = self.0.consensus.syncs();
        let sync = syncs.stalled_for();
        let apply = fitness.apply.stalled_for(syncs.last_slow_end(), now);
        let stalled = sync.or(apply);
        let was_stalled = std::mem::replace(&mut fitness.is_disk_stalled, stalled.is_some());
        if let Some(time) = stalled.filter(|_| !was_stalled) {
            let work = if sync.is_some() { "sync" } else { "apply" };
            tracing::warn!(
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
            let fitness = self.0.fitness.lock();
            // A follower also pauses applying while it installs a snapshot.
            fitness
                .apply
                .stalled_for(syncs.last_slow_end(), clock::now())
                .filter(|_| fitness.is_disk_stalled)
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
        self.0.fitness.lock().commits.stalled_for(clock::now())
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
        let health = self.member_health();
        if !consensus.is_quorum(&able.clone().collect()) {
            Succession::Impossible
        } else if consensus.is_quorum(&able.filter(|id| health.of(*id).is_reachable).collect()) {
            Succession::Possible
        } else {
            Succession::Uncertain
        }
    }

    pub(super) fn waits_for_sync(&self, id: NodeId) -> bool {
        let syncs = self.0.consensus.syncs();
        let running = if id == self.0.consensus.id() {
            syncs.own_report().running
        } else {
            syncs.running_on(id)
        };
        running >= MAX_SUCCESSOR_SYNC
    }
}
