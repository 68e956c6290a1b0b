//! The problems below a member's row, and the state of its multi-master keys.

use conclave_shared::{
    NodeStatus,
    verdict::{MemberProblem, is_cut_off},
};

use crate::model::text::count;

/// Returns a line with the cause and the next step for each problem in a row. A member that rejoins
/// has one row for its old and its new id.
#[must_use]
pub fn notes(problems: &[MemberProblem], node: &str) -> String {
    let own = problems.iter().filter(|it| it.node == node);
    let line = |it: &MemberProblem| format!("{} {}", it.cause, it.advice).trim_end().to_owned();
    own.map(line).collect::<Vec<_>>().join("\n")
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

#[cfg(test)]
mod tests {
    use conclave_shared::{Role, verdict::member_problems};

    use super::*;
    use crate::model::{seats::tests::status, topology::tests::cluster};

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
            "The disk of node2 is stalled. Check the volume and the kernel log on node2.\n\
             The clock of node2 is 9 s ahead of the others."
        );
        assert_eq!(notes(&problems, "node1"), "");
    }
}
