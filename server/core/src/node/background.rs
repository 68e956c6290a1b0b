//! Background tasks of every node: log state changes, maintain the membership, build snapshots,
//! purge the log, advance log time, compare replicas, and renew lock sessions and leases.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use conclave_base::runtime::{self, Task, clock};

use super::Node;
use super::consensus::Facts;
use super::consensus::log_purge::LogPurger;
use super::health::table;
use super::members::tasks::LoggedMembers;
use crate::raft::{Member, NodeId};

/// Interval between runs of the periodic tasks.
const TASK_INTERVAL: Duration = Duration::from_millis(250);
/// How often a node without a leader checks that it is still a member.
const MEMBER_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A node's background tasks. Dropping this value stops them.
#[derive(Debug)]
pub struct BackgroundTasks {
    _facts: Task,
    _duties: Task,
    _purges: Task,
    _ticks: Task,
    _beats: Task,
    _claims: [Task; 3],
    _renewals: Task,
    _comparisons: [Task; 2],
    _quiet_snapshots: Task,
    _leader_contact: Task,
    _format: Task,
    _erasure: Task,
}

impl BackgroundTasks {
    /// Starts the tasks. `members_changed` is called with every new membership.
    #[must_use]
    pub fn start(
        node: &Node,
        members_changed: impl Fn(BTreeMap<NodeId, Member>) + Send + Sync + 'static,
    ) -> Self {
        let facts = follow_facts(node.clone(), members_changed);
        Self {
            _facts: runtime::spawn(facts),
            _duties: runtime::spawn(duties(node.clone())),
            _purges: runtime::spawn(keep_purging(node.clone())),
            _ticks: runtime::spawn(super::leader::expiry::keep_ticking(node.clone())),
            _beats: runtime::spawn(keep_beating(node.clone())),
            _renewals: runtime::spawn(node.clone().keep_renewing()),
            _leader_contact: runtime::spawn(super::watch::follow_leader_contact(node.clone())),
            _format: runtime::spawn(node.clone().settle_format()),
            _erasure: runtime::spawn(node.clone().keep_erasing()),
            _comparisons: [
                runtime::spawn(node.clone().keep_comparing()),
                runtime::spawn(node.clone().keep_comparing_read_replicas()),
            ],
            _quiet_snapshots: runtime::spawn(node.clone().snapshot_when_quiet()),
            _claims: [
                runtime::spawn(super::locks::follow_claims(node.clone())),
                runtime::spawn(super::locks::keep_claims(node.clone())),
                runtime::spawn(super::locks::poll_for_waiters(node.clone())),
            ],
        }
    }
}

/// Sends the leader's heartbeats and samples follower and apply progress. This is a separate task
/// because a membership change can block the `duties` task. openraft's own heartbeats are too rare,
/// because it uses one setting for both their interval and their timeout.
async fn keep_beating(node: Node) {
    let consensus = &node.0.consensus;
    loop {
        runtime::sleep(node.0.options.raft.heartbeat).await;
        node.watch_for_pauses();
        node.note_applied();
        node.notice_later_term();
        let facts = consensus.facts();
        if node.is_leader(&facts) {
            node.attend(&facts);
            node.note_own_round();
        }
        if node.check_fitness(&facts)
            && let Err(error) = consensus.beat().await
        {
            return tracing::debug!(%error, "raft has stopped");
        }
    }
}

/// Tracks and logs leadership and membership changes.
async fn follow_facts(node: Node, members_changed: impl Fn(BTreeMap<NodeId, Member>)) {
    let consensus = &node.0.consensus;
    let mut changes = consensus.fact_changes();
    let mut before = consensus.facts();
    members_changed(before.members.clone());
    loop {
        let goes_on = consensus.next_facts(&mut changes).await;
        let now = consensus.facts();
        if now.members != before.members {
            members_changed(now.members.clone());
        }
        node.note_election(&now);
        node.0.watches.wake();
        report(&node, &before, &now);
        before = now;
        if !goes_on {
            return;
        }
    }
}

fn report(node: &Node, before: &Facts, now: &Facts) {
    let (name, metrics) = (node.name(), &node.0.options.metrics);
    let leader = |facts: &Facts| facts.leader.as_ref().map(|leader| leader.name.clone());
    let term = now.term;
    match (leader(before), leader(now)) {
        (old, Some(new)) if old.as_ref() != Some(&new) || before.term != term => {
            let own = if *new == *name { ", this node" } else { "" };
            tracing::info!(raft.term = term, leader = %new, "leader of term {term} is `{new}`{own}");
            metrics.leader_changed();
        }
        (Some(old), None) => {
            tracing::warn!(raft.term = term, "lost the leader `{old}`");
            node.note_lost_leader(&old);
        }
        _ => {}
    }
    let mark_member = |member: &Member, change: &str| {
        node.note_member_change((before, now), &member.name, change);
    };
    for (id, member) in &now.members {
        let (was, is) = (before.voters.contains(id), now.voters.contains(id));
        if is && !was {
            tracing::info!(node.id = id, "`{}` is a voter, id {id}", member.name);
            mark_member(member, "is a voter");
        } else if !is && !before.members.contains_key(id) {
            let kind = if node.0.consensus.is_read_replica(*id) {
                "read replica"
            } else {
                "learner"
            };
            tracing::info!(node.id = id, "`{}` is a {kind}, id {id}", member.name);
            mark_member(member, &format!("is a {kind}"));
        }
    }
    for (id, member) in before
        .members
        .iter()
        .filter(|(id, _)| !now.members.contains_key(id))
    {
        tracing::info!(
            node.id = id,
            "`{}`, id {id}, is no longer a member",
            member.name
        );
        if now.members.values().any(|it| it.name == member.name) {
            mark_member(member, "has rejoined under a new id");
        } else {
            mark_member(member, "is no longer a member");
        }
    }
}

