//! The cluster's state: each member's latest status, plus enough history for the
//! leader's tenure and term boundaries.
//!
//! An unreachable member keeps its last status and the time of that status. Times are on the
//! serving node's clock, milliseconds since 1970; other members' clocks measure only their own
//! durations.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use conclave_shared::{
    ClusterStatus, NodeStatus,
    api::cluster::{MemberStatus, Role},
    api::timeline::ClusterChange,
    verdict::{differing_members, is_cut_off},
};

use crate::model::member::{MemberView, view_of};
use crate::model::nodes::Probe;
use crate::model::order::sort;
use crate::model::seats::{NodeRole, own_seat};

/// Commit index samples kept, one per heartbeat: two minutes.
const MAX_SAMPLES: usize = 120;

/// The current leader's tenure.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TermInfo {
    pub leader: String,
    pub term: u64,
    /// Start of the tenure, or the earliest time at which it was observed.
    pub since: u64,
    /// True if `since` is only a bound and the tenure may have begun earlier.
    pub at_least: bool,
}

/// The cluster state observed by this page.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Topology {
    /// In the order of the names.
    pub nodes: Vec<MemberView>,
    pub serving: String,
    pub term: u64,
    /// Highest known commit index, including the serving node's own, more recent status.
    pub commit: u64,
    /// `None` while the serving node has no leader.
    pub tenure: Option<TermInfo>,
    /// Time of the last heartbeat.
    pub last_contact: u64,
    /// Time of each poll of the members, and the highest commit index reported.
    samples: VecDeque<(u64, u64)>,
}

impl Topology {
    /// Records a heartbeat received at `now`.
    pub fn observe(&mut self, status: &NodeStatus, cluster: &ClusterStatus, now: u64) {
        let term = cluster.term.max(status.term);
        self.term = self.term.max(term);
        self.serving.clone_from(&status.node);
        let is_new = self.last_contact == 0;
        self.last_contact = now;
        match status.role {
            // A removed node takes no part in elections.
            Role::Removed => self.tenure = None,
            _ if is_cut_off(status) => self.update_leader(None, now, is_new),
            _ => self.update_leader(status.leader.as_deref(), now, is_new),
        }
        let leading = leading(status, cluster);
        let polled_at = polled_at(status, cluster).unwrap_or(now).min(now);
        let mut members: Vec<&MemberStatus> = cluster.members.iter().collect();
        sort(&mut members, |a, b| a.address.node.cmp(&b.address.node));
        // A node that rejoins with a new data directory has two ids for a moment.
        members.retain(|it| {
            let mut all = cluster.members.iter().map(|other| &other.address);
            !all.any(|other| other.node == it.address.node && other.id > it.address.id)
        });
        let differing = differing_members(status, cluster);
        let nodes = members.into_iter().enumerate().map(|(at, member)| {
            let old = self.nodes.iter().find(|old| old.id == member.address.id);
            let mut view = view_of(old, at, member, status, leading, polled_at);
            view.data_differs = differing.contains(&view.node.as_str());
            view
        });
        self.nodes = nodes.collect();
        self.measure(polled_at);
        self.commit = self.commit.max(status.commit_index);
    }

    /// Records what the other members told this browser, while the `serving` node is cut off or
    /// unreachable. `cluster` is that node's last view.
    pub fn observe_probes(
        &mut self,
        serving: &str,
        leader: &str,
        mut cluster: ClusterStatus,
        probes: &BTreeMap<String, Probe>,
    ) {
        let status_of = |node: &str| {
            let probe = probes.get(node).filter(|_| node != serving)?;
            let mut status = NodeStatus::clone(probe.status()?);
            status.now_ms = probe.at_ms;
            Some(status)
        };
        let Some(leader) = status_of(leader) else {
            return;
        };
        for member in &mut cluster.members {
            (member.status, member.last_heard_ms) = (status_of(&member.address.node), None);
        }
        self.observe(&leader, &cluster, leader.now_ms);
        serving.clone_into(&mut self.serving);
        for view in &mut self.nodes {
            view.serving = view.node == serving;
        }
        if let Some(tenure) = &mut self.tenure {
            tenure.at_least = true;
        }
    }

