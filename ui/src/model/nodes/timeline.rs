//! The earlier outages, restarts and leader changes that a node has seen, as the rows of a list.

use conclave_shared::api::timeline::{
    ClusterChange, ClusterChangeKind, ClusterTimeline, MAX_KEPT_CHANGES,
};

use crate::model::text::length;

/// An incident that begins within this time after the end of an equal one repeats it.
const REPEAT_WINDOW_MS: u64 = 10 * 60_000;
/// Up to this time without a leader is told as a part of the election that ends it.
const MAX_ELECTION_MS: u64 = 5_000;
/// A node notes a new leader and the end of the pause in one check, which runs twice a second.
const SAME_CHECK_WINDOW_MS: u64 = 250;
/// The time from one such check to the next, and a little more.
const NEXT_CHECK_WINDOW_MS: u64 = 750;
/// A node asks for a member's status this often, so it may notice an outage after the new process has
/// started.
const POLL_INTERVAL_MS: u64 = 3_000;

/// One finished incident, or several equal ones.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OutageRow {
    /// Stays the same while repeats are added.
    pub id: String,
    pub kind: ClusterChangeKind,
    /// The beginning of the newest incident, milliseconds since 1970.
    pub time_ms: u64,
    /// The member with which the sentence begins; may be empty.
    pub node: String,
    /// The rest of the sentence.
    pub text: String,
    pub consequence: String,
    /// The incidents that this row stands for, newest first. Empty for a single one.
    pub repeats: Vec<Self>,
}

/// A finished outage, a restart or an election.
struct Incident<'a> {
    change: &'a ClusterChange,
    node: &'a str,
    /// How long the member was away, or how long no write was possible.
    lost_ms: Option<u64>,
    /// The member did not return: its removal has ended the outage.
    is_removed: bool,
}

/// Returns the rows, newest first. The panel tells what still lasts, and Events has the changes of
/// members.
#[must_use]
pub fn rows(timeline: &ClusterTimeline) -> Vec<OutageRow> {
    let mut groups: Vec<Vec<Incident<'_>>> = Vec::new();
    for change in timeline.changes.iter().rev() {
        let Some(incident) = Incident::of(change, timeline) else {
            continue;
        };
        let is_repeated_by = |group: &&mut Vec<Incident<'_>>| {
            group.last().is_some_and(|later| later.repeats(&incident))
        };
        match groups.iter_mut().find(is_repeated_by) {
            Some(group) => group.push(incident),
            None => groups.push(vec![incident]),
        }
    }
    groups.iter().filter_map(|group| row(group)).collect()
}

impl<'a> Incident<'a> {
    fn of(change: &'a ClusterChange, timeline: &'a ClusterTimeline) -> Option<Self> {
        let mut all = timeline.changes.iter();
        let lost_ms = match change.kind {
            ClusterChangeKind::Member => return None,
            ClusterChangeKind::Leader if !is_election(change, timeline) => return None,
            // The node was away during the election, so it does not know how long writes paused.
            ClusterChangeKind::Leader
                if change.found_at_start || leader_before(change, timeline).is_none() =>
            {
                None
            }
            ClusterChangeKind::Leader => all
                .find(|pause| ends_pause(change, pause))
                .and_then(|pause| pause.duration_ms),
            ClusterChangeKind::Restart => all
                .find(|outage| last_restart(outage, timeline) == Some(change))
                .and_then(|outage| outage.duration_ms),
            // The restart's row tells this outage.
            _ if last_restart(change, timeline).is_some() => return None,
            _ if ends_own_absence(change, timeline) => return None,
            _ if change.ongoing || all.any(|leader| ends_pause(leader, change)) => return None,
            _ => change.duration_ms,
        };
        Some(Self {
            change,
            // A node cannot tell a lost majority from being cut off, so it speaks only of itself.
            node: change.node.as_ref().unwrap_or(&timeline.node),
            lost_ms,
            is_removed: timeline.changes.iter().any(|it| is_removal(it, change)),
        })
    }

    fn end_ms(&self) -> u64 {
        match self.change.kind {
            ClusterChangeKind::Leader | ClusterChangeKind::Restart => self.change.time_ms,
            _ => self.change.time_ms + self.lost_ms.unwrap_or_default(),
        }
    }

