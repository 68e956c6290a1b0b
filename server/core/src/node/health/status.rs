//! Node and cluster status.

use std::collections::BTreeSet;
use std::time::Duration;

use conclave_base::runtime::clock;
use conclave_shared::api::access::SecurityMode;
use conclave_shared::api::backup::BackupStatus;
use conclave_shared::api::cluster::{FollowerProgress, MemberState, QuorumStatus, StateHash};
use conclave_shared::api::multi::MultiSummary;
use conclave_shared::{ClusterStatus, MemberAddress, MemberStatus, NodeStatus, Role};
use conclave_state::{CLUSTER_FORMAT, StateView};
use serde::de::DeserializeOwned;

use super::table::is_dead;
use crate::node::consensus::Facts;
use crate::node::{CallError, Node, NodeStamp, PeerReply, PeerRequest, Reason};
use crate::raft::{Member, NodeId};

/// Longest wait for one member's status.
const MEMBER_WAIT: Duration = Duration::from_millis(800);

/// State machine statistics shown in the status.
struct StateStats {
    applied_index: u64,
    revision: u64,
    oldest_outcome: Option<u64>,
    hash: StateHash,
    keys: u64,
    locks: u64,
    leases: u64,
    format: u8,
    bytes: u64,
}

impl StateStats {
    fn of(view: &StateView) -> Self {
        Self {
            applied_index: view.applied_index,
            revision: view.state.revision(),
            oldest_outcome: view.oldest_outcome,
            hash: StateHash {
                revision: view.state.revision(),
                hash: format!("{:016x}", view.hash()),
            },
            keys: view.state.len() as u64,
            locks: view.state.locks().len() as u64,
            leases: view.state.leases().len() as u64,
            format: view.state.format(),
            bytes: view.state.bytes(),
        }
    }
}

pub(super) type MultiSource = Box<dyn Fn() -> MultiSummary + Send + Sync>;
pub(super) type BackupStatusSource = Box<dyn Fn() -> BackupStatus + Send + Sync>;

impl Node {
    /// Attaches the source of the status's multi-master figures. Later calls are ignored.
    pub fn attach_multi_summary(&self, source: impl Fn() -> MultiSummary + Send + Sync + 'static) {
        drop(self.0.health.multi_summary.set(Box::new(source)));
    }

    /// Attaches the source of the status's `backup`, which must not block. Later calls are ignored.
    pub fn attach_backup_status(&self, source: impl Fn() -> BackupStatus + Send + Sync + 'static) {
        drop(self.0.health.backups.set(Box::new(source)));
    }

    /// Returns this node's status without contacting any peer.
    #[must_use]
    pub fn status(&self) -> NodeStatus {
        let (inner, facts, view) = (&*self.0, self.facts(), self.state_stats());
        let (progress, syncs) = (inner.consensus.progress(), inner.consensus.syncs());
        let (state_comparisons, diverged) = self.state_comparisons(&facts);
        NodeStatus {
            node: inner.name.to_string(),
            id: inner.consensus.id(),
            cluster_id: inner.options.cluster.to_string(),
            env: inner.options.env.clone(),
            role: facts.role,
            term: facts.term,
            leader: self.working_leader(&facts).map(String::from),
            raft_leader: facts.leader.as_ref().map(|leader| leader.name.to_string()),
            suspended: self.suspension(),
            suspended_advice: self.suspension_advice(),
            awaiting_data: !self.has_data(),
            behind: self.is_still_behind(),
            last_log_index: progress.last_log,
            commit_index: progress.committed,
            applied_index: view.applied_index,
            snapshot_index: progress.snapshot,
            purged_index: progress.purged,
            revision: view.revision,
            oldest_revision: inner.consensus.published().events().oldest(),
            oldest_wall_time_ms: self.oldest_wall_ms(),
            oldest_outcome: view.oldest_outcome,
            state_hash: view.hash,
            state_comparisons,
            diverged,
            quorum_ack_age_ms: age(inner.consensus.quorum_age()),
            commit_stalled_ms: age(self.commit_stalled_for()),
            leader_contact_age_ms: age(self.since_leader_contact(&facts)),
            followers: self.follower_progress(&facts),
            members: addresses(&facts),
            read_replicas: self.read_replicas(),
            non_voter: inner.options.non_voter,
            foreign_peers: inner.foreign_peers.shown(),
            strangers: self.strangers(&facts),
            watchers: inner.options.metrics.watchers(),
            locks: view.locks,
            keys: view.keys,
            bytes: view.bytes,
            uptime_ms: clock::millis(clock::since(inner.started)),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            ui_build: inner.options.ui_build.to_owned(),
            read_only: inner.options.read_only,
            round_trip_ms: clock::millis(inner.options.raft.round_trip),
            disk: inner.consensus.disk().status(),
            memory: self.memory_status(&facts),
            multi: inner.health.multi_summary.get().map(|source| source()),
            backup: inner.health.backups.get().map(|source| source()),
            last_sync_us: (syncs.latest().as_micros().try_into().ok()).filter(|us| *us > 0),
            slow_sync_ms: age(Some(syncs.slowest_or_running())).filter(|ms| *ms > 0),
            disk_stalled_ms: age(self.disk_stalled_for()),
            security: self.security_mode(),
            secret_id: inner.options.secret_ids.first().cloned(),
            secret_ids: inner.options.secret_ids.clone(),
            certificate_error: inner.options.metrics.certificate_error(),
            certificate: inner.options.metrics.certificate_validity(),
            login: inner.options.metrics.login().map(|it| it.status()),
            healed: inner.healed.load().as_deref().cloned(),
            demo: inner.options.is_demo,
            joint: facts.joint,
            format: Some(view.format),
            highest_format: Some(CLUSTER_FORMAT),
            erasure: self.erasure_status(),
            leases: view.leases,
            etcd: inner.options.etcd.clone(),
            now_ms: clock::wall_ms(),
        }
    }

