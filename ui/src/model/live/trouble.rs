//! The page's verdict: that of the cluster, unless the page has lost its node.

use std::collections::BTreeMap;

use conclave_shared::{
    ClusterStatus, MemberAddress, NodeStatus, Role, majority,
    verdict::{HealthVerdict, Statement, Tone, is_confirmed_leader, is_cut_off, led_elsewhere},
};

use super::recovery::CatchUp;
use crate::model::{
    connection::StreamStatus,
    nodes::Probe,
    order::sort,
    text::{age, count, listed},
};

/// Time for which a node may lack a leader before the page calls it trouble, milliseconds.
pub const MAX_ELECTION_MS: u64 = 1_000;
/// Shortest outage whose recovery is announced, milliseconds.
pub const NOTABLE_OUTAGE_MS: f64 = 1_000.0;
/// The HTTP status that the log-in screen handles.
const UNAUTHORIZED: u16 = 401;
const LAST_KNOWN: &str = "This page shows the last known state, and cannot write.";

/// What the page knows about its node and the cluster.
#[derive(Debug, Clone, Copy)]
pub struct PageView<'a> {
    pub status: &'a NodeStatus,
    pub cluster: Option<&'a ClusterStatus>,
    pub connection: StreamStatus,
    /// False if the browser needs a network to reach the node, and has none.
    pub is_online: bool,
    /// HTTP status of the last connection attempt, if it got no event stream.
    pub refused: Option<u16>,
    /// The node has given its status, although its stream is lost.
    pub responds: bool,
    pub probes: &'a BTreeMap<String, Probe>,
}

/// Returns true when the page has lost its stream, and a log-in will not bring it back.
#[must_use]
pub fn is_lost(connection: StreamStatus, refused: Option<u16>) -> bool {
    // In `Reconnecting(0)`, the first attempt is still in progress.
    let is_closed = matches!(
        connection,
        StreamStatus::Reconnecting(1..) | StreamStatus::Offline
    );
    is_closed && refused != Some(UNAUTHORIZED)
}

impl<'a> PageView<'a> {
    /// The statuses that the other members gave this browser. They do not answer the page of a
    /// removed node, so that node's report counts instead.
    fn direct(self) -> Vec<&'a NodeStatus> {
        let answered = self.probes.values().filter_map(Probe::status);
        let cluster = self.cluster.filter(|_| self.status.role == Role::Removed);
        let members = cluster.into_iter().flat_map(|cluster| &cluster.members);
        let reported = members.filter_map(|member| member.status.as_ref());
        let all = answered.map(AsRef::as_ref).chain(reported);
        all.filter(|other| other.node != self.status.node).collect()
    }

    /// Returns another member on which the user can go on: the leader, else any that responds.
    #[must_use]
    pub fn alternative(self) -> Option<&'a NodeStatus> {
        let direct = self.direct();
        let leader = direct.iter().find(|other| is_confirmed_leader(other));
        let is_gone = is_lost(self.connection, self.refused) || self.status.role == Role::Removed;
        leader.or(direct.first().filter(|_| is_gone)).copied()
    }

    /// Returns the address of [`Self::alternative`]. If the page has lost its node and may not ask
    /// the members that joined later, it is one of those that the node reached last.
    #[must_use]
    pub fn way_out(self) -> Option<&'a MemberAddress> {
        if let Some(other) = self.alternative() {
            return other.members.iter().find(|it| it.id == other.id);
        }
        let cluster = self
            .cluster
            .filter(|_| is_lost(self.connection, self.refused))?;
        let is_blocked = |node| self.probes.get(node).is_some_and(|it| it.is_blocked);
        let mut reached = cluster
            .members
            .iter()
            .filter(|it| it.reachable)
            .map(|it| &it.address);
        reached.find(|it| is_blocked(&it.node))
    }

    /// The verdict if the page's node is unreachable, and those that respond have no majority either.
    fn without_majority(self) -> Option<HealthVerdict> {
        let direct = self.direct();
        if self.is_checking() || direct.is_empty() || !direct.iter().all(|it| is_cut_off(it)) {
            return None;
        }
        let voters = self.status.members.iter().filter(|it| it.voter);
        let all = voters.clone().count();
        let is_silent = |node: &&str| direct.iter().all(|it| it.node != *node);
        let mut silent: Vec<&str> = voters
            .map(|it| it.node.as_str())
            .filter(is_silent)
            .collect();
        // With a majority of voters up, this may be the election that follows the loss of a leader.
        if all - silent.len() >= majority::size(all) {
            return None;
        }
        sort(&mut silent, Ord::cmp);
        let (node, other) = (&self.status.node, &direct[0].node);
        let problem = Statement::problem(&format!(
            "{node} is unreachable, and {other} has no majority."
        ))
        .noting(&format!("{other} refuses writes."));
        let step = Statement::step(&format!("Start {}, or check the network.", listed(&silent)));
        Some(
            HealthVerdict::new("lost", Tone::Danger, "No majority", problem)
                .advising(LAST_KNOWN, step),
        )
    }

    /// Returns true until every other member has been probed. The cluster may well work.
    fn is_checking(self) -> bool {
        let mut others = self.status.members.iter().map(|it| &it.node);
        others.any(|node| *node != self.status.node && !self.probes.contains_key(node))
    }

    /// Returns the verdict; `None` until the node has reported its cluster.
    #[must_use]
    pub fn verdict(self) -> Option<HealthVerdict> {
        if !is_lost(self.connection, self.refused) {
            return Some(HealthVerdict::for_dashboard(
                self.status,
                self.cluster?,
                &self.direct(),
            ));
        }
        let node = &self.status.node;
        let (kind, label, problem, advice) = match (self.is_online, self.refused) {
            (false, _) => (
                "no-network",
                "No network",
                "This browser has no network.".to_owned(),
                "Connect to the network.".to_owned(),
            ),
            (true, Some(code)) => (
                "refused",
                "No events",
                format!("{node} returned HTTP {code} without an event stream."),
                format!("Check the log of {node}, and any proxy in front of it."),
            ),
            (true, None) if self.responds => (
                "refused",
                "No events",
                format!("{node} responds, but its event stream does not open."),
                format!("Check the log of {node}, and any proxy in front of it."),
            ),
            (true, None) => (
                "lost",
                "Node unreachable",
                format!("{node} is unreachable."),
                format!("Start {node}, or check the network."),
            ),
        };
        if kind == "lost"
            && let Some(verdict) = self.without_majority()
        {
            return Some(verdict);
        }
        let problem = Statement::problem(&problem);
        let (tone, problem) = match self.alternative().filter(|it| is_confirmed_leader(it)) {
            Some(leader) => (Tone::Warn, problem.noting(&led_elsewhere(&leader.node))),
            None if self.is_checking() => (Tone::Warn, problem),
            None => (Tone::Danger, problem),
        };
        let mut step = Statement::step(&advice);
        if !self.is_online {
            step = step.noting("The page then goes on by itself.");
        }
        Some(HealthVerdict::new(kind, tone, label, problem).advising(LAST_KNOWN, step))
    }
}

