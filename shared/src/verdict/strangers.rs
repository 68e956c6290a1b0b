//! The problems that strangers cause. Only the members that a stranger calls report it, so these
//! problems come from the statuses of all members.

use super::{MemberProblem, MemberViews, ProblemKind, Statement, StatementKind, listed};
use crate::api::cluster::{MemberStatus, Stranger, StrangerKind};

/// Most strangers that one sentence names.
const MAX_NAMED_PEERS: usize = 3;

impl<'a> MemberViews<'a> {
    /// Reports the nodes that ask for the member's name.
    pub(super) fn name_problem(self, member: &MemberStatus) -> Option<(ProblemKind, String)> {
        let (node, id) = (&member.address.node, member.address.id);
        let members = || self.cluster.members.iter();
        // A member that rejoins has two ids, and gets the problem once.
        if members().any(|it| it.address.node == *node && it.address.id > id) {
            return None;
        }
        let reported: Vec<&Stranger> = members()
            .filter_map(|it| self.status_of(it))
            .flat_map(|status| &status.strangers)
            .filter(|it| it.kind == StrangerKind::NameInUse && it.node == *node)
            .collect();
        // The leader also lists a stranger whose requests a follower forwards, but without a source.
        let has_source = |address: &str| {
            let mut all = reported.iter();
            all.any(|it| it.address == address && it.source.is_some())
        };
        let locations = reported
            .iter()
            .filter(|it| it.source.is_some() || !has_source(&it.address))
            .map(|it| self.location(it));
        let cause = format!(
            "A second node at {} keeps asking to join as {node}.",
            enumerated(locations)?
        );
        Some((ProblemKind::NameWanted, cause))
    }

    /// Reports the nodes of other clusters that list the member as their own.
    pub(super) fn claim_problem(self, member: &'a MemberStatus) -> Option<(ProblemKind, String)> {
        let status = self.status_of(member)?;
        let strangers = status.strangers.iter();
        let claiming = strangers.filter(|it| it.kind == StrangerKind::OtherCluster);
        let cause = format!(
            "Another cluster at {} lists {} as its member.",
            enumerated(claiming.map(|it| self.location(it)))?,
            member.address.node
        );
        Some((ProblemKind::Claimed, cause))
    }

    /// Says what the strangers of a problem can do. Empty for the other kinds of problems.
    pub(super) fn threat(self, member: &'a MemberStatus, kind: ProblemKind) -> String {
        let node = &member.address.node;
        // A suspended node grants no lock.
        let serves = self
            .status_of(member)
            .is_some_and(|it| it.suspended.is_none());
        match kind {
            ProblemKind::NameWanted => {
                format!("The second node can replace {node} once {node} is unreachable for 10 s.")
            }
            ProblemKind::Claimed if serves => "Both clusters may grant the same lock.".to_owned(),
            _ => String::new(),
        }
    }

    /// Says where to find a stranger. A clone or a replaced machine may advertise a member's address,
    /// which must not lead the operator to stop the member.
    fn location(self, stranger: &Stranger) -> String {
        let address = &stranger.address;
        let source = stranger.source.as_deref();
        let mut members = self.cluster.members.iter();
        if members.any(|it| it.address.raft == *address) {
            let host = source.unwrap_or("an unknown host");
            return format!("{host} (advertising a member's address)");
        }
        let host = address.rsplit_once(':').map_or("", |(host, _)| host);
        match source.filter(|it| *it != host.trim_matches(['[', ']'])) {
            Some(source) => format!("{address} (calling from {source})"),
            None => address.clone(),
        }
    }
}

/// Returns the finding for a problem with strangers. Unlike the kind's summary, it names addresses.
pub(super) fn finding(problem: &MemberProblem) -> Option<Statement> {
    if !problem.kind.is_stranger() {
        return None;
    }
    let kind = StatementKind::Members(problem.kind, Some(problem.id));
    Some(Statement::new(kind, problem.particulars.as_ref()?).noting(&problem.threat))
}

/// Joins the distinct locations in sorted order. Returns `None` if there is none.
fn enumerated(locations: impl Iterator<Item = String>) -> Option<String> {
    let mut sorted: Vec<String> = Vec::new();
    for location in locations {
        if let Err(at) = sorted.binary_search(&location) {
            sorted.insert(at, location);
        }
    }
    if sorted.len() > MAX_NAMED_PEERS {
        let more = format!("{} more", sorted.len() - MAX_NAMED_PEERS);
        sorted.truncate(MAX_NAMED_PEERS);
        sorted.push(more);
    }
    let names: Vec<&str> = sorted.iter().map(String::as_str).collect();
    (!names.is_empty()).then(|| listed(&names, "and"))
}
