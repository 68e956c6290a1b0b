//! Rows of the members table. Each is built independently, so a dead member never blocks another
//! row.

use std::{collections::BTreeMap, sync::Arc};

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
    seats::{NodeRole, own_seat},
    text::{age, count, grouped},
};

/// Age above which a status is shown as old, milliseconds.
const OLD_MS: u64 = 4_000;
/// Placeholder for an unknown value.
pub const NOTHING: &str = "–";

/// The data that the rows are built from.
#[derive(Debug, Clone, Copy)]
pub struct Sources<'a> {
    /// The serving node's latest status.
    pub status: &'a NodeStatus,
    /// The serving node's latest view of the other members.
    pub cluster: Option<&'a ClusterStatus>,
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

/// One member, formatted for display.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeRow {
    pub name: String,
    pub id: u64,
    pub http: String,
    pub raft: String,
    /// Address of the etcd API; `None` if the member has none, or has not reported yet.
    pub etcd: Option<String>,
    pub voter: bool,
    /// True for the node that serves this page.
    pub serving: bool,
    /// The member's state, combined from the serving node's and the browser's views.
    pub seat: NodeRole,
    /// The member's state according to the serving node.
    pub serving_view: Evidence,
    /// The member's state according to this browser's probe.
    pub browser: Evidence,
    /// Time since the leader's last contact with the member.
    pub leader_contact: String,
    pub term: String,
    pub last_log: String,
    pub commit: String,
    pub applied: String,
    pub behind: String,
    pub version: String,
    pub uptime: String,
    /// How far the member's multi-master keys have been exchanged with the others.
    pub multi: String,
    /// The member's last status is older than `OLD_MS`.
    pub is_old: bool,
    /// Notes shown below the row.
    pub notes: Vec<String>,
}

/// Returns a row for each member, in the order of the names.
#[must_use]
pub fn rows(sources: Sources<'_>) -> Vec<NodeRow> {
    let mut newest: BTreeMap<&str, &MemberAddress> = BTreeMap::new();
    for member in &sources.status.members {
        let known = newest.entry(&member.node).or_insert(member);
        if member.id > known.id {
            *known = member;
        }
    }
    let skews = skews(&sources.status.node, sources.probes);
    let row = |member: &&MemberAddress| {
        let mut row = row(sources, member);
        if let Some(skew) = skews.get(&member.node) {
            row.notes.push(skew_sentence(&member.node, *skew));
        }
        row
    };
    newest.values().map(row).collect()
}

fn row(sources: Sources<'_>, member: &MemberAddress) -> NodeRow {
    let Sources { status, story, .. } = sources;
    let name = &member.node;
    let view = serving_node_view(sources, member);
    let probe = sources.probes.get(name);
    let serving_view = serving_view(sources, member, view);
    let is_old = sources.now_ms.saturating_sub(status.now_ms) > OLD_MS;
    let is_lost = match *name == status.node {
        true => is_old,
        false => {
            serving_view.seat == NodeRole::Unreachable
                && probe.is_some_and(|probe| probe.misses >= MISSES)
        }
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
    let own = newer(view.and_then(|view| view.status.as_ref()), story.last(name));
    let figure = |of: fn(&NodeStatus) -> u64| {
        own.as_ref()
            .map_or_else(|| NOTHING.to_owned(), |(own, _)| grouped(of(own)))
    };
    let text = |of: fn(&NodeStatus) -> String| {
        own.as_ref()
            .map_or_else(|| NOTHING.to_owned(), |(own, _)| of(own))
    };
    let own_age = own
        .as_ref()
        .map(|(_, at)| sources.now_ms.saturating_sub(*at))
        .filter(|age| *age > OLD_MS);
    let mut notes = notes(sources, member, view, probe);
    notes.extend(own_age.map(|ms| format!("This status is {} old.", age(ms))));
    NodeRow {
        notes,
        id: member.id,
        http: member.http.clone(),
        raft: member.raft.clone(),
        etcd: own.as_ref().and_then(|(own, _)| own.etcd.clone()),
        voter: member.voter,
        serving: *name == status.node,
        leader_contact: leader_contact(sources, member),
        term: figure(|own| own.term),
        last_log: figure(|own| own.last_log_index),
        commit: figure(|own| own.commit_index),
        applied: figure(|own| own.applied_index),
        behind: own.as_ref().map_or_else(
            || NOTHING.to_owned(),
            |(own, _)| behind(story, own.applied_index, sources.now_ms),
        ),
        version: text(|own| own.version.clone()),
        multi: text(multi),
        uptime: text(|own| age(own.uptime_ms)),
        is_old: own_age.is_some(),
        name: name.clone(),
        seat,
        serving_view,
        browser,
    }
}

fn serving_node_view<'a>(sources: Sources<'a>, member: &MemberAddress) -> Option<&'a MemberStatus> {
    let mut members = sources.cluster?.members.iter();
    members.find(|view| view.address.node == member.node && view.address.id == member.id)
}