/// Describes a recovery: how many entries the node caught up, and how fast. It names no node as
/// having returned, because the others may have been away.
#[must_use]
pub fn caught_up(node: &str, recovered: CatchUp) -> String {
    match recovered.entries {
        0 => format!("The outage is over. {node} is up to date."),
        entries => format!(
            "The outage is over. {node} caught up {} in {}.",
            count(entries, "entry", "entries"),
            age(recovered.took_ms as u64)
        ),
    }
}

/// Age of the node's data: the time since its last contact with the leader or, on the leader, with
/// a quorum.
#[must_use]
pub fn copy_age_ms(status: &NodeStatus) -> Option<u64> {
    match status.role {
        Role::Leader => status.quorum_ack_age_ms,
        _ => status.leader_contact_age_ms,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{
        nodes::probe::tests::answered, seats::tests::status, topology::tests::cluster,
    };

    #[test]
    fn a_lost_stream_overrides_the_last_verdict_of_the_cluster() {
        let status = status(Role::Leader, 3);
        let (cluster, none) = (cluster(&status), BTreeMap::new());
        let live = PageView {
            status: &status,
            cluster: Some(&cluster),
            connection: StreamStatus::Live,
            is_online: true,
            refused: None,
            responds: false,
            probes: &none,
        };
        let kind = |connection, is_online, refused| {
            let view = PageView {
                connection,
                is_online,
                refused,
                ..live
            };
            view.verdict().unwrap().kind
        };
        let again = StreamStatus::Reconnecting(1);
        assert_eq!(kind(StreamStatus::Live, false, None), "healthy");
        assert_eq!(kind(StreamStatus::Reconnecting(0), true, None), "healthy");
        assert_eq!(kind(again, true, None), "lost");
        assert_eq!(kind(again, false, None), "no-network");
        assert_eq!(kind(again, true, Some(502)), "refused");
        assert_eq!(kind(again, true, Some(401)), "healthy");
        let responding = PageView {
            connection: again,
            responds: true,
            ..live
        };
        assert_eq!(responding.verdict().unwrap().label, "No events");
        assert_eq!(responding.verdict().unwrap().tone, Tone::Warn);
        let silent = ["node1", "node2"].map(|node| (node.to_owned(), Probe::default()));
        let alone = PageView {
            probes: &BTreeMap::from(silent),
            ..responding
        };
        assert_eq!(alone.verdict().unwrap().tone, Tone::Danger);

        let probes = BTreeMap::from([("node1".to_owned(), answered("node1", Role::Leader))]);
        let lost = PageView {
            connection: again,
            probes: &probes,
            ..live
        };
        assert_eq!(
            lost.verdict().unwrap().headline(),
            "node0 is unreachable. node1 is the leader, and the cluster works."
        );
    }

    /// Looks at the page of the leader `node0` of three, after that has died.
    fn after_its_death<T>(node1: Probe, node2: Probe, look: fn(PageView<'_>) -> T) -> T {
        let status = status(Role::Leader, 3);
        look(PageView {
            status: &status,
            cluster: Some(&cluster(&status)),
            connection: StreamStatus::Reconnecting(1),
            is_online: true,
            refused: None,
            responds: false,
            probes: &BTreeMap::from([("node1".to_owned(), node1), ("node2".to_owned(), node2)]),
        })
    }

    #[test]
    fn a_survivor_without_a_majority_is_in_the_headline() {
        let with = |node1| {
            after_its_death(node1, answered("node2", Role::Candidate), |it| {
                it.verdict().unwrap()
            })
        };
        let verdict = with(Probe::default());
        assert_eq!(
            verdict.headline(),
            "node0 is unreachable, and node2 has no majority. node2 refuses writes."
        );
        assert_eq!(
            verdict.advice(),
            "Start node0 and node1, or check the network."
        );
        let electing = with(answered("node1", Role::Candidate));
        assert_eq!(electing.headline(), "node0 is unreachable.");
    }

    #[test]
    fn a_member_that_the_page_may_not_ask_is_a_way_out() {
        let with = |node1| {
            after_its_death(node1, Probe::default(), |it| {
                it.way_out().map(|it| it.node.clone())
            })
        };
        let blocked = Probe {
            is_blocked: true,
            ..Probe::default()
        };
        assert_eq!(with(blocked).as_deref(), Some("node1"));
        assert_eq!(with(Probe::default()), None);
    }
}
