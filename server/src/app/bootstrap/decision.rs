//! Decides whether a starting node resumes, joins, founds a cluster, heals or stops. The table in
//! `docs/internals/membership.md` has every case, and is this file's test.

/// What a start finds in the data directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DirectoryState {
    Empty,
    /// Empty, but another node may count it as a founding member.
    Pledged,
    /// Only the lower bound of a member with peers is left.
    Emptied,
    /// `node.json` is damaged, or is missing beside Raft files.
    IdentityLost,
    /// The node has an id, but has never voted or stored an entry.
    Invited,
    /// The cluster reported the id as unknown, and the node was never a voter.
    NeverAdded,
    Removed,
    Intact,
    OlderCopy,
    /// Raft files are damaged or missing, and other members are on record.
    Damaged,
    /// The same, but no membership is on record.
    DamagedWithoutMembers,
    DamagedSoleMember,
    /// The files of an earlier healing from damage are still there.
    DamagedAgain,
}

/// What the flags say about other nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PeerFlags {
    Absent,
    Join,
    /// `-cluster` or `-discover`.
    Group,
    /// A `-cluster` list of only this node, or `-expect 1`.
    GroupOfOne,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum StartDecision {
    Resume,
    Join,
    /// Join the group's cluster, or form one with the group.
    Gather,
    /// Found a cluster alone.
    Found,
    Heal,
    Stop,
}

pub(super) const fn decide(state: DirectoryState, flags: PeerFlags) -> StartDecision {
    use DirectoryState::{
        Damaged, DamagedWithoutMembers, Emptied, Empty, Intact, Invited, NeverAdded, OlderCopy,
        Pledged,
    };
    use PeerFlags::{Absent, Group, GroupOfOne, Join};
    match (state, flags) {
        (Intact, _) => StartDecision::Resume,
        (Empty, Absent) => StartDecision::Found,
        (Empty | Emptied | Invited | NeverAdded, Join) => StartDecision::Join,
        (Empty | Pledged | Invited, Group | GroupOfOne) | (Emptied | NeverAdded, Group) => {
            StartDecision::Gather
        }
        (Damaged | OlderCopy, _) | (DamagedWithoutMembers, Join | Group) => StartDecision::Heal,
        _ => StartDecision::Stop,
    }
}

#[cfg(test)]
mod tests {
    use super::DirectoryState::*;
    use super::PeerFlags::*;
    use super::*;

    #[test]
    fn every_case_is_decided_as_the_manual_says() {
        let page = include_str!("../../../../docs/internals/membership.md");
        for state in [
            Empty,
            Pledged,
            Emptied,
            IdentityLost,
            Invited,
            NeverAdded,
            Removed,
            Intact,
            OlderCopy,
            Damaged,
            DamagedWithoutMembers,
            DamagedSoleMember,
            DamagedAgain,
        ] {
            let start = format!("| `{state:?}`");
            let row = page.lines().find(|line| line.starts_with(&start)).unwrap();
            let documented: Vec<_> = row.split('|').skip(2).take(4).map(str::trim).collect();
            let decided = [Absent, Join, Group, GroupOfOne]
                .map(|flags| format!("{:?}", decide(state, flags)).to_lowercase());
            assert_eq!(documented, decided, "{state:?}");
        }
    }
}
