//! Compares the serving node's view of each member with this browser's probe.

use std::collections::BTreeMap;

use conclave_shared::{
    ClusterStatus, MemberAddress, MemberStatus, NodeStatus,
    api::cluster::{MemberState, Role},
    verdict::is_cut_off,
};

use super::{
    ClusterHistory, Probe, ProbeResult,
    probe::{MISSES, millis, skews},
};
use crate::model::{
    member::MemberView,
    seats::{NodeRole, own_seat},
    text::{age, count},
};

/// Age above which a status is shown as old, milliseconds.
const OLD_MS: u64 = 4_000;
/// Placeholder for an unknown value.
pub const NOTHING: &str = "–";

/// The data that is compared.
#[derive(Debug, Clone, Copy)]
pub struct Sources<'a> {
    /// The serving node's latest status.
    pub status: &'a NodeStatus,
    /// The serving node's latest view of the other members.
    pub cluster: &'a ClusterStatus,
    /// The latest probe of each member.
    pub probes: &'a BTreeMap<String, Probe>,
    pub story: &'a ClusterHistory,
    /// The page's time, milliseconds since 1970.
    pub now_ms: u64,
}

/// A view of a member, from the serving node or from the browser.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Evidence {
    pub seat: NodeRole,
    pub word: String,
    /// The response time or the age of the data; may be empty.
    pub more: String,
}

/// Both views of one member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CrossCheck {
    /// The member, with the role and the newest status that both views give together.
    pub member: MemberView,
    /// The member's state according to the serving node.
    pub serving_view: Evidence,
    /// The member's state according to this browser's probe.
    pub browser: Evidence,
    /// The member's last status is older than `OLD_MS`.
    pub is_old: bool,
    /// Notes shown below the row.
    pub notes: Vec<String>,
}

/// Compares both views of a member.
#[must_use]
pub fn cross_check(sources: Sources<'_>, member: &MemberView) -> CrossCheck {
    let Sources { status, story, .. } = sources;
    let name = &member.node;
    let view = serving_node_view(sources, member);
    let probe = sources.probes.get(name);
    let serving_view = serving_view(sources, member, view);
    let is_old = sources.now_ms.saturating_sub(status.now_ms) > OLD_MS;
    let is_lost = if member.serving {
        is_old
    } else {
        serving_view.seat == NodeRole::Unreachable
            && probe.is_some_and(|probe| probe.misses >= MISSES)
    };
    let browser = browser(sources, probe, is_lost);
    let seat = match (serving_view.seat, browser.seat) {
        (
            NodeRole::Unreachable | NodeRole::Unknown,
            view @ (NodeRole::Unreachable | NodeRole::Unknown),
        ) => {
            if serving_view.seat == NodeRole::Unreachable || is_old {
                NodeRole::Unreachable
            } else {
                view
            }
        }
        (NodeRole::Unreachable | NodeRole::Unknown, view) => view,
        (_, view) if is_old && probe.is_some() => view,
        (view, _) => view,
    };
    let own = story.last(name).cloned();
    let own_age = own
        .as_ref()
        .map(|(_, at)| sources.now_ms.saturating_sub(*at))
        .filter(|age| *age > OLD_MS);
    let mut notes = notes(sources, member, view, probe);
    notes.extend(own_age.map(|ms| format!("This status is {} old.", age(ms))));
    let skews = skews(&status.node, sources.probes);
    notes.extend(skews.get(name).map(|skew| skew_sentence(name, *skew)));
    let mut member = member.clone();
    (member.seat, member.status) = (seat, own);
    CrossCheck {
        member,
        serving_view,
        browser,
        is_old: own_age.is_some(),
        notes,
    }
}

fn serving_node_view<'a>(sources: Sources<'a>, member: &MemberView) -> Option<&'a MemberStatus> {
    let mut members = sources.cluster.members.iter();
    members.find(|view| view.address.node == member.node && view.address.id == member.id)
}

/// Returns a node's self-reported state. Of two leaders, the one with the older term is
/// unconfirmed.
fn seat_of(sources: Sources<'_>, own: &NodeStatus) -> NodeRole {
    let passed_on = sources.cluster.members.iter();
    let passed_on = passed_on.filter_map(|member| member.status.as_ref());
    let probed = sources.probes.values().filter_map(Probe::status);
    let mut others = passed_on.chain(probed.map(|status| &**status));
    let outvoted = others.any(|other| other.role == Role::Leader && other.term > own.term);
    match own_seat(own) {
        NodeRole::Leader if outvoted => NodeRole::Unconfirmed,
        seat => seat,
    }
}