/// Returns a member's latest recorded status, or else the one that the serving node relayed.
fn newer(
    passed_on: Option<&NodeStatus>,
    last: Option<&(Arc<NodeStatus>, u64)>,
) -> Option<(Arc<NodeStatus>, u64)> {
    match (passed_on, last) {
        (_, Some(last)) => Some(last.clone()),
        (Some(status), None) => Some((Arc::new(status.clone()), status.now_ms)),
        (None, None) => None,
    }
}

/// Returns a node's self-reported state. Of two leaders, the one with the older term is
/// unconfirmed.
fn seat_of(sources: Sources<'_>, own: &NodeStatus) -> NodeRole {
    let passed_on = sources.cluster.iter().flat_map(|cluster| &cluster.members);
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
    member: &MemberAddress,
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

/// Returns the time since the leader's last contact with a member, as reported by the leader.
fn leader_contact(sources: Sources<'_>, member: &MemberAddress) -> String {
    let passed_on = sources.cluster.iter().flat_map(|cluster| &cluster.members);
    let passed_on = passed_on.filter_map(|view| view.status.as_ref());
    let probed = sources.probes.values().filter_map(Probe::status);
    let statuses = passed_on.chain(probed.map(|status| &**status));
    let leader = statuses
        .filter(|status| status.role == Role::Leader)
        .max_by_key(|status| (status.term, status.now_ms));
    let Some(leader) = leader else {
        return NOTHING.to_owned();
    };
    if leader.node == member.node {
        return "(is the leader)".to_owned();
    }
    let mut followers = leader.followers.iter();
    let follower = followers.find(|follower| follower.node == member.node);
    follower
        .and_then(|follower| follower.last_ack_ms)
        .map_or_else(|| "never".to_owned(), |ms| format!("{} ago", age(ms)))
}

/// Describes how far a node is behind: `0`, `12 entries, 0.4 s`.
fn behind(story: &ClusterHistory, applied: u64, now_ms: u64) -> String {
    let entries = story.newest().saturating_sub(applied);
    match (entries, story.behind_ms(applied, now_ms)) {
        (0, _) => "0 behind".to_owned(),
        (_, None) => format!("{} behind", grouped(entries)),
        (_, Some(ms)) => format!("{} behind, {}", grouped(entries), age(ms)),
    }
}

fn notes(
    sources: Sources<'_>,
    member: &MemberAddress,
    view: Option<&MemberStatus>,
    probe: Option<&Probe>,
) -> Vec<String> {
    let mut notes = Vec::new();
    notes.extend(difference(sources, member, view, probe));
    let stalled = view.and_then(|view| view.status.as_ref()?.disk_stalled_ms);
    notes.extend(stalled.map(|ms| format!("The disk has been stalled for {}.", age(ms))));
    let views = sources.cluster.iter().flat_map(|cluster| &cluster.members);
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
    member: &MemberAddress,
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

fn multi(status: &NodeStatus) -> String {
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
    use super::*;
    use crate::model::{nodes::probe::tests::answered, seats::tests::status};

    /// Builds the cluster status of `node0`, the leader of three healthy nodes.
    fn cluster(status: &NodeStatus) -> ClusterStatus {
        let member = |address: &MemberAddress| {
            let mut own = status.clone();
            if address.node != status.node {
                (own.node, own.role) = (address.node.clone(), Role::Follower);
                own.followers.clear();
            }
            MemberStatus {
                address: address.clone(),
                role: Some(own.role),
                reachable: true,
                state: MemberState::Ok,
                status: Some(own),
                error: None,
                last_heard_ms: Some(10),
            }
        };
        ClusterStatus {
            leader: status.leader.clone(),
            term: status.term,
            quorum: conclave_shared::api::cluster::QuorumStatus {
                voters: 3,
                healthy: 3,
                can_lose: 1,
            },
            members: status.members.iter().map(member).collect(),
        }
    }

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

        fn rows(&self) -> Vec<NodeRow> {
            rows(Sources {
                status: &self.status,
                cluster: Some(&self.cluster),
                probes: &self.probes,
                story: &self.story,
                now_ms: self.now_ms,
            })
        }
    }

    #[test]
    fn in_a_whole_cluster_both_observers_agree_and_say_nothing() {
        let rows = RowFixture::whole().rows();
        let seats: Vec<_> = rows.iter().map(|row| row.seat).collect();
        assert_eq!(
            seats,
            [NodeRole::Leader, NodeRole::Follower, NodeRole::Follower]
        );
        assert!(rows.iter().all(|row| row.notes.is_empty()), "{rows:?}");
        assert_eq!(rows[1].serving_view.word, "Follower");
        assert_eq!(rows[1].browser.more, "1.2 ms, 0.2 s ago");
        assert_eq!(rows[1].leader_contact, "<0.1 s ago");
        assert_eq!(rows[1].behind, "0 behind");
        assert_eq!(
            (rows[1].applied.as_str(), rows[1].term.as_str()),
            ("41", "8")
        );
    }

    #[test]
    fn a_member_that_only_the_browser_hears_is_what_it_says_of_itself() {
        let mut view = RowFixture::whole();
        view.kill("node2");
        let row = view.rows().remove(2);
        assert_eq!(row.seat, NodeRole::Follower);
        assert_eq!(row.serving_view.seat, NodeRole::Unreachable);
        assert_eq!(row.serving_view.more, "for 38 s");
        assert_eq!(row.notes, ["node0 cannot reach node2; your browser can."]);
    }

    #[test]
    fn a_member_that_only_the_node_hears_says_which_address_fails() {
        let mut view = RowFixture::whole();
        view.silence("node1");
        let row = view.rows().remove(1);
        assert_eq!(row.seat, NodeRole::Follower);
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
        assert_eq!(rows[2].seat, NodeRole::Unreachable);
        assert_eq!(rows[2].browser.seat, NodeRole::Unreachable);
        assert!(rows[2].is_old);
        assert_eq!(rows[2].applied, "41");
        assert_eq!(rows[2].notes, ["This status is 39 s old."]);
    }

    #[test]
    fn a_page_that_lost_its_node_says_so_on_its_row_and_believes_the_others() {
        let mut view = RowFixture::whole();
        view.silence("node0");
        view.now_ms = 15_000;
        let rows = view.rows();
        assert_eq!(rows[0].seat, NodeRole::Unreachable);
        assert_eq!(
            rows[0].notes,
            [
                "Your browser cannot reach node0, which serves this page. The data shown is 14 s old.",
                "This status is 14 s old."
            ]
        );
        assert_eq!(rows[1].serving_view.more, "14 s ago");
        assert_eq!(rows[1].seat, NodeRole::Follower);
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
        assert_eq!(rows[0].seat, NodeRole::Unconfirmed);
        assert_eq!(rows[1].browser.seat, NodeRole::Leader);
    }

    #[test]
    fn two_ids_of_one_name_are_one_row() {
        let mut view = RowFixture::whole();
        let mut new = view.status.members[0].clone();
        (new.id, new.voter) = (9, false);
        view.status.members.push(new);
        let row = view.rows().remove(2);
        assert_eq!((row.name.as_str(), row.id), ("node2", 9));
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

    #[test]
    fn before_the_first_answers_every_member_has_its_row() {
        let view = RowFixture::whole();
        let rows = rows(Sources {
            status: &view.status,
            cluster: None,
            probes: &BTreeMap::new(),
            story: &ClusterHistory::default(),
            now_ms: 1_000,
        });
        assert_eq!(rows.len(), 3);
        assert_eq!(rows[1].seat, NodeRole::Unknown);
        assert_eq!(rows[1].applied, NOTHING);
    }
}
