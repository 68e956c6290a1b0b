//! Member history since the page was opened: latest status, role changes, and rejoins under a new
//! id.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use conclave_shared::{ClusterStatus, NodeStatus, api::cluster::Role, api::events::MemberChange};

/// Maximum history entries per member.
pub const CHANGES: usize = 20;
/// Longest time by which a status may arrive out of order, milliseconds.
const LATE_MS: u64 = 5_000;

/// One entry in a member's history.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RoleChange {
    /// The serving node's wall clock, milliseconds since 1970.
    pub at_ms: u64,
    pub text: String,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct MemberHistory {
    id: u64,
    replaced: Option<u64>,
    part: Option<(Role, u64)>,
    reachable: Option<bool>,
    last: Option<(Arc<NodeStatus>, u64)>,
    changes: VecDeque<RoleChange>,
}

/// The history of all members.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClusterHistory {
    members: BTreeMap<String, MemberHistory>,
    /// HTTP addresses of the membership at page load: those that the content security policy
    /// allows.
    first: Option<Vec<String>>,
    newest: u64,
}

impl ClusterHistory {
    /// Records the serving node's status and its view of the other members.
    pub fn see(&mut self, status: &NodeStatus, cluster: Option<&ClusterStatus>) {
        let now_ms = status.now_ms;
        if self.first.is_none() {
            let addresses = status.members.iter().map(|member| member.http.clone());
            self.first = Some(addresses.collect());
        }
        for member in &status.members {
            self.see_id(&member.node, member.id, now_ms);
        }
        for member in cluster.iter().flat_map(|cluster| &cluster.members) {
            let name = &member.address.node;
            if let Some(own) = &member.status {
                self.see_own(&Arc::new(own.clone()), now_ms);
            }
            if *name != status.node {
                self.record_reachability(&status.node, name, member.reachable, now_ms);
            }
        }
    }

    /// Records a member's own status, whether probed or relayed.
    pub fn see_own(&mut self, own: &Arc<NodeStatus>, now_ms: u64) {
        self.newest = self.newest.max(own.commit_index);
        let member = self.member(&own.node);
        let part = (own.role, own.term);
        if member
            .last
            .as_ref()
            .is_some_and(|(last, _)| is_older(own, last))
        {
            return;
        }
        let known = member.part.replace(part);
        member.last = Some((Arc::clone(own), now_ms));
        if known.is_some_and(|(role, _)| role != own.role) {
            let text = format!("Became {} in term {}.", own.role.as_str(), own.term);
            push(member, now_ms, text);
        } else if own.role == Role::Leader && known.is_some_and(|(_, term)| term != own.term) {
            push(member, now_ms, format!("Re-elected in term {}.", own.term));
        }
    }

    /// Records a membership change.
    pub fn observe(&mut self, change: &MemberChange) {
        for one in &change.changes {
            let text = match one.change.as_str() {
                "added" => {
                    self.see_id(&one.node, one.id, change.wall_time_ms);
                    format!("Added as id {}.", one.id)
                }
                "promoted" => "Became a voter.".to_owned(),
                "demoted" => "Became a learner.".to_owned(),
                "removed" => format!("Id {} was removed.", one.id),
                "updated" => "Addresses changed.".to_owned(),
                other => format!("Was {other}."),
            };
            push(self.member(&one.node), change.wall_time_ms, text);
        }
    }

    fn see_id(&mut self, node: &str, id: u64, now_ms: u64) {
        let member = self.member(node);
        if member.id != 0 && id > member.id {
            let old = member.id;
            member.replaced = Some(old);
            push(
                member,
                now_ms,
                format!("Rejoined as id {id}, replacing id {old}."),
            );
        }
        member.id = member.id.max(id);
    }

    fn record_reachability(&mut self, serving: &str, node: &str, is_reachable: bool, now_ms: u64) {
        let member = self.member(node);
        let known = member.reachable.replace(is_reachable);
        if known.is_some_and(|known| known != is_reachable) {
            let text = match is_reachable {
                true => format!("Reachable from {serving} again."),
                false => format!("Unreachable from {serving}."),
            };
            push(member, now_ms, text);
        }
    }

    fn member(&mut self, node: &str) -> &mut MemberHistory {
        self.members.entry(node.to_owned()).or_default()
    }

    /// Returns whether the content security policy allows requests to this address.
    #[must_use]
    pub fn may_ask(&self, http: &str) -> bool {
        let first = self.first.as_ref();
        first.is_some_and(|first| first.iter().any(|address| address == http))
    }

    /// Returns a member's previous id, if it rejoined with a new data directory.
    #[must_use]
    pub fn replaced(&self, node: &str) -> Option<u64> {
        self.members.get(node)?.replaced
    }