    /// Records that the page has lost its stream, and has found no leader. Only what a member tells
    /// this browser still holds. `serving` is the state of the page's own node.
    pub fn observe_loss(&mut self, serving: NodeRole, probes: &BTreeMap<String, Probe>) {
        for view in &mut self.nodes {
            let probe = probes.get(&view.node);
            (view.lag, view.behind_ms) = (None, 0);
            view.seat = match probe.map(|it| (it, it.status())) {
                Some((probe, Some(status))) => {
                    view.status = Some((Arc::clone(status), probe.at_ms));
                    view.last_contact = Some(probe.at_ms);
                    own_seat(status)
                }
                _ if view.serving => serving,
                Some((probe, None)) if probe.was_reached => NodeRole::Unreachable,
                _ if view.seat == NodeRole::Unreachable => NodeRole::Unreachable,
                // The member's address may be reachable only from inside the cluster.
                _ => NodeRole::Unknown,
            };
        }
    }

    /// Takes the start of the leader's tenure from the node's timeline, unless it is already known.
    pub fn learn(&mut self, changes: &[ClusterChange]) {
        let Some(tenure) = self.tenure.as_mut().filter(|tenure| tenure.at_least) else {
            return;
        };
        if let Some(change) = changes.iter().rfind(|it| it.term == Some(tenure.term)) {
            tenure.since = tenure.since.min(change.time_ms);
            tenure.at_least = change.found_at_start;
        }
    }

    /// Returns the member that is leader.
    #[must_use]
    pub fn leader(&self) -> Option<&MemberView> {
        let tenure = self.tenure.as_ref()?;
        self.nodes
            .iter()
            .find(|member| member.node == tenure.leader)
    }

    fn update_leader(&mut self, leader: Option<&str>, now: u64, is_new: bool) {
        let Some(leader) = leader else {
            self.tenure = None;
            return;
        };
        let same = |tenure: &TermInfo| {
            tenure.leader == leader && (tenure.term == self.term || tenure.term == 0)
        };
        if !self.tenure.as_ref().is_some_and(same) {
            self.tenure = Some(TermInfo {
                leader: leader.to_owned(),
                term: self.term,
                since: now,
                at_least: is_new,
            });
        }
    }

    /// Computes each member's lag.
    fn measure(&mut self, polled_at: u64) {
        let logs = self.nodes.iter().filter_map(|member| member.log);
        self.commit = logs.map(|log| log.commit).max().unwrap_or_default();
        // Reports from different nodes can make the commit index appear to fall.
        let last = self.samples.back().copied().unwrap_or_default();
        if polled_at > last.0 {
            self.samples.push_back((polled_at, self.commit.max(last.1)));
            let surplus = self.samples.len().saturating_sub(MAX_SAMPLES);
            self.samples.drain(..surplus);
        }
        let leads = self.tenure.as_ref().map(|tenure| tenure.leader.as_str());
        for member in &mut self.nodes {
            // Without a leader, the current commit index is unknown, and so is the lag. An empty
            // node has none either: after a restore, the log does not begin at 0.
            let applied = member.log.map(|log| log.applied).filter(|index| *index > 0);
            member.lag = leads
                .and(applied)
                .map(|applied| self.commit.saturating_sub(applied));
            member.behind_ms = applied.map_or(0, |it| behind_ms(&self.samples, it, polled_at));
        }
    }
}

/// Returns the status of the serving node's leader.
fn leading<'a>(status: &'a NodeStatus, cluster: &'a ClusterStatus) -> Option<&'a NodeStatus> {
    let name = status.known_leader()?;
    let mut statuses = cluster
        .members
        .iter()
        .filter_map(|member| member.status.as_ref());
    statuses.find(|other| other.node == name && other.role == Role::Leader)
}

/// Returns when the serving node polled the members, on its own clock.
fn polled_at(status: &NodeStatus, cluster: &ClusterStatus) -> Option<u64> {
    let mut statuses = cluster.members.iter().filter_map(|m| m.status.as_ref());
    Some(statuses.find(|own| own.node == status.node)?.now_ms)
}

/// Returns the time since a sample first had the entry after `applied` as committed.
fn behind_ms(samples: &VecDeque<(u64, u64)>, applied: u64, now: u64) -> u64 {
    let first = samples.iter().find(|(_, commit)| *commit > applied);
    first.map_or(0, |(time, _)| now.saturating_sub(*time))
}

#[cfg(test)]
pub(crate) mod tests {
    use conclave_shared::api::cluster::{MemberState, QuorumStatus};

    use super::*;
    use crate::model::nodes::{probe::tests::answered, timeline::tests::leader_since};
    use crate::model::seats::tests::status;