    fn repeats(&self, earlier: &Self) -> bool {
        let is_equal = match self.change.kind {
            kind if kind != earlier.change.kind => false,
            _ if self.is_removed || earlier.is_removed => false,
            ClusterChangeKind::Leader => true,
            ClusterChangeKind::Other => false,
            _ => self.node == earlier.node,
        };
        is_equal && self.change.time_ms <= earlier.end_ms() + REPEAT_WINDOW_MS
    }
}

/// Returns the changes before `change`, newest first.
fn before<'a>(
    change: &ClusterChange,
    timeline: &'a ClusterTimeline,
) -> impl Iterator<Item = &'a ClusterChange> {
    timeline
        .changes
        .iter()
        .rev()
        .skip_while(move |it| *it != change)
        .skip(1)
}

fn leader_before<'a>(
    leader: &ClusterChange,
    timeline: &'a ClusterTimeline,
) -> Option<&'a ClusterChange> {
    before(leader, timeline).find(|it| it.kind == ClusterChangeKind::Leader)
}

/// Neither the leader that a node finds at its start nor a new cluster's first one is a change.
fn is_election(leader: &ClusterChange, timeline: &ClusterTimeline) -> bool {
    if let Some(last) = leader_before(leader, timeline) {
        return !leader.found_at_start || last.node != leader.node;
    }
    let has_restarted = before(leader, timeline).any(|it| it.kind == ClusterChangeKind::Restart);
    !leader.found_at_start && (has_restarted || timeline.changes.len() >= MAX_KEPT_CHANGES)
}

fn end_of(change: &ClusterChange) -> u64 {
    change.time_ms + change.duration_ms.unwrap_or_default()
}

/// Returns whether the change of members `member` has ended `outage`, which happens at the next check.
fn is_removal(member: &ClusterChange, outage: &ClusterChange) -> bool {
    member.kind == ClusterChangeKind::Member
        && outage.kind == ClusterChangeKind::Unreachable
        && member.node == outage.node
        && member.time_ms >= outage.time_ms
        && member.time_ms.abs_diff(end_of(outage)) <= NEXT_CHECK_WINDOW_MS
}

/// Returns whether `pause` is only the short time in which a node that was frozen finds its leader again.
fn ends_own_absence(pause: &ClusterChange, timeline: &ClusterTimeline) -> bool {
    let is_absence = |it: &ClusterChange| {
        it.kind == ClusterChangeKind::Unreachable
            && it.node.as_ref() == Some(&timeline.node)
            && end_of(it).abs_diff(pause.time_ms) <= NEXT_CHECK_WINDOW_MS
    };
    pause.kind == ClusterChangeKind::NoQuorum
        && pause.duration_ms <= Some(MAX_ELECTION_MS)
        && timeline.changes.iter().any(is_absence)
}

/// Returns whether `leader` is the election that has ended the short time without a leader `pause`.
fn ends_pause(leader: &ClusterChange, pause: &ClusterChange) -> bool {
    let ends_then = |ms: u64| (pause.time_ms + ms).abs_diff(leader.time_ms) <= SAME_CHECK_WINDOW_MS;
    leader.kind == ClusterChangeKind::Leader
        && pause.kind == ClusterChangeKind::NoQuorum
        && !pause.ongoing
        && (pause.duration_ms).is_some_and(|ms| ms <= MAX_ELECTION_MS && ends_then(ms))
}

/// Returns the last restart of a member during its finished outage.
fn last_restart<'a>(
    outage: &ClusterChange,
    timeline: &'a ClusterTimeline,
) -> Option<&'a ClusterChange> {
    if outage.kind != ClusterChangeKind::Unreachable || outage.ongoing {
        return None;
    }
    let period =
        outage.time_ms.saturating_sub(POLL_INTERVAL_MS)..=outage.time_ms + outage.duration_ms?;
    timeline.changes.iter().rfind(|it| {
        it.kind == ClusterChangeKind::Restart
            && it.node == outage.node
            && period.contains(&it.time_ms)
    })
}

