//! The strangers: nodes that are not members, keep calling this node, and can harm its cluster.
//!
//! The list only feeds the status. No rule of membership or suspension reads it.

use std::net::IpAddr;
use std::time::{Duration, Instant};

use conclave_base::runtime::clock;
use conclave_shared::api::cluster::{Stranger, StrangerKind};

use crate::node::consensus::Facts;
use crate::node::{ForeignNode, JoinRequest, Node};
use crate::raft::NodeId;

/// Maximum callers kept. A full list takes no new caller, so that many callers cannot hide each other.
const MAX_CALLERS: usize = 16;
/// A caller is a stranger after this many calls, if they span [`MIN_CALLING_TIME`]. One mistaken
/// start ends sooner, and so does the overlap of a node and its replacement.
const MIN_CALLS: u32 = 3;
const MIN_CALLING_TIME: Duration = Duration::from_secs(5);
/// A caller is forgotten after this time without a call. It exceeds an election, and the usual pause
/// of a supervisor between two starts.
const MAX_CALLER_AGE: Duration = Duration::from_secs(12);
/// Longest address that is kept, in characters. The caller chooses its address.
const MAX_ADDRESS_CHARS: usize = 300;

/// The calls of one node.
#[derive(Debug)]
struct CallRecord {
    caller: Stranger,
    /// The member whose name the caller asks for. `None` for a node of another cluster.
    holder: Option<NodeId>,
    calls: u32,
    first_call: Instant,
    last_call: Instant,
}

impl CallRecord {
    fn is_of(&self, caller: &Stranger, holder: Option<NodeId>) -> bool {
        self.holder == holder
            && self.caller.cluster_id == caller.cluster_id
            && self.caller.node == caller.node
            && self.caller.address == caller.address
    }

    fn is_recent(&self, now: Instant) -> bool {
        now.saturating_duration_since(self.last_call) < MAX_CALLER_AGE
    }

    fn keeps_calling(&self) -> bool {
        let calling_time = self.last_call.saturating_duration_since(self.first_call);
        self.calls >= MIN_CALLS && calling_time >= MIN_CALLING_TIME
    }
}

/// The recent callers that are strangers, or will be if they keep calling.
#[derive(Debug, Default)]
pub(super) struct StrangerList(Vec<CallRecord>);

impl StrangerList {
    /// Records a call at the time `at`. Returns true if this call makes the caller a stranger.
    fn note(&mut self, caller: Stranger, holder: Option<NodeId>, at: Instant) -> bool {
        self.0.retain(|record| record.is_recent(at));
        if let Some(record) = self.0.iter_mut().find(|it| it.is_of(&caller, holder)) {
            // Each check of another cluster reports the last call again.
            if at <= record.last_call {
                return false;
            }
            let was_stranger = record.keeps_calling();
            record.calls = record.calls.saturating_add(1);
            record.last_call = at;
            // A forwarded request has no source.
            if caller.source.is_some() {
                record.caller = caller;
            }
            return !was_stranger && record.keeps_calling();
        }
        if self.0.len() < MAX_CALLERS {
            self.0.push(CallRecord {
                caller,
                holder,
                calls: 1,
                first_call: at,
                last_call: at,
            });
        }
        false
    }

    fn strangers(&self, now: Instant) -> impl Iterator<Item = &CallRecord> {
        let records = self.0.iter();
        records.filter(move |it| it.is_recent(now) && it.keeps_calling())
    }
}

impl Node {
    /// Records that `request` was refused because a running member has its name.
    pub(in crate::node) fn note_name_refusal(&self, request: &JoinRequest, source: Option<IpAddr>) {
        let Some(holder) = newest_named(&self.facts(), &request.name) else {
            return;
        };
        let caller = Stranger {
            kind: StrangerKind::NameInUse,
            node: request.name.clone(),
            address: shown_address(&request.raft),
            source: source.map(|ip| ip.to_canonical().to_string()),
            cluster_id: None,
        };
        self.note_stranger_call(&caller, Some(holder), clock::now());
    }

