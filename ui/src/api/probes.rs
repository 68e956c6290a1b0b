//! Direct status requests from this browser to the members, while a component wants them.

use std::collections::BTreeMap;

use conclave_shared::{MemberAddress, NodeStatus, Role, verdict::is_cut_off};
use leptos::prelude::*;

use super::{Live, members};
use crate::{
    browser::{is_hidden, monotonic_ms, pause, spawn},
    model::nodes::Probe,
};

/// How often the loop looks for members whose probe is due, milliseconds.
const CHECK_INTERVAL_MS: u32 = 250;

/// The latest probe of each member.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Probes {
    pub(crate) all: RwSignal<BTreeMap<String, Probe>>,
    /// The members' addresses when the page was loaded. Its content security policy allows no others.
    allowed: StoredValue<Vec<String>>,
    /// The page's own address has led to another member than the serving node.
    is_balanced: StoredValue<bool>,
    live: Live,
}

impl Probes {
    pub(super) fn new(live: Live) -> Self {
        let allowed = StoredValue::new(Vec::new());
        Effect::new(move || {
            if allowed.read_value().is_empty()
                && let Some(status) = live.status.get()
            {
                allowed.set_value(status.members.iter().map(|it| it.http.clone()).collect());
            }
        });
        Self {
            all: RwSignal::default(),
            allowed,
            is_balanced: StoredValue::new(false),
            live,
        }
    }

    /// Returns whether the page may send requests to this address.
    pub(crate) fn may_ask(self, http: &str) -> bool {
        self.allowed.read_value().iter().any(|it| it == http)
    }

    /// Returns whether a link to a member's own address would work in this browser.
    pub(crate) fn can_link(self, node: &str) -> bool {
        let all = self.all.read();
        let probe = all.get(node);
        // The members do not answer the page of a removed node, so their addresses cannot be tried.
        let is_removed = self
            .live
            .status
            .get()
            .is_some_and(|it| it.role == Role::Removed);
        // The policy forbids a request to a later member, but not a link.
        let is_untried = is_removed || probe.is_some_and(|it| it.is_blocked);
        probe.is_some_and(|it| it.was_reached && it.status().is_some())
            || (is_untried && !self.is_balanced.get_value())
    }

    /// Probes each member every `every_ms` while the tab is visible, until the current owner is
    /// cleaned up. A member that does not respond delays no other.
    pub(super) fn follow(self, every_ms: u64, is_stale: Memo<bool>) {
        // When each member's probe is due; never while one is in flight.
        let due = StoredValue::new(BTreeMap::<String, f64>::new());
        spawn(async move {
            loop {
                let status = self.live.status.get_untracked().filter(|_| !is_hidden());
                for member in status.iter().flat_map(|status| &status.members) {
                    let (member, begun) = (member.clone(), monotonic_ms());
                    if due
                        .read_value()
                        .get(&member.node)
                        .is_none_or(|due| *due <= begun)
                    {
                        due.write_value().insert(member.node.clone(), f64::INFINITY);
                        spawn(async move {
                            if self.ask(&member).await && is_stale.get_untracked() {
                                // The load balancer may give the new stream to a working node.
                                self.live.retry();
                            }
                            due.write_value()
                                .insert(member.node, begun + every_ms as f64);
                        });
                    }
                }
                pause(CHECK_INTERVAL_MS).await;
            }
        });
    }

    /// Returns true if the page's own address also leads to a node that works, unlike the serving node.
    async fn ask(self, member: &MemberAddress) -> bool {
        let Some(serving) = self.live.status.get_untracked() else {
            return false;
        };
        let record = move |mut probe: Probe, serving: &NodeStatus| {
            probe
                .status
                .take_if(|it| it.cluster_id != serving.cluster_id);
            probe.at_ms = self.live.now.get_untracked();
            let name = probe.status().map_or(&member.node, |it| &it.node).clone();
            let is_other = name != member.node;
            if is_other {
                let miss = Probe {
                    at_ms: probe.at_ms,
                    ..Probe::default()
                };
                self.all
                    .write()
                    .entry(member.node.clone())
                    .or_default()
                    .update(miss);
            }
            probe.was_reached &= !is_other;
            self.all.write().entry(name).or_default().update(probe);
            is_other
        };
        if member.node != serving.node {
            let probe = if self.may_ask(&member.http) {
                members::probe(Some(&member.http)).await
            } else {
                Probe {
                    is_blocked: true,
                    ..Probe::default()
                }
            };
            record(probe, &serving);
            return false;
        }
        let works = |status: &NodeStatus| !is_cut_off(status) && status.role != Role::Removed;
        let mut has_better = false;
        // A load balancer passes each request to any member, so several are needed to hear from all.
        for _ in 0..2 * serving.members.len() {
            let probe = Probe {
                // The page's address need not be the member's own.
                was_reached: false,
                ..members::probe(None).await
            };
            let is_working = probe.status().is_some_and(|it| works(it));
            let is_other = record(probe, &serving);
            has_better |= is_other && is_working;
            *self.is_balanced.write_value() |= is_other;
            if !self.is_balanced.get_value() {
                break;
            }
        }
        has_better && !works(&serving)
    }
}