/// Describes equal incidents, which are given newest first.
fn row(group: &[Incident<'_>]) -> Option<OutageRow> {
    let (newest, oldest) = (group.first()?, group.last()?);
    let (kind, is_single) = (newest.change.kind, group.len() == 1);
    let (node, text, loss) = match kind {
        ClusterChangeKind::Leader if is_single => {
            (newest.node, "became the leader", "Writes paused for")
        }
        ClusterChangeKind::Leader => ("", "The leader changed", "Writes paused for"),
        ClusterChangeKind::NoQuorum => (newest.node, "had no majority", "It refused writes for"),
        _ if newest.is_removed => (
            newest.node,
            "was unreachable until its removal",
            "Removed after",
        ),
        ClusterChangeKind::Unreachable => (newest.node, "was unreachable", "Away for"),
        ClusterChangeKind::Restart => (newest.node, "restarted", "Away for"),
        _ => ("", newest.change.text.as_str(), "Lasted"),
    };
    let lost_ms = group
        .iter()
        .filter_map(|it| it.lost_ms)
        .reduce(|a, b| a + b);
    let in_all = if is_single { "" } else { " in all." };
    // The length of a quick restart is unknown.
    let has_quick =
        kind == ClusterChangeKind::Restart && group.iter().any(|it| it.lost_ms.is_none());
    let loss = if has_quick { "Away for at least" } else { loss };
    let mut described = OutageRow {
        id: format!(
            "{} {} {}",
            oldest.change.time_ms, oldest.change.text, is_single
        ),
        kind,
        time_ms: newest.change.time_ms,
        node: node.to_owned(),
        text: text.to_owned(),
        consequence: lost_ms
            .map_or_else(String::new, |ms| format!("{loss} {}{in_all}", length(ms))),
        repeats: Vec::new(),
    };
    if !is_single {
        let span = length(newest.end_ms().saturating_sub(oldest.change.time_ms));
        described.text = format!("{text} {} times in {span}", group.len());
        described.repeats = group.chunks(1).filter_map(row).collect();
    }
    Some(described)
}

#[cfg(test)]
pub(crate) mod tests {
    use ClusterChangeKind::{Leader, Member, NoQuorum, Other, Restart, Unreachable};

    use super::*;

    /// `node0` has led term 8 since this time.
    pub(crate) fn leader_since(time_ms: u64, found_at_start: bool) -> ClusterChange {
        ClusterChange {
            time_ms,
            kind: Leader,
            node: Some("node0".to_owned()),
            term: Some(8),
            text: String::new(),
            duration_ms: Some(14_000),
            ongoing: true,
            found_at_start,
        }
    }

    fn ended(kind: ClusterChangeKind, node: &str, from_s: u64, seconds: u64) -> ClusterChange {
        ClusterChange {
            time_ms: from_s * 1_000,
            kind,
            node: (kind != NoQuorum).then(|| node.to_owned()),
            term: None,
            text: format!("about {node}"),
            duration_ms: Some(seconds * 1_000),
            ongoing: false,
            found_at_start: false,
        }
    }

    fn seen(changes: &[ClusterChange]) -> Vec<OutageRow> {
        rows(&ClusterTimeline {
            node: "own".to_owned(),
            since_ms: 0,
            changes: changes.to_vec(),
        })
    }

    fn lines(rows: &[OutageRow]) -> Vec<String> {
        let line = |it: &OutageRow| format!("{} {} | {}", it.node, it.text, it.consequence);
        rows.iter().map(|it| line(it).trim().to_owned()).collect()
    }

    #[test]
    fn a_start_and_a_lasting_outage_leave_no_row() {
        let (mut lasting, mut first) = (ended(Unreachable, "a", 9, 5), leader_since(0, false));
        (lasting.ongoing, first.term) = (true, Some(1));
        let changes = [
            first,
            ended(Member, "a", 0, 0),
            ended(NoQuorum, "", 1, 1),
            leader_since(2_000, true),
            lasting,
        ];
        assert_eq!(seen(&changes), []);
    }

    #[test]
    fn a_short_pause_belongs_to_its_election_and_a_long_one_is_an_outage() {
        let changes = [
            leader_since(0, true),
            ended(NoQuorum, "", 10, 1),
            leader_since(11_001, false),
            ended(NoQuorum, "", 5_000, 48),
            leader_since(5_048_000, false),
            ended(Other, "a", 6_000, 2),
        ];
        let expected = [
            "about a | Lasted 2 s",
            "node0 became the leader |",
            "own had no majority | It refused writes for 48 s",
            "node0 became the leader | Writes paused for 1 s",
        ];
        assert_eq!(lines(&seen(&changes)), expected);
    }

    #[test]
    fn repeats_of_one_member_merge_unless_they_are_far_apart() {
        let changes = [
            ended(Unreachable, "a", 0, 120),
            ended(Unreachable, "a", 1_000, 6),
            ended(Unreachable, "b", 1_050, 3),
            ended(Unreachable, "a", 1_100, 6),
            ended(Unreachable, "a", 1_300, 9),
        ];
        let rows = seen(&changes);
        let expected = [
            "a was unreachable 3 times in 5 min | Away for 21 s in all.",
            "b was unreachable | Away for 3 s",
            "a was unreachable | Away for 2 min",
        ];
        assert_eq!(lines(&rows), expected);
        let times: Vec<_> = rows[0].repeats.iter().map(|it| it.time_ms).collect();
        assert_eq!(times, [1_300_000, 1_100_000, 1_000_000]);
        assert_eq!(rows[0].id, seen(&changes[..4])[0].id);
        assert_ne!(rows[0].id, rows[0].repeats[2].id);
    }

    #[test]
    fn a_restart_tells_the_outage_that_it_ends() {
        let restart = |node, at_s| ClusterChange {
            duration_ms: None,
            ..ended(Restart, node, at_s, 0)
        };
        let changes = [
            ended(Unreachable, "a", 10, 9),
            restart("b", 12),
            restart("a", 17),
            ended(Unreachable, "a", 100, 3),
            ended(Unreachable, "a", 1_000, 12),
            restart("a", 1_001),
            restart("a", 1_010),
            restart("a", 1_301),
        ];
        let rows = seen(&changes);
        let expected = [
            "a restarted 3 times in 5 min | Away for at least 12 s in all.",
            "a was unreachable | Away for 3 s",
            "a restarted | Away for 9 s",
            "b restarted |",
        ];
        assert_eq!(lines(&rows), expected);
        let each = [
            "a restarted |",
            "a restarted | Away for 12 s",
            "a restarted |",
        ];
        assert_eq!(lines(&rows[0].repeats), each);
    }

    #[test]
    fn elections_merge_whoever_wins() {
        let mut other = leader_since(70_000, false);
        other.node = Some("node1".to_owned());
        let rows = seen(&[leader_since(0, true), leader_since(5_000, false), other]);
        assert_eq!(lines(&rows), ["The leader changed 2 times in 65 s |"]);
        assert_eq!(rows[0].repeats[0].node, "node1");
    }

    #[test]
    fn the_first_leader_of_a_cluster_is_no_change_whatever_its_term() {
        assert_eq!(
            seen(&[ended(NoQuorum, "", 0, 1), leader_since(1_000, false)]),
            []
        );
    }

    #[test]
    fn a_member_that_was_removed_while_dead_has_not_returned() {
        let changes = [
            ended(Unreachable, "a", 0, 111),
            ended(Unreachable, "a", 200, 31),
            ended(Member, "a", 231, 0),
        ];
        let expected = [
            "a was unreachable until its removal | Removed after 31 s",
            "a was unreachable | Away for 111 s",
        ];
        assert_eq!(lines(&seen(&changes)), expected);
    }

    #[test]
    fn a_node_that_was_frozen_lists_its_absence_and_the_new_leader() {
        let mut changes = vec![
            leader_since(0, true),
            ended(Unreachable, "own", 10, 12),
            ended(NoQuorum, "", 22, 1),
        ];
        let away = "own was unreachable | Away for 12 s";
        assert_eq!(lines(&seen(&changes)), [away]);
        changes.push(ClusterChange {
            node: Some("node1".to_owned()),
            ..leader_since(23_000, true)
        });
        assert_eq!(lines(&seen(&changes)), ["node1 became the leader |", away]);
    }
}