    /// Records a call from `foreign`, whose cluster has a member with this node's name and Raft address.
    pub fn note_claim(&self, foreign: &ForeignNode, called_at: Instant) {
        let caller = Stranger {
            kind: StrangerKind::OtherCluster,
            node: foreign.name.clone(),
            address: shown_address(foreign.raft.as_deref().unwrap_or_default()),
            source: Some(foreign.address.ip().to_canonical().to_string()),
            cluster_id: Some(foreign.cluster.to_string()),
        };
        self.note_stranger_call(&caller, None, called_at);
    }

    fn note_stranger_call(&self, caller: &Stranger, holder: Option<NodeId>, at: Instant) {
        let mut list = self.0.health.strangers.lock();
        let is_new = list.note(caller.clone(), holder, at);
        drop(list);
        if is_new {
            tracing::warn!(
                source = caller.source.as_deref(),
                "`{}` at {} is not a member, and keeps calling: see `conclave status`",
                caller.node,
                caller.address
            );
        }
    }

    /// Returns the strangers that call this node.
    pub(super) fn strangers(&self, facts: &Facts) -> Vec<Stranger> {
        // Once the member is removed or replaced, the caller may itself be the member.
        let has_same_holder = |record: &&CallRecord| {
            record.holder.is_none() || record.holder == newest_named(facts, &record.caller.node)
        };
        let list = self.0.health.strangers.lock();
        let records = list.strangers(clock::now()).filter(has_same_holder);
        records.map(|record| record.caller.clone()).collect()
    }
}

fn newest_named(facts: &Facts, name: &str) -> Option<NodeId> {
    facts.members_named(name).map(|(id, _)| id).max()
}

/// Keeps only what an address can contain, so that a caller cannot add lines or sentences.
fn shown_address(address: &str) -> String {
    let plain = address.chars().filter(char::is_ascii_graphic);
    plain.take(MAX_ADDRESS_CHARS).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn caller(port: usize) -> Stranger {
        Stranger {
            kind: StrangerKind::NameInUse,
            node: "node1".to_owned(),
            address: format!("host:{port}"),
            source: None,
            cluster_id: None,
        }
    }

    /// Returns whether a node that calls in these seconds is a stranger in the second `asked_at`.
    fn is_stranger(calls: &[u64], asked_at: u64) -> bool {
        let (mut list, start) = (StrangerList::default(), clock::now());
        for second in calls {
            list.note(caller(1), Some(2), start + Duration::from_secs(*second));
        }
        let now = start + Duration::from_secs(asked_at);
        list.strangers(now).count() == 1
    }

    #[test]
    fn a_caller_is_a_stranger_only_while_it_keeps_calling() {
        assert!(!is_stranger(&[0], 6), "one call");
        assert!(!is_stranger(&[0, 6], 6), "two calls");
        assert!(!is_stranger(&[0, 0, 6, 6], 6), "two calls, reported twice");
        assert!(!is_stranger(&[0, 1, 2, 3, 4], 10), "a short burst");
        assert!(is_stranger(&[0, 2, 5], 5));
        assert!(is_stranger(&[0, 10, 20], 31), "a slow supervisor");
        assert!(!is_stranger(&[0, 2, 5], 17), "the calls have ended");
        assert!(!is_stranger(&[0, 2, 5, 60], 60), "one later call");
    }

    #[test]
    fn many_callers_neither_grow_the_list_nor_hide_each_other() {
        let (mut list, start) = (StrangerList::default(), clock::now());
        let mut announced = 0;
        for second in 0..8 {
            for port in 0..10 * MAX_CALLERS {
                let now = start + Duration::from_secs(second);
                announced += usize::from(list.note(caller(port), Some(2), now));
            }
        }
        let listed = list.strangers(start + Duration::from_secs(8)).count();
        assert_eq!([list.0.len(), listed, announced], [MAX_CALLERS; 3]);
    }

    #[test]
    fn an_address_is_bounded_text() {
        assert_eq!(shown_address("a. \n\u{1b}\u{202e}b:1"), "a.b:1");
        assert_eq!(shown_address(&"a".repeat(9_000)).len(), MAX_ADDRESS_CHARS);
    }
}
