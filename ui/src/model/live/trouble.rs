//! Page-wide problems: detects that the serving node's data may be stale, and provides the texts
//! for the warning bar.

use std::sync::Arc;

use conclave_shared::{NodeStatus, Role};

use super::{recovery::CatchUp, status::is_cut_off};
use crate::model::{
    connection::StreamStatus,
    seats::{NodeRole, own_seat},
    text::{age, grouped},
};

/// Grace period before the bar reports a missing majority, milliseconds. About one election.
pub const ELECTION_MS: u64 = 1_000;

/// Shortest outage whose recovery is announced, milliseconds.
pub const NEWS_FROM_MS: f64 = 1_000.0;

/// A page-wide problem.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Trouble {
    /// The browser has no network.
    NoNetwork,
    /// The serving node is unreachable.
    Lost,
    /// The node returned this HTTP status instead of an event stream.
    Refused(u16),
    /// The serving node cannot reach a majority, but the rest of the cluster may work.
    CutOff,
    /// No member that this browser reaches has a majority.
    NoQuorum,
    Removed,
}

impl Trouble {
    /// Returns the value of `data-kind`.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::NoNetwork => "no-network",
            Self::Lost => "lost",
            Self::Refused(_) => "refused",
            Self::CutOff => "cut-off",
            Self::NoQuorum => "no-quorum",
            Self::Removed => "removed",
        }
    }

    /// Returns whether the problem is the connection to the node, so that a retry may help.
    #[must_use]
    pub const fn is_of_connection(self) -> bool {
        matches!(self, Self::NoNetwork | Self::Lost | Self::Refused(_))
    }
}

/// A member's response to a direct request from this browser.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StatusProbe {
    pub node: String,
    /// Its HTTP address.
    pub http: String,
    /// `None` if the probe got no response.
    pub status: Option<Arc<NodeStatus>>,
}

impl StatusProbe {
    /// Describes the member: `leader of term 9`, `follower`, `no response`.
    #[must_use]
    pub fn word(&self) -> String {
        let Some(status) = &self.status else {
            // The node may be healthy: browsers do not reveal why a request failed.
            return "no response".to_owned();
        };
        match own_seat(status) {
            NodeRole::Leader => format!("leader of term {}", status.term),
            NodeRole::Unconfirmed => format!("leader of term {}, unconfirmed", status.term),
            _ if is_cut_off(status) => "without a leader".to_owned(),
            seat => seat.word().to_lowercase(),
        }
    }
}

/// Returns the current problem, if any. `ill_ms` is how long the node has been cut off from the
/// majority. `probes` is empty until the other members have been probed.
#[must_use]
pub fn trouble(
    status: &NodeStatus,
    connection: StreamStatus,
    is_online: bool,
    refused: Option<u16>,
    ill_ms: u64,
    probes: &[StatusProbe],
) -> Option<Trouble> {
    // `Reconnecting(0)` is not a problem: the first connection attempt is still in progress.
    if matches!(
        connection,
        StreamStatus::Reconnecting(1..) | StreamStatus::Offline
    ) {
        return Some(match (is_online, refused) {
            (false, _) => Trouble::NoNetwork,
            (true, Some(code)) => Trouble::Refused(code),
            (true, None) => Trouble::Lost,
        });
    }
    if status.role == Role::Removed {
        return Some(Trouble::Removed);
    }
    if !is_cut_off(status) || ill_ms < ELECTION_MS {
        return None;
    }
    let has_majority = |probe: &StatusProbe| {
        let status = probe.status.as_deref();
        status.is_some_and(|status| own_seat(status) == NodeRole::Leader)
    };
    // Until all members are probed, assume that the others have a quorum.
    let are_probed = probes.len() + 1 >= status.members.len();
    if !are_probed || probes.iter().any(has_majority) {
        Some(Trouble::CutOff)
    } else {
        Some(Trouble::NoQuorum)
    }
}