    fn suspension_advice(&self) -> Option<String> {
        self.0.suspension.load().as_ref()?.first_step.clone()
    }

    fn state_stats(&self) -> StateStats {
        self.0.consensus.published().read(StateStats::of)
    }

    /// Returns the time since this node heard from its leader; `None` on the leader itself.
    fn since_leader_contact(&self, facts: &Facts) -> Option<Duration> {
        (!self.is_leader(facts)).then(|| self.contact().since_last_contact())?
    }

    fn security_mode(&self) -> SecurityMode {
        if self.0.options.secret_ids.is_empty() {
            SecurityMode::Open
        } else if self.0.options.is_securing {
            SecurityMode::Securing
        } else {
            SecurityMode::Secured
        }
    }

    /// Returns the revision of this node's state.
    #[must_use]
    pub fn revision(&self) -> u64 {
        self.0.consensus.published().position().revision
    }

    #[must_use]
    pub fn stamp(&self) -> NodeStamp {
        NodeStamp {
            cluster: self.0.options.cluster.0,
            id: self.0.consensus.id(),
            term: self.0.consensus.facts().term,
            revision: self.revision(),
        }
    }

    fn follower_progress(&self, facts: &Facts) -> Vec<FollowerProgress> {
        self.member_health()
            .followers()
            .filter_map(|(follower, health)| {
                Some(FollowerProgress {
                    node: facts.members.get(&follower.id)?.name.clone(),
                    id: follower.id,
                    match_index: follower.match_index,
                    last_ack_ms: follower.last_ack.map(clock::millis),
                    silent_ms: clock::millis(health.silence),
                    behind: health.is_behind,
                    in_memory: self.0.peers.is_in_memory(follower.id),
                })
            })
            .collect()
    }

    /// Collects every member's status. An unreachable member does not fail the result.
    pub async fn cluster(&self) -> ClusterStatus {
        let facts = self.facts();
        let asked = facts
            .members
            .iter()
            .map(|(id, member)| self.ask(&facts, *id, member));
        let mut members = futures::future::join_all(asked).await;
        mark_dead(&mut members);
        let voters = facts.voters.len() as u64;
        let behind = behind(&members);
        for member in members.iter_mut().filter(|member| member.reachable) {
            // A stalled disk has no state of its own: clients reject an unknown one.
            let stalled = member.status.as_ref().and_then(|it| it.disk_stalled_ms);
            if stalled.is_some() || behind.contains(&member.address.id) {
                member.state = MemberState::Behind;
            }
        }
        let healthy = members
            .iter()
            .filter(|member| member.state == MemberState::Ok && member.address.voter)
            .count() as u64;
        ClusterStatus {
            leader: self.working_leader(&facts).map(String::from),
            term: facts.term,
            quorum: QuorumStatus::new(voters, healthy),
            members,
        }
    }

