//! Direct status requests from this browser to the members, while a component wants them.

use std::collections::{BTreeMap, BTreeSet};

use conclave_shared::{MemberAddress, NodeStatus};
use leptos::prelude::*;

use super::{HistorySignal, Live, members};
use crate::{
    browser::{is_hidden, monotonic_ms, pause, spawn},
    model::nodes::{Probe, ProbeResult},
};

/// How often the loop looks for members whose probe is due, milliseconds.
const LOOK_MS: u32 = 250;

/// The latest probe of each member.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Probes {
    pub(crate) all: RwSignal<BTreeMap<String, Probe>>,
    /// The members that have ever responded to this browser.
    reached: StoredValue<BTreeSet<String>>,
    live: Live,
    observed: HistorySignal,
}

impl Probes {
    pub(super) fn new(live: Live) -> Self {
        Self {
            all: RwSignal::default(),
            reached: StoredValue::default(),
            live,
            observed: HistorySignal::from_context(),
        }
    }

    /// Probes each member every `every_ms` while the tab is visible, until the current owner is
    /// cleaned up. A member that does not respond delays no other.
    pub(crate) fn follow(self, every_ms: u64) {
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
                            self.ask(&member).await;
                            due.write_value()
                                .insert(member.node, begun + every_ms as f64);
                        });
                    }
                }
                pause(LOOK_MS).await;
            }
        });
    }

    async fn ask(self, member: &MemberAddress) {
        let Some(serving) = self.live.status.get_untracked() else {
            return;
        };
        let page_ms = move || self.live.now.get_untracked();
        let address = Some(&*member.http).filter(|_| member.node != serving.node);
        let mut probe = match address.is_none_or(|address| self.observed.may_ask(address)) {
            true => members::probe(address, page_ms).await,
            false => Probe::not_allowed(page_ms()),
        };
        let is_member = |status: &NodeStatus| status.cluster_id == serving.cluster_id;
        let name = match probe.status() {
            // A load balancer passes the request to any member.
            Some(status) if is_member(status) => status.node.clone(),
            Some(status) => {
                probe.word = ProbeResult::Silent(format!("Address used by {}", status.node));
                probe.misses = 1;
                member.node.clone()
            }
            None => member.node.clone(),
        };
        // An error response shows too that the browser can reach the address.
        if probe.status().is_some() || probe.was_reached {
            self.reached.write_value().insert(name.clone());
        }
        probe.was_reached = address.is_none() || self.reached.read_value().contains(&name);
        self.observed.take(&probe, self.live);
        self.all.update(|all| {
            let probe = probe.after(all.get(&name));
            all.insert(name, probe);
        });
    }
}