    /// Returns a member's latest status and when it was received.
    #[must_use]
    pub fn last(&self, node: &str) -> Option<&(Arc<NodeStatus>, u64)> {
        self.members.get(node)?.last.as_ref()
    }

    /// Returns a member's changes, newest first.
    #[must_use]
    pub fn changes(&self, node: &str) -> Vec<RoleChange> {
        let member = self.members.get(node);
        let changes = member.map(|member| member.changes.iter().rev().cloned().collect());
        changes.unwrap_or_default()
    }

    /// Returns the highest commit index that any member reported.
    #[must_use]
    pub const fn newest(&self) -> u64 {
        self.newest
    }
}

/// Returns whether a member's status arrived out of order.
fn is_older(own: &NodeStatus, last: &NodeStatus) -> bool {
    // A jump back by `LATE_MS` or more is treated as a clock adjustment.
    let is_late = last.now_ms > own.now_ms && last.now_ms - own.now_ms < LATE_MS;
    own.id == last.id && (own.term < last.term || (own.term == last.term && is_late))
}

fn push(member: &mut MemberHistory, at_ms: u64, text: String) {
    member.changes.push_back(RoleChange { at_ms, text });
    if member.changes.len() > CHANGES {
        member.changes.pop_front();
    }
}

#[cfg(test)]
mod tests {
    use conclave_shared::api::events::MemberUpdate;

    use super::*;
    use crate::model::seats::tests::status;

    fn own(role: Role, term: u64, commit: u64) -> Arc<NodeStatus> {
        let mut own = status(role, 3);
        (own.term, own.commit_index) = (term, commit);
        Arc::new(own)
    }

    fn texts(story: &ClusterHistory, node: &str) -> Vec<String> {
        let changes = story.changes(node).into_iter();
        changes.map(|change| change.text).collect()
    }

    #[test]
    fn the_first_word_is_no_change_and_the_next_ones_are() {
        let mut story = ClusterHistory::default();
        story.see_own(&own(Role::Follower, 7, 1), 10);
        assert!(story.changes("node0").is_empty());
        story.see_own(&own(Role::Leader, 8, 1), 20);
        story.see_own(&own(Role::Leader, 8, 1), 30);
        story.see_own(&own(Role::Follower, 9, 1), 40);
        assert_eq!(
            texts(&story, "node0"),
            ["Became follower in term 9.", "Became leader in term 8."]
        );
    }

    #[test]
    fn an_older_word_that_comes_late_changes_nothing() {
        let mut story = ClusterHistory::default();
        story.see_own(&own(Role::Follower, 9, 5), 20);
        story.see_own(&own(Role::Leader, 8, 4), 30);
        assert!(story.changes("node0").is_empty());
        assert_eq!(story.last("node0").unwrap().0.term, 9);
    }

    #[test]
    fn a_new_id_under_a_known_name_replaces_the_old_one() {
        let mut story = ClusterHistory::default();
        let mut reported = status(Role::Leader, 3);
        story.see(&reported, None);
        assert_eq!(story.replaced("node2"), None);
        reported.members[0].id = 9;
        story.see(&reported, None);
        assert_eq!(story.replaced("node2"), Some(3));
        assert_eq!(
            texts(&story, "node2"),
            ["Rejoined as id 9, replacing id 3."]
        );
    }

    #[test]
    fn the_news_and_the_membership_tell_a_replacement_once() {
        let mut story = ClusterHistory::default();
        let mut reported = status(Role::Leader, 3);
        story.see(&reported, None);
        let one = |id, change: &str| MemberUpdate {
            node: "node2".to_owned(),
            id,
            change: change.to_owned(),
        };
        story.observe(&MemberChange {
            revision: 50,
            wall_time_ms: 5,
            members: Vec::new(),
            changes: vec![one(9, "added"), one(3, "removed")],
        });
        reported.members[0].id = 9;
        story.see(&reported, None);
        assert_eq!(
            texts(&story, "node2"),
            [
                "Id 3 was removed.",
                "Added as id 9.",
                "Rejoined as id 9, replacing id 3."
            ]
        );
    }

    #[test]
    fn changes_are_bounded() {
        let mut story = ClusterHistory::default();
        for term in 0..100_u64 {
            let role = [Role::Leader, Role::Follower][usize::from(term % 2 == 0)];
            story.see_own(&own(role, term, 1), term * 10_000);
        }
        assert_eq!(story.changes("node0").len(), CHANGES);
    }

    #[test]
    fn only_the_members_of_the_beginning_may_be_asked() {
        let mut story = ClusterHistory::default();
        let mut reported = status(Role::Leader, 3);
        story.see(&reported, None);
        reported.members[0].http = "localhost:1".to_owned();
        story.see(&reported, None);
        assert!(story.may_ask("localhost:11001"));
        assert!(!story.may_ask("localhost:1"));
    }
}