/// The last logged state, so that only changes are logged.
#[derive(Debug, Default)]
struct LoggedStatus {
    quorum: bool,
    leader: bool,
    caught_up: bool,
    memory_full: bool,
    members: LoggedMembers,
    /// Time of the last removal check, and how many checks in a row reported this node as removed.
    removal_checked_at: Option<Instant>,
    denied: u8,
}

/// Purges the log. This is a separate task because a disk that fills up needs that at once, and a
/// handover or a membership change can block the `duties` task.
async fn keep_purging(node: Node) {
    let consensus = &node.0.consensus;
    let mut purger = LogPurger::new(consensus.clone(), node.0.options.raft);
    loop {
        let slowest_follower = node
            .member_health()
            .followers()
            .filter(|(follower, health)| health.is_reachable && consensus.has_room(follower.id))
            .map(|(follower, _)| follower.match_index)
            .min();
        purger.purge(slowest_follower).await;
        runtime::sleep(TASK_INTERVAL).await;
    }
}

async fn duties(node: Node) {
    let mut logged = LoggedStatus::default();
    let mut announced_in = None;
    loop {
        let facts = node.facts();
        if node.is_leader(&facts) {
            node.report_quorum(&mut logged);
            node.report_members(&facts, &mut logged.members);
            node.hand_over_if_diverged(&facts).await;
            node.make_way(&facts).await;
            if node.check_disk_space(&facts).is_ok() {
                node.keep_membership().await;
            }
        } else {
            logged.members = LoggedMembers::default();
            node.report_following(&facts, &mut logged);
            node.check_for_removal(&facts, &mut logged).await;
        }
        // Check after each membership change: catching up can replay this node's old addresses.
        if announced_in != Some(facts.version) && node.announce_addresses().await {
            announced_in = Some(facts.version);
        }
        node.report_memory(&facts, &mut logged.memory_full);
        node.keep_snapshot().await;
        runtime::sleep(TASK_INTERVAL).await;
    }
}

impl Node {
    /// Stops acting as the leader while Raft's task is still syncing the vote of a later term.
    fn notice_later_term(&self) {
        let consensus = &self.0.consensus;
        let facts = consensus.facts();
        if self.is_leader(&facts) && consensus.has_left_term(facts.term) {
            consensus.refresh_facts();
            self.note_election(&consensus.facts());
        }
    }

    fn report_quorum(&self, logged: &mut LoggedStatus) {
        (logged.leader, logged.caught_up) = (true, true);
        let lease = self.0.options.raft.lease();
        match self.0.consensus.quorum_age() {
            Some(age) if !table::has_quorum(age, lease) && logged.quorum => {
                logged.quorum = false;
                tracing::warn!("lost the quorum: no majority has answered for {age:?}");
            }
            Some(age) if table::has_quorum(age, lease) && !logged.quorum => {
                logged.quorum = true;
                tracing::info!("this leader has a quorum and accepts writes");
            }
            _ => {}
        }
    }

    fn report_following(&self, facts: &Facts, logged: &mut LoggedStatus) {
        logged.quorum = false;
        let hears = facts.leader.is_some();
        if logged.leader && !hears {
            tracing::warn!(
                "no contact with a leader: serving only `stale` reads until one is elected"
            );
        }
        if logged.leader != hears {
            self.0.watches.wake();
        }
        logged.leader = hears;
        let applied = self.0.consensus.published().position().applied_index;
        match self.contact().leaders_commit().filter(|_| hears) {
            Some(commit) if applied >= commit && !logged.caught_up => {
                logged.caught_up = true;
                tracing::info!("caught up with the leader at log index {applied}");
            }
            Some(commit) if table::is_far_behind(applied, commit) && logged.caught_up => {
                logged.caught_up = false;
                let behind = commit - applied;
                tracing::warn!("{behind} log entries behind the leader");
            }
            _ => {}
        }
    }

    /// A node without leader contact may have been removed without being notified.
    async fn check_for_removal(&self, facts: &Facts, logged: &mut LoggedStatus) {
        if facts.leader.is_some() || self.is_removed() {
            logged.denied = 0;
            return;
        }
        if logged
            .removal_checked_at
            .is_none_or(|at| clock::since(at) >= MEMBER_CHECK_INTERVAL)
        {
            logged.removal_checked_at = Some(clock::now());
            self.query_own_membership(&mut logged.denied).await;
        }
    }

    async fn keep_snapshot(&self) {
        let least_bytes = self.0.options.raft.snapshot_log_bytes;
        let due = self.0.consensus.is_snapshot_due(least_bytes);
        // Postponed until there is enough disk space.
        let due = due && self.0.consensus.has_room_for_snapshot();
        if due && let Err(error) = self.0.consensus.build_snapshot().await {
            tracing::warn!(%error, "cannot start a snapshot");
        }
    }
}