    /// Builds the cluster status that `node0` reports as leader.
    pub(crate) fn cluster(status: &NodeStatus) -> ClusterStatus {
        let member = |address: &conclave_shared::api::cluster::MemberAddress| {
            let mut own = status.clone();
            own.node.clone_from(&address.node);
            if address.node != status.node {
                own.role = Role::Follower;
                own.followers.clear();
            }
            MemberStatus {
                role: Some(own.role),
                read_replica: false,
                address: address.clone(),
                reachable: true,
                state: MemberState::Ok,
                status: Some(own),
                error: None,
                cause: None,
                last_heard_ms: Some(0),
            }
        };
        let voters = status.members.len() as u64;
        ClusterStatus {
            leader: status.leader.clone(),
            term: status.term,
            quorum: QuorumStatus::new(voters, voters),
            members: status.members.iter().map(member).collect(),
        }
    }

    /// Makes a member unreachable.
    pub(crate) fn silence(status: &mut NodeStatus, cluster: &mut ClusterStatus, node: &str) {
        for follower in status.followers.iter_mut().filter(|f| f.node == node) {
            follower.last_ack_ms = Some(9_000);
        }
        for member in &mut cluster.members {
            if member.address.node == node {
                member.status = None;
                member.role = None;
                member.reachable = false;
                member.last_heard_ms = None;
            }
            if member.address.node == status.node {
                member.status = Some(status.clone());
            }
        }
    }

    /// The leader's status at a moment, with a commit index.
    fn at(now: u64, commit: u64) -> NodeStatus {
        let mut status = status(Role::Leader, 3);
        status.now_ms = now;
        status.commit_index = commit;
        status.applied_index = commit;
        status.last_log_index = commit;
        status
    }

    fn observe(topology: &mut Topology, status: &NodeStatus) {
        topology.observe(status, &cluster(status), status.now_ms);
    }

    #[test]
    fn members_sit_in_the_order_of_their_names() {
        let mut topology = Topology::default();
        observe(&mut topology, &at(1_000, 41));
        let names: Vec<_> = topology
            .nodes
            .iter()
            .map(|member| member.node.as_str())
            .collect();
        assert_eq!(names, ["node0", "node1", "node2"]);
        assert_eq!(topology.nodes[2].at, 2);
        assert_eq!(topology.nodes[0].seat, NodeRole::Leader);
    }

    #[test]
    fn a_diverged_member_is_not_up_to_date() {
        let (mut topology, mut status) = (Topology::default(), at(1_000, 41));
        status.diverged = vec![2];
        observe(&mut topology, &status);
        let lags: Vec<_> = topology.nodes.iter().map(MemberView::lag_text).collect();
        assert_eq!(lags, ["Up to date", "Data differs", "Up to date"]);
    }

    #[test]
    fn a_stalled_disk_hides_the_time_of_its_last_sync() {
        let text = |last_us, stalled_ms| {
            let (mut topology, mut status) = (Topology::default(), at(1_000, 41));
            (status.last_sync_us, status.disk_stalled_ms) = (last_us, stalled_ms);
            observe(&mut topology, &status);
            topology.nodes[1].sync_text()
        };
        assert_eq!(text(None, None), "Disk sync unknown");
        assert_eq!(text(Some(40), None), "Disk sync <0.1 ms");
        assert_eq!(text(Some(1_250), None), "Disk sync 1.2 ms");
        assert_eq!(text(Some(1_250), Some(6_000)), "Disk stalled 6 s");
    }

    #[test]
    fn each_new_acknowledgement_is_one_beat() {
        let mut topology = Topology::default();
        let beats = |topology: &Topology| topology.nodes[1].beats;
        observe(&mut topology, &at(1_000, 41));
        assert_eq!(beats(&topology), 0, "no new acknowledgement was observed");
        observe(&mut topology, &at(2_000, 41));
        assert_eq!(beats(&topology), 1);
        let mut later = at(3_000, 41);
        later.followers[0].last_ack_ms = Some(1_090);
        observe(&mut topology, &later);
        assert_eq!(
            beats(&topology),
            1,
            "the same acknowledgement, a second older"
        );
        assert_eq!(topology.nodes[2].beats, 2);
    }

    #[test]
    fn the_serving_nodes_newer_word_makes_nobody_late() {
        let mut topology = Topology::default();
        let newer = at(1_900, 60);
        topology.observe(&newer, &cluster(&at(1_000, 41)), 1_900);
        assert_eq!(topology.commit, 60);
        assert!(topology.nodes.iter().all(|member| member.lag == Some(0)));
        assert_eq!(topology.nodes[1].last_contact, Some(1_000));
    }