fn word(seat: NodeRole, own: &NodeStatus) -> String {
    match (seat, own.quorum_ack_age_ms) {
        (NodeRole::Unconfirmed, Some(ms)) => format!("{} {}", seat.word(), age(ms)),
        _ => seat.word().to_owned(),
    }
}

fn serving_view(
    sources: Sources<'_>,
    member: &MemberView,
    view: Option<&MemberStatus>,
) -> Evidence {
    let status_age = sources.now_ms.saturating_sub(sources.status.now_ms);
    let old = || match status_age {
        0..=OLD_MS => String::new(),
        _ => format!("{} ago", age(status_age)),
    };
    if member.node == sources.status.node {
        let seat = seat_of(sources, sources.status);
        let word = word(seat, sources.status);
        let more = old();
        return Evidence { seat, word, more };
    }
    let Some(view) = view else {
        return unknown("No contact yet", old());
    };
    if let Some(own) = &view.status {
        let seat = seat_of(sources, own);
        let mut word = word(seat, own);
        if view.state == MemberState::Behind && own.disk_stalled_ms.is_none() {
            word.push_str(", behind");
        }
        let more = old();
        return Evidence { seat, word, more };
    }
    let silence = view.last_heard_ms.map_or_else(String::new, |ms| {
        format!("for {}", age(ms.saturating_add(status_age)))
    });
    let word = match view.state {
        MemberState::Dead => "Unreachable from the leader",
        MemberState::Ok | MemberState::Behind | MemberState::Unreachable => {
            NodeRole::Unreachable.word()
        }
    };
    Evidence {
        seat: NodeRole::Unreachable,
        word: word.to_owned(),
        more: silence,
    }
}

/// Builds the browser's view of a member. A failed probe shows as unreachable if `is_lost` is set,
/// and otherwise as unknown.
fn browser(sources: Sources<'_>, probe: Option<&Probe>, is_lost: bool) -> Evidence {
    let Some(probe) = probe else {
        return unknown("Checking…", String::new());
    };
    let ago = sources.now_ms.saturating_sub(probe.at_ms);
    let ago = format!("{} ago", age(ago));
    match &probe.word {
        ProbeResult::Answered(own) => {
            let seat = seat_of(sources, own);
            let word = word(seat, own);
            let more = format!("{}, {ago}", millis(probe.took_us));
            Evidence { seat, word, more }
        }
        ProbeResult::Silent(why) if is_lost && probe.was_reached => Evidence {
            seat: NodeRole::Unreachable,
            word: why.clone(),
            more: ago,
        },
        // The member's address may be reachable only from inside the cluster.
        ProbeResult::Silent(_) if !probe.was_reached => {
            unknown("Not checked from this browser", String::new())
        }
        ProbeResult::Silent(why) => unknown(why, ago),
        ProbeResult::NotAllowed => unknown(
            "Not checked",
            "joined after this page was opened".to_owned(),
        ),
    }
}

fn unknown(word: &str, more: String) -> Evidence {
    Evidence {
        seat: NodeRole::Unknown,
        word: word.to_owned(),
        more,
    }
}

fn notes(
    sources: Sources<'_>,
    member: &MemberView,
    view: Option<&MemberStatus>,
    probe: Option<&Probe>,
) -> Vec<String> {
    let mut notes = Vec::new();
    notes.extend(difference(sources, member, view, probe));
    let stalled = view.and_then(|view| view.status.as_ref()?.disk_stalled_ms);
    notes.extend(stalled.map(|ms| format!("The disk has been stalled for {}.", age(ms))));
    let views = sources.cluster.members.iter();
    let mut statuses = views.filter_map(|view| view.status.as_ref());
    if statuses.any(|status| status.diverged.contains(&member.id)) {
        notes.push("The data differs from the majority's. Replace this node.".to_owned());
    }
    let older = |other: &&MemberAddress| other.node == member.node && other.id < member.id;
    if let Some(older) = sources.status.members.iter().find(older) {
        notes.push(format!("About to replace id {}.", older.id));
    } else if let Some(old) = sources.story.replaced(&member.node) {
        notes.push(format!("Replaced id {old}: same name, new data directory."));
    }
    if matches!(
        probe.map(|probe| &probe.word),
        Some(ProbeResult::NotAllowed)
    ) {
        notes.push("Reload the page to check this node from your browser.".to_owned());
    }
    notes
}

