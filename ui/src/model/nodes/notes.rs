//! Texts of a member's details: its problems, its memory, its erased history and its multi-master keys.

use conclave_shared::{
    NodeStatus,
    memory_limit::MemoryLimit,
    verdict::{MemberProblem, is_cut_off},
};

use crate::model::text::{count, grouped, size};

/// Returns a line with the cause of each problem of a member. A member that rejoins has one row for
/// its old and its new id.
#[must_use]
pub fn notes(problems: &[MemberProblem], node: &str) -> String {
    let own = problems.iter().filter(|it| it.node == node);
    let line = |it: &MemberProblem| it.cause.clone();
    own.map(line).collect::<Vec<_>>().join("\n")
}

/// Returns the part of a member's own limit that keys may fill; `None` without a limit. The capacity
/// in a status is that of the whole cluster, which the smallest member decides.
#[must_use]
pub fn own_capacity(status: &NodeStatus) -> Option<u64> {
    let limit = status.memory.limit_bytes?;
    Some(MemoryLimit::new(limit, status.disk.is_some()).capacity)
}

/// Describes a member's memory: `18 MiB of 320 MiB in use; the limit is 1.0 GiB`.
#[must_use]
pub fn memory(status: &NodeStatus) -> String {
    let memory = &status.memory;
    let used = size(memory.used_bytes);
    match (own_capacity(status), memory.limit_bytes) {
        (Some(capacity), Some(limit)) => format!(
            "{used} of {} in use; the limit is {}",
            size(capacity),
            size(limit)
        ),
        _ => format!("{used} in use; no limit"),
    }
}

/// Describes how far a member's multi-master keys have been exchanged with the others.
#[must_use]
pub fn multi(status: &NodeStatus) -> String {
    let changes = |number| count(number, "change", "changes");
    match &status.multi {
        None => String::new(),
        Some(multi) if multi.state != "open" => multi.state.clone(),
        Some(multi) if multi.unsent > 0 => format!("{} only here", changes(multi.unsent)),
        Some(multi) if multi.missing > 0 => format!("{} behind", changes(multi.missing)),
        // A node without contact cannot know what it lacks.
        Some(_) if is_cut_off(status) => "unknown".to_owned(),
        Some(_) => "up to date".to_owned(),
    }
}

/// Says how far a member has erased the history; empty if nobody has asked for that.
#[must_use]
pub fn erasure(status: &NodeStatus) -> String {
    let Some(erasure) = &status.erasure else {
        return String::new();
    };
    let rest = if erasure.finished < erasure.floor {
        "; its older files are not deleted yet"
    } else if erasure.set_aside.is_empty() {
        ""
    } else {
        ", except in folders that a repair has set aside"
    };
    format!("before revision {}{rest}", grouped(erasure.floor))
}

#[cfg(test)]
mod tests {
    use conclave_shared::{
        Role,
        api::{cluster::MemoryStatus, history::ErasureStatus},
        verdict::member_problems,
    };

    use super::*;
    use crate::model::{seats::tests::status, topology::tests::cluster};

    #[test]
    fn a_member_has_the_capacity_of_its_own_limit() {
        let text = |limit_bytes| {
            let mut own = status(Role::Leader, 3);
            own.disk = None;
            own.memory = MemoryStatus {
                limit_bytes,
                used_bytes: 2 << 20,
                capacity_bytes: Some(2 << 20),
                limited_by: Some("node2".to_owned()),
                full: true,
                largest_folder: None,
            };
            memory(&own)
        };
        assert_eq!(
            text(Some(1 << 30)),
            "2.0 MiB of 80 MiB in use; the limit is 1.0 GiB"
        );
        assert_eq!(text(None), "2.0 MiB in use; no limit");
    }

    #[test]
    fn a_row_has_a_line_for_each_of_its_own_problems() {
        let own = status(Role::Leader, 3);
        let mut cluster = cluster(&own);
        let other = cluster.members[0].status.as_mut().unwrap();
        other.now_ms += 9_000;
        other.disk_stalled_ms = Some(6_000);
        let problems = member_problems(&own, &cluster);
        assert_eq!(
            notes(&problems, "node2"),
            "The disk of node2 is stalled.\n\
             The clock of node2 is 9 s ahead of the others."
        );
        assert_eq!(notes(&problems, "node1"), "");
    }

    #[test]
    fn an_erasure_says_what_remains() {
        let text = |finished, set_aside| {
            let mut own = status(Role::Leader, 3);
            own.erasure = Some(ErasureStatus {
                floor: 9,
                finished,
                set_aside,
                obstacle: None,
            });
            erasure(&own)
        };
        assert_eq!(text(9, vec![]), "before revision 9");
        assert!(text(0, vec![]).ends_with("not deleted yet"));
        assert!(text(9, vec!["old".into()]).ends_with("set aside"));
        assert_eq!(erasure(&status(Role::Leader, 3)), "");
    }
}
