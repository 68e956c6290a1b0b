//! Decides whether a node resumes, joins, founds a cluster, heals or stops: at a start, while it waits
//! to heal, and while it runs. The tables in `docs/internals/membership.md` have every case, and are
//! this file's test.

/// What the data directory is, by its files and by the leader's evidence (see `evidence.rs`). No two
/// states are decided alike. The reason for a state is in the survey's refusal, or in a [`FaultCause`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DirectoryState {
    Empty,
    /// Empty, but another node may count it as a founding member.
    Pledged,
    /// The node has an id, but has never voted or stored an entry.
    Invited,
    /// It has belonged to a cluster, but holds nothing of a member: only a lower bound is left, or the
    /// cluster never added its id.
    Detached,
    /// `conclave reset` has emptied it, and the node has not been a member since.
    Reset,
    Intact,
    Removed,
    /// The node must not use its id again.
    Faulty,
    /// Raft files are damaged or missing, and no membership is on record.
    DamagedWithoutMembers,
    /// Only an operator can help: it is a copy, has lost `node.json`, or has damage that must not heal.
    Unusable,
}

/// Why a directory is [`DirectoryState::Faulty`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FaultCause {
    /// Raft files are damaged or missing.
    Damaged,
    /// The log lacks entries that the node has acknowledged.
    OlderCopy,
    /// The cluster lacks the last committed entry of the log.
    Ahead,
    /// The id is gone, and a member with another id has this node's name and address.
    Replaced,
}

/// What the flags say about other nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PeerFlags {
    Absent,
    Join,
    /// `-cluster` or `-discover`.
    Group,
    /// A `-cluster` list of only this node, or `-expect 1`.
    GroupOfOne,
}

/// Who has this node's name in its cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NameHolder {
    /// No leader with a quorum has answered.
    Unknown,
    /// Another process, which answers now with this node's cluster and id.
    Original,
    Nobody,
    /// A member at an address at which this node may not replace it.
    Elsewhere,
    /// A member that this node may replace, but which has answered the leader within 10 s.
    Recent,
    /// The same, after 10 s of silence.
    Silent,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StartDecision {
    Resume,
    Join,
    /// Join the group's cluster, or form one with the group.
    Gather,
    /// Join the group's cluster, but form none.
    Seek,
    /// Found a cluster alone.
    Found,
    /// Neither vote nor serve, and ask the leader again.
    Wait,
    /// Join the cluster under a new id.
    Heal,
    /// Record that the directory is a copy, and stop.
    Mark,
    Stop,
}

pub(crate) const fn decide(
    state: DirectoryState,
    flags: PeerFlags,
    holder: NameHolder,
) -> StartDecision {
    use DirectoryState::{
        DamagedWithoutMembers, Detached, Empty, Faulty, Intact, Invited, Pledged, Reset,
    };
    use PeerFlags::{Absent, Group, GroupOfOne, Join};
    match (state, flags) {
        (Empty, Absent) => StartDecision::Found,
        (Empty | Invited | Detached | Reset, Join) => StartDecision::Join,
        (Empty | Pledged | Invited, Group | GroupOfOne) | (Detached, Group) => {
            StartDecision::Gather
        }
        (Reset, Group | GroupOfOne) => StartDecision::Seek,
        (Intact, _) => match holder {
            NameHolder::Original => StartDecision::Mark,
            // Silence is no evidence: the node may have been moved a moment ago.
            _ => StartDecision::Resume,
        },
        (Faulty, _) | (DamagedWithoutMembers, Join | Group) => {
            match holder {
                NameHolder::Original => StartDecision::Mark,
                NameHolder::Silent => StartDecision::Heal,
                // A removal is an operator's decision, which no node undoes by itself.
                NameHolder::Nobody => StartDecision::Stop,
                NameHolder::Unknown | NameHolder::Elsewhere | NameHolder::Recent => {
                    StartDecision::Wait
                }
            }
        }
        _ => StartDecision::Stop,
    }
}

/// Returns true if the leader's answer can change the decision. It can show that a removed node was
/// [`FaultCause::Replaced`].
pub(super) fn needs_answer(state: DirectoryState, flags: PeerFlags) -> bool {
    state == DirectoryState::Removed
        || decide(state, flags, NameHolder::Original) == StartDecision::Mark
}

#[cfg(test)]
mod tests {
    use super::DirectoryState::*;
    use super::NameHolder::*;
    use super::PeerFlags::*;
    use super::*;

    const STATES: [DirectoryState; 10] = [
        Empty,
        Pledged,
        Invited,
        Detached,
        Reset,
        Intact,
        Removed,
        Faulty,
        DamagedWithoutMembers,
        Unusable,
    ];
    const FLAGS: [PeerFlags; 4] = [Absent, Join, Group, GroupOfOne];
    const HOLDERS: [NameHolder; 6] = [Unknown, Original, Nobody, Elsewhere, Recent, Silent];

    /// Returns the cells of the rows that name `state`: one row for the flags, and one for the holder.
    fn rows_of(state: DirectoryState) -> Vec<Vec<&'static str>> {
        let page = include_str!("../../../../docs/internals/membership.md");
        let rows = page.lines().filter(|line| line.starts_with("| `"));
        let rows = rows.map(|row| row.trim_matches('|').split('|').map(str::trim));
        let mut rows: Vec<Vec<_>> = rows.map(Iterator::collect).collect();
        let names = |row: &[&'static str]| row[0].split(':').next().unwrap_or_default();
        rows.retain(|row| row.len() > 4 && names(row).contains(&format!("`{state:?}`")));
        rows
    }

    #[test]
    fn every_case_is_decided_as_the_manual_says() {
        for state in STATES {
            let rows = rows_of(state);
            for (column, flags) in FLAGS.into_iter().enumerate() {
                let by_flags = rows[0][column + 1];
                assert_eq!(by_flags == "ask", needs_answer(state, flags), "{state:?}");
                for (column, holder) in HOLDERS.into_iter().enumerate() {
                    let documented = match by_flags {
                        "ask" => rows[1][column + 1],
                        decision => decision,
                    };
                    let decided = format!("{:?}", decide(state, flags, holder)).to_lowercase();
                    assert_eq!(documented, decided, "{state:?} {flags:?} {holder:?}");
                }
            }
        }
    }

    #[test]
    fn no_two_states_are_decided_alike() {
        let row = |state| {
            FLAGS.map(|flags| {
                let decisions = HOLDERS.map(|holder| decide(state, flags, holder));
                (needs_answer(state, flags), decisions)
            })
        };
        for (at, state) in STATES.into_iter().enumerate() {
            let twin = STATES[..at].iter().find(|other| row(**other) == row(state));
            assert_eq!(twin, None, "{state:?} is a reason, and no state");
        }
    }
}