    async fn ask(&self, facts: &Facts, id: NodeId, member: &Member) -> MemberStatus {
        let address = address(facts, id, member);
        let answer = if id == self.0.consensus.id() {
            Ok(self.status())
        } else {
            self.ask_peer(id).await
        };
        match answer {
            Ok(status) => MemberStatus {
                address,
                role: Some(status.role),
                read_replica: status.is_read_replica(),
                reachable: true,
                state: MemberState::Ok,
                status: Some(status),
                error: None,
                cause: None,
                last_heard_ms: Some(0),
            },
            Err(reason) => MemberStatus {
                last_heard_ms: self.last_contact_with(facts, id).map(clock::millis),
                address,
                role: None,
                read_replica: self.0.consensus.is_read_replica(id),
                reachable: false,
                state: MemberState::Unreachable,
                status: None,
                error: Some(reason.text),
                cause: reason.cause,
            },
        }
    }

    pub async fn ask_peer(&self, id: NodeId) -> Result<NodeStatus, Reason> {
        let asked = clock::now();
        let status: Result<NodeStatus, Reason> = self.ask_peer_for(id).await;
        self.note_member_history(id, status.as_ref().ok(), asked);
        status
    }

    pub(in crate::node) async fn ask_peer_within(
        &self,
        id: NodeId,
        limit: Duration,
    ) -> Result<NodeStatus, Reason> {
        self.call_for_status(id, limit).await
    }

    /// Returns the fields of a peer's status that `T` has.
    pub(super) async fn ask_peer_for<T: DeserializeOwned>(&self, id: NodeId) -> Result<T, Reason> {
        self.call_for_status(id, MEMBER_WAIT).await
    }

    async fn call_for_status<T: DeserializeOwned>(
        &self,
        id: NodeId,
        limit: Duration,
    ) -> Result<T, Reason> {
        match self.0.peers.call(id, PeerRequest::Status, limit).await {
            Ok(Ok(PeerReply::Status(json))) => {
                serde_json::from_slice(&json).map_err(|error| Reason::from(error.to_string()))
            }
            Ok(Ok(_)) => Err("unexpected reply".into()),
            Ok(Err(error)) => Err(error.reason()),
            Err(CallError::NotSent(reason) | CallError::Lost(reason)) => Err(reason),
        }
    }

    fn last_contact_with(&self, facts: &Facts, id: NodeId) -> Option<Duration> {
        if facts.leader.as_ref().is_some_and(|leader| leader.id == id) {
            return self.contact().since_last_contact();
        }
        self.0
            .consensus
            .followers()
            .into_iter()
            .find(|f| f.id == id)?
            .last_ack
    }
}

fn age(duration: Option<Duration>) -> Option<u64> {
    duration.map(clock::millis)
}

/// Returns the members that are behind, according to the leader of the newest term.
fn behind(members: &[MemberStatus]) -> BTreeSet<NodeId> {
    let statuses = members.iter().filter_map(|member| member.status.as_ref());
    let leaders = statuses.filter(|status| status.role == Role::Leader);
    let followers = leaders.max_by_key(|status| status.term);
    let followers = followers.into_iter().flat_map(|leader| &leader.followers);
    let behind = followers.filter(|follower| follower.behind);
    behind.map(|follower| follower.id).collect()
}

/// Marks unreachable members as dead if the leader has had no contact for too long.
fn mark_dead(members: &mut [MemberStatus]) {
    let statuses = members.iter().filter_map(|member| member.status.as_ref());
    let followers = statuses.flat_map(|status| &status.followers);
    let dead = followers.filter(|follower| is_dead(Duration::from_millis(follower.silent_ms)));
    let dead: Vec<_> = dead.cloned().collect();
    for member in members.iter_mut().filter(|member| !member.reachable) {
        if dead.iter().any(|follower| follower.is_of(&member.address)) {
            member.state = MemberState::Dead;
        }
    }
}

pub(in crate::node) fn addresses(facts: &Facts) -> Vec<MemberAddress> {
    let members = facts.members.iter();
    members.map(|(id, it)| address(facts, *id, it)).collect()
}

fn address(facts: &Facts, id: NodeId, member: &Member) -> MemberAddress {
    MemberAddress {
        node: member.name.clone(),
        id,
        http: member.http.clone(),
        raft: member.raft.clone(),
        voter: facts.voters.contains(&id),
    }
}