/// Returns the bar's text. `old_ms` is the age of the displayed data, if known.
#[must_use]
pub fn sentence(
    trouble: Trouble,
    status: &NodeStatus,
    old_ms: Option<u64>,
    probes: &[StatusProbe],
) -> String {
    let node = &status.node;
    let applied = grouped(status.applied_index);
    let old = old_ms.map_or_else(
        || "of unknown age".to_owned(),
        |ms| format!("{} old", age(ms)),
    );
    let what = match trouble {
        Trouble::NoNetwork => format!(
            "This browser has no network. Showing data from {node}, {old} (index {applied})."
        ),
        Trouble::Lost => {
            format!("{node} is unreachable. The data shown is {old} (index {applied}).")
        }
        Trouble::Refused(code) => format!(
            "{node} returned HTTP {code} without an event stream. The data shown is {old} (index {applied})."
        ),
        Trouble::CutOff => {
            format!("{node} is cut off from the quorum. The data shown is {old} (index {applied}).")
        }
        Trouble::NoQuorum => {
            let voters = status.members.iter().filter(|member| member.voter).count();
            let reachable = 1 + answering_voters(status, probes);
            format!(
                "No majority: your browser reaches {reachable} of {voters} voters, but none can commit. \
                 Showing data from {node}, {old} (index {applied})."
            )
        }
        Trouble::Removed => format!(
            "{node} is no longer a member of this cluster. Showing its last known state (index {applied})."
        ),
    };
    format!("{what} Writing is disabled.")
}

/// Returns the text for screen readers, without the parts that change every second.
#[must_use]
pub fn announced(trouble: Trouble, node: &str) -> String {
    match trouble {
        Trouble::NoNetwork => "This browser has no network. Writing is disabled.".to_owned(),
        Trouble::Lost => format!("{node} is unreachable. Writing is disabled."),
        Trouble::Refused(_) => format!("{node} sends no events. Writing is disabled."),
        Trouble::CutOff => format!("{node} is cut off from the quorum. Writing is disabled."),
        Trouble::NoQuorum => "No majority. Writing is disabled.".to_owned(),
        Trouble::Removed => format!("{node} is no longer a member. Writing is disabled."),
    }
}

/// Describes a recovery: how many entries the node caught up, and how fast.
#[must_use]
#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "milliseconds between two events of a page"
)]
pub fn caught_up(node: &str, recovered: CatchUp) -> String {
    let took = age(recovered.took_ms.max(0.0) as u64);
    match recovered.entries {
        0 => format!("{node} is back and up to date."),
        1 => format!("{node} is back and caught up 1 entry in {took}."),
        entries => format!(
            "{node} is back and caught up {} entries in {took}.",
            grouped(entries)
        ),
    }
}