    #[test]
    fn a_silent_member_keeps_its_last_word() {
        let mut topology = Topology::default();
        observe(&mut topology, &at(1_000, 41));
        let mut status = at(60_000, 90);
        let mut cluster = cluster(&status);
        silence(&mut status, &mut cluster, "node1");
        topology.observe(&status, &cluster, 60_000);
        let silent = &topology.nodes[1];
        assert_eq!(silent.seat, NodeRole::Unreachable);
        assert_eq!(silent.log.map(|log| log.applied), Some(41));
        assert_eq!(
            silent.last_contact,
            Some(51_000),
            "the leader had the most recent contact"
        );
        assert_eq!(silent.lag, Some(49));
    }

    #[test]
    fn of_a_member_that_was_always_silent_the_leader_knows_the_log() {
        let mut status = at(1_000, 90);
        let mut cluster = cluster(&status);
        silence(&mut status, &mut cluster, "node1");
        let mut topology = Topology::default();
        topology.observe(&status, &cluster, 1_000);
        assert_eq!(topology.nodes[1].log.map(|log| log.last), Some(40));
        assert_eq!(
            topology.nodes[1].lag,
            Some(50),
            "stored entries count as applied"
        );
    }

    #[test]
    fn a_member_that_only_the_leader_hears_is_not_known_from_here() {
        let mut status = at(1_000, 41);
        let mut cluster = cluster(&status);
        silence(&mut status, &mut cluster, "node1");
        status.followers[0].last_ack_ms = Some(100);
        cluster.members.iter_mut().for_each(|member| {
            if member.address.node == "node0" {
                member.status = Some(status.clone());
            }
        });
        let mut topology = Topology::default();
        topology.observe(&status, &cluster, 1_000);
        assert_eq!(topology.nodes[1].seat, NodeRole::Unknown);
    }

    #[test]
    fn an_unconfirmed_leader_calls_nobody_up_to_date() {
        let mut topology = Topology::default();
        let mut status = at(1_000, 100);
        status.quorum_ack_age_ms = Some(5_000);
        observe(&mut topology, &status);
        assert!(topology.leader().is_none() && topology.nodes.iter().all(|it| it.lag.is_none()));
    }

    #[test]
    fn a_lag_in_time_is_taken_from_when_the_entry_was_committed() {
        let samples = VecDeque::from([(1_000, 100), (2_000, 200), (3_000, 200)]);
        let behind = |applied| behind_ms(&samples, applied, 3_000);
        assert_eq!([50, 150, 200].map(behind), [2_000, 1_000, 0]);
    }

    #[test]
    fn a_removed_node_has_no_leader() {
        let mut removed = at(1_000, 41);
        (removed.role, removed.leader) = (Role::Removed, None);
        let mut topology = Topology::default();
        observe(&mut topology, &removed);
        assert_eq!(topology.tenure, None);
    }

    #[test]
    fn a_reign_that_began_before_the_page_is_learned_or_a_least() {
        let mut topology = Topology::default();
        observe(&mut topology, &at(100_000, 41));
        let tenure = |topology: &Topology| {
            topology
                .tenure
                .clone()
                .map(|tenure| (tenure.since, tenure.at_least))
        };
        assert_eq!(tenure(&topology), Some((100_000, true)));
        topology.learn(&[leader_since(60_000, true)]);
        assert_eq!(tenure(&topology), Some((60_000, true)));
        topology.learn(&[leader_since(50_000, false)]);
        assert_eq!(tenure(&topology), Some((50_000, false)));
    }

    #[test]
    fn a_change_of_leader_begins_a_reign_and_a_term() {
        let mut topology = Topology::default();
        observe(&mut topology, &at(1_000, 41));
        let mut without = at(2_000, 41);
        without.leader = None;
        without.role = Role::Candidate;
        without.term = 9;
        observe(&mut topology, &without);
        assert_eq!(topology.tenure, None);
        assert_eq!(
            topology.nodes[0].lag, None,
            "the commit index is unknown without a leader"
        );
        let mut after = at(4_000, 42);
        after.term = 9;
        observe(&mut topology, &after);
        let tenure = topology.tenure.clone().unwrap();
        assert_eq!(
            (tenure.since, tenure.at_least, tenure.term),
            (4_000, false, 9)
        );
    }

    #[test]
    fn without_its_node_the_page_calls_nobody_up_to_date() {
        let mut topology = Topology::default();
        observe(&mut topology, &at(1_000, 41));
        let probes = BTreeMap::from([("node2".to_owned(), answered("node2", Role::Candidate))]);
        topology.observe_loss(NodeRole::Unreachable, &probes);
        let row = |it: &MemberView| format!("{}: {}", it.seat.word(), it.lag_text());
        assert_eq!(
            Vec::from_iter(topology.nodes.iter().map(row)),
            [
                "Unreachable: Lag unknown",
                "Unknown: Lag unknown",
                "Candidate: Lag unknown"
            ]
        );
    }
}