/// Describes how the serving node's view and the browser's differ; none if they agree.
fn difference(
    sources: Sources<'_>,
    member: &MemberView,
    view: Option<&MemberStatus>,
    probe: Option<&Probe>,
) -> Option<String> {
    let (serving, name) = (&sources.status.node, &member.node);
    let probe = probe?;
    if serving == name {
        let status_age = sources.now_ms.saturating_sub(sources.status.now_ms);
        return matches!(probe.word, ProbeResult::Silent(_)).then(|| {
            format!(
                "Your browser cannot reach {name}, which serves this page. The data shown is {} old.",
                age(status_age)
            )
        });
    }
    let view = view?;
    match (&probe.word, &view.status) {
        (ProbeResult::Answered(_), None) => {
            Some(format!("{serving} cannot reach {name}; your browser can."))
        }
        (ProbeResult::Silent(_), Some(_)) if probe.was_reached && probe.misses >= MISSES => {
            Some(format!(
                "{serving} reaches {name}; your browser cannot reach it at {}.",
                member.http
            ))
        }
        (ProbeResult::Answered(own), Some(_)) if own.term == sources.status.term => {
            let says = |leader: &Option<String>| match leader {
                Some(leader) => format!("{leader} as leader"),
                None => "no leader".to_owned(),
            };
            (own.leader != sources.status.leader).then(|| {
                format!(
                    "{name} reports {}; {serving} reports {}.",
                    says(&own.leader),
                    says(&sources.status.leader)
                )
            })
        }
        _ => None,
    }
}

/// Describes how far a member's multi-master keys have been exchanged with the others.
#[must_use]
pub fn multi(status: &NodeStatus) -> String {
    let changes = |number| count(number, "change", "changes");
    match &status.multi {
        None => NOTHING.to_owned(),
        Some(multi) if multi.state != "open" => multi.state.clone(),
        Some(multi) if multi.unsent > 0 => format!("{} only here", changes(multi.unsent)),
        Some(multi) if multi.missing > 0 => format!("{} behind", changes(multi.missing)),
        // A node without contact cannot know what it lacks.
        Some(_) if is_cut_off(status) => "unknown".to_owned(),
        Some(_) => "up to date".to_owned(),
    }
}

