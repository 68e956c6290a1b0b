//! The warnings below a member's row, and the state of its multi-master keys.

use conclave_shared::{NodeStatus, verdict::is_cut_off};

use crate::model::{
    member::MemberView,
    order::sort,
    text::{age, count},
};

/// Difference of clocks above which a row warns, milliseconds. It exceeds the time of one poll.
const SKEW_MS: u64 = 2_000;

/// `status` is that of the serving node.
#[must_use]
pub fn notes(member: &MemberView, all: &[MemberView], status: &NodeStatus) -> String {
    let mut notes = Vec::new();
    if all
        .iter()
        .filter_map(MemberView::current_status)
        .any(|it| it.diverged.contains(&member.id))
    {
        notes.push("The data differs from the majority's. Replace this node.".to_owned());
    }
    let older = status
        .members
        .iter()
        .find(|it| it.node == member.node && it.id < member.id);
    notes.extend(older.map(|it| format!("About to replace id {}.", it.id)));
    notes.extend(clock_note(member, all));
    notes.join(" ")
}

/// Compares with the median clock, or with the serving node's if there are fewer than three.
fn clock_note(member: &MemberView, all: &[MemberView]) -> Option<String> {
    let clock = |it: &MemberView| Some(it.current_status()?.now_ms);
    let mut clocks: Vec<u64> = all.iter().filter_map(clock).collect();
    sort(&mut clocks, Ord::cmp);
    let reference = match clocks.len() {
        3.. => clocks[clocks.len() / 2],
        _ => clock(all.iter().find(|it| it.serving)?)?,
    };
    let own = clock(member).filter(|own| own.abs_diff(reference) > SKEW_MS)?;
    let side = if own > reference {
        "ahead of"
    } else {
        "behind"
    };
    Some(format!(
        "The clock of {} is {} {side} the others.",
        member.node,
        age(own.abs_diff(reference))
    ))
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
    use std::sync::Arc;

    use super::*;
    use crate::model::{
        seats::tests::status,
        topology::{Topology, tests::cluster},
    };

    #[test]
    fn the_one_clock_that_differs_is_named() {
        let (own, mut topology) = (
            status(conclave_shared::Role::Leader, 3),
            Topology::default(),
        );
        topology.observe(&own, &cluster(&own), own.now_ms);
        let all = &mut topology.nodes;
        Arc::make_mut(&mut all[0].status.as_mut().unwrap().0).now_ms += 9_000;
        assert_eq!(
            notes(&all[0], all, &own),
            "The clock of node0 is 9.0 s ahead of the others."
        );
        assert_eq!(notes(&all[1], all, &own), "");
    }
}