/// Announces a leader change; none if the leader is the same.
#[must_use]
pub fn leads(last: &str, leader: &str, term: u64) -> Option<String> {
    (last != leader).then(|| format!("{leader} is leader, term {term} (was {last})."))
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

fn answering_voters(status: &NodeStatus, probes: &[StatusProbe]) -> usize {
    let answers = |node: &str| {
        let probe = probes.iter().find(|probe| probe.node == node);
        probe.is_some_and(|probe| probe.status.is_some())
    };
    let voters = status.members.iter().filter(|member| member.voter);
    voters.filter(|member| answers(&member.node)).count()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::seats::tests::status;

    fn cut_off() -> NodeStatus {
        status(Role::Candidate, 3)
    }

    fn probe(node: &str, status: Option<NodeStatus>) -> StatusProbe {
        StatusProbe {
            node: node.to_owned(),
            http: "localhost:11001".to_owned(),
            status: status.map(Arc::new),
        }
    }

    fn named(node: &str, role: Role) -> NodeStatus {
        let mut status = status(role, 3);
        status.node = node.to_owned();
        status
    }

    fn diagnosis(status: &NodeStatus, ill_ms: u64, probes: &[StatusProbe]) -> Option<Trouble> {
        trouble(status, StreamStatus::Live, true, None, ill_ms, probes)
    }

    #[test]
    fn an_election_is_no_trouble_yet() {
        assert_eq!(diagnosis(&cut_off(), ELECTION_MS - 1, &[]), None);
        assert_eq!(
            diagnosis(&cut_off(), ELECTION_MS, &[]),
            Some(Trouble::CutOff)
        );
        assert_eq!(diagnosis(&status(Role::Leader, 3), 60_000, &[]), None);
    }

    #[test]
    fn a_majority_elsewhere_makes_the_difference() {
        let leader = probe("node1", Some(named("node1", Role::Leader)));
        let silent = probe("node2", None);
        let alone = probe("node2", Some(named("node2", Role::Candidate)));
        let of = |probes: &[StatusProbe]| diagnosis(&cut_off(), 5_000, probes);
        assert_eq!(of(&[leader, silent.clone()]), Some(Trouble::CutOff));
        let none = [probe("node1", None), alone];
        assert_eq!(of(&none), Some(Trouble::NoQuorum));
        let message = sentence(Trouble::NoQuorum, &cut_off(), Some(14_000), &none);
        assert!(
            message.starts_with("No majority: your browser reaches 2 of 3 voters"),
            "{message}"
        );
        assert_eq!(silent.word(), "no response");
    }

    #[test]
    fn an_old_leader_elsewhere_is_no_majority() {
        let mut old = named("node1", Role::Leader);
        old.quorum_ack_age_ms = Some(9_000);
        let old = probe("node1", Some(old));
        assert_eq!(old.word(), "leader of term 8, unconfirmed");
        let both = [old.clone(), probe("node2", None)];
        assert_eq!(diagnosis(&cut_off(), 5_000, &both), Some(Trouble::NoQuorum));
        assert_eq!(diagnosis(&cut_off(), 5_000, &[old]), Some(Trouble::CutOff));
    }

    #[test]
    fn a_lost_node_says_how_it_is_lost() {
        let status = cut_off();
        let of = |is_online, refused| {
            trouble(
                &status,
                StreamStatus::Reconnecting(2),
                is_online,
                refused,
                0,
                &[],
            )
        };
        assert_eq!(of(true, None), Some(Trouble::Lost));
        assert_eq!(of(true, Some(503)), Some(Trouble::Refused(503)));
        assert_eq!(of(false, None), Some(Trouble::NoNetwork));
    }

    #[test]
    fn a_page_that_was_just_opened_is_in_no_trouble() {
        let status = status(Role::Leader, 3);
        let of = |connection| trouble(&status, connection, true, None, 0, &[]);
        assert_eq!(of(StreamStatus::Reconnecting(0)), None);
        assert_eq!(of(StreamStatus::Reconnecting(1)), Some(Trouble::Lost));
        assert_eq!(of(StreamStatus::Offline), Some(Trouble::Lost));
    }

    #[test]
    fn the_bar_says_how_old_the_copy_is() {
        let message = sentence(Trouble::CutOff, &cut_off(), Some(14_200), &[]);
        assert_eq!(
            message,
            "node0 is cut off from the quorum. The data shown is 14 s old (index 41). Writing is disabled."
        );
        let message = sentence(Trouble::CutOff, &cut_off(), None, &[]);
        assert!(message.contains("of unknown age (index 41)."), "{message}");
    }

    #[test]
    fn what_was_missed_is_counted() {
        let message = |entries, took_ms| caught_up("n2", CatchUp { entries, took_ms });
        assert_eq!(
            message(1_204, 800.0),
            "n2 is back and caught up 1,204 entries in 0.8 s."
        );
        assert_eq!(
            message(1, 10.0),
            "n2 is back and caught up 1 entry in <0.1 s."
        );
        assert_eq!(message(0, 10.0), "n2 is back and up to date.");
    }

    #[test]
    fn only_another_leader_is_announced() {
        assert_eq!(leads("n1", "n1", 9), None);
        let message = leads("n1", "n3", 8);
        assert_eq!(message.as_deref(), Some("n3 is leader, term 8 (was n1)."));
    }
}