fn skew_sentence(name: &str, skew: i64) -> String {
    let side = if skew > 0 { "ahead of" } else { "behind" };
    format!(
        "The clock of {name} is {} {side} the others.",
        age(skew.unsigned_abs())
    )
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::model::{
        nodes::probe::tests::answered,
        seats::tests::status,
        topology::{Topology, tests::cluster},
    };

    struct RowFixture {
        status: NodeStatus,
        cluster: ClusterStatus,
        probes: BTreeMap<String, Probe>,
        story: ClusterHistory,
        now_ms: u64,
    }

    impl RowFixture {
        fn whole() -> Self {
            let mut status = status(Role::Leader, 3);
            status.now_ms = 1_000;
            let cluster = cluster(&status);
            let probe = |name: &str| {
                let role = if name == "node0" {
                    Role::Leader
                } else {
                    Role::Follower
                };
                let mut probe = answered(name, role, 0);
                if let ProbeResult::Answered(own) = &mut probe.word {
                    let mut changed = (**own).clone();
                    changed.leader = Some("node0".to_owned());
                    *own = Arc::new(changed);
                }
                (name.to_owned(), probe)
            };
            let mut view = Self {
                probes: ["node0", "node1", "node2"].map(probe).into(),
                story: ClusterHistory::default(),
                status,
                cluster,
                now_ms: 1_200,
            };
            view.story.see(&view.status, Some(&view.cluster));
            view
        }

        fn kill(&mut self, name: &str) {
            let found = self.cluster.members.iter_mut();
            for member in found.filter(|member| member.address.node == name) {
                (member.status, member.reachable, member.role) = (None, false, None);
                (member.state, member.last_heard_ms) = (MemberState::Unreachable, Some(38_000));
            }
        }

        fn silence(&mut self, name: &str) {
            let probe = self.probes.get_mut(name).unwrap();
            probe.word = ProbeResult::Silent("No answer within 2 s".to_owned());
            probe.misses = MISSES;
        }

        fn rows(&self) -> Vec<CrossCheck> {
            let mut topology = Topology::default();
            topology.observe(&self.status, &self.cluster, self.now_ms);
            let sources = Sources {
                status: &self.status,
                cluster: &self.cluster,
                probes: &self.probes,
                story: &self.story,
                now_ms: self.now_ms,
            };
            topology
                .nodes
                .iter()
                .map(|it| cross_check(sources, it))
                .collect()
        }
    }

    #[test]
    fn in_a_whole_cluster_both_observers_agree_and_say_nothing() {
        let rows = RowFixture::whole().rows();
        let seats: Vec<_> = rows.iter().map(|row| row.member.seat).collect();
        assert_eq!(
            seats,
            [NodeRole::Leader, NodeRole::Follower, NodeRole::Follower]
        );
        assert!(rows.iter().all(|row| row.notes.is_empty()), "{rows:?}");
        assert_eq!(rows[1].serving_view.word, "Follower");
        assert_eq!(rows[1].browser.more, "1.2 ms, 0.2 s ago");
        assert_eq!(rows[1].member.leader_contact_ms, Some(90));
    }

    #[test]
    fn a_member_that_only_the_browser_hears_is_what_it_says_of_itself() {
        let mut view = RowFixture::whole();
        view.kill("node2");
        let row = view.rows().remove(2);
        assert_eq!(row.member.seat, NodeRole::Follower);
        assert_eq!(row.serving_view.seat, NodeRole::Unreachable);
        assert_eq!(row.serving_view.more, "for 38 s");
        assert_eq!(row.notes, ["node0 cannot reach node2; your browser can."]);
    }

    #[test]
    fn a_member_that_only_the_node_hears_says_which_address_fails() {
        let mut view = RowFixture::whole();
        view.silence("node1");
        let row = view.rows().remove(1);
        assert_eq!(row.member.seat, NodeRole::Follower);
        assert_eq!(row.browser.seat, NodeRole::Unknown, "nobody else misses it");
        assert_eq!(
            row.notes,
            ["node0 reaches node1; your browser cannot reach it at localhost:11001."]
        );
        view.probes.get_mut("node1").unwrap().misses = 1;
        assert!(view.rows()[1].notes.is_empty(), "one late answer");
        view.silence("node1");
        view.probes.get_mut("node1").unwrap().was_reached = false;
        let row = view.rows().remove(1);
        assert_eq!(
            (&*row.browser.word, row.notes),
            ("Not checked from this browser", vec![])
        );
    }

    #[test]
    fn a_dead_member_keeps_its_last_figures_with_their_age() {
        let mut view = RowFixture::whole();
        view.kill("node2");
        view.silence("node2");
        view.now_ms = 40_000;
        view.status.now_ms = 39_500;
        let rows = view.rows();
        assert_eq!(rows.len(), 3);
        assert_eq!(rows[2].member.seat, NodeRole::Unreachable);
        assert_eq!(rows[2].browser.seat, NodeRole::Unreachable);
        assert!(rows[2].is_old);
        assert_eq!(rows[2].member.status.as_ref().unwrap().0.applied_index, 41);
        assert_eq!(rows[2].notes, ["This status is 39 s old."]);
    }

    #[test]
    fn a_page_that_lost_its_node_says_so_on_its_row_and_believes_the_others() {
        let mut view = RowFixture::whole();
        view.silence("node0");
        view.now_ms = 15_000;
        let rows = view.rows();
        assert_eq!(rows[0].member.seat, NodeRole::Unreachable);
        assert_eq!(
            rows[0].notes,
            [
                "Your browser cannot reach node0, which serves this page. The data shown is 14 s old.",
                "This status is 14 s old."
            ]
        );
        assert_eq!(rows[1].serving_view.more, "14 s ago");
        assert_eq!(rows[1].member.seat, NodeRole::Follower);
    }

    #[test]
    fn of_two_leaders_the_older_one_is_unconfirmed() {
        let mut view = RowFixture::whole();
        let mut probe = answered("node1", Role::Leader, 0);
        if let ProbeResult::Answered(own) = &mut probe.word {
            let mut newer = (**own).clone();
            newer.term = 9;
            *own = Arc::new(newer);
        }
        view.probes.insert("node1".to_owned(), probe);
        let rows = view.rows();
        assert_eq!(rows[0].member.seat, NodeRole::Unconfirmed);
        assert_eq!(rows[1].browser.seat, NodeRole::Leader);
    }

    #[test]
    fn two_ids_of_one_name_are_one_row() {
        let mut view = RowFixture::whole();
        let mut new = view.status.members[0].clone();
        (new.id, new.voter) = (9, false);
        view.status.members.push(new);
        view.cluster = cluster(&view.status);
        let row = view.rows().remove(2);
        assert_eq!((row.member.node.as_str(), row.member.id), ("node2", 9));
        assert_eq!(row.notes, ["About to replace id 3."]);

        view.status.members.retain(|member| member.id != 3);
        view.story.see(&view.status, None);
        let rows = view.rows();
        assert_eq!(rows.len(), 3);
        assert_eq!(
            rows[2].notes,
            ["Replaced id 3: same name, new data directory."]
        );
    }
}
