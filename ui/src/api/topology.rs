//! Keeps a screen's view of the members current.

use conclave_shared::Role;
use leptos::prelude::*;

use super::{Health, Live};
use crate::model::{live::trouble::is_lost, seats::NodeRole, topology::Topology};

/// Records each heartbeat, until the current owner is cleaned up.
pub(crate) fn follow_topology() -> RwSignal<Topology> {
    let (live, health) = (Live::from_context(), Health::from_context());
    let topology = RwSignal::new(Topology::default());
    // While the verdict names a leader that the serving node cannot report, the topology does too.
    let other_leader = move || {
        let leader = health
            .other_leader
            .get()
            .filter(|_| health.is_stale.get())?;
        (live.status.get()?.role != Role::Removed).then_some(leader)
    };
    Effect::new(move || {
        if let (Some(status), Some(cluster)) = (live.status.get(), live.cluster.get()) {
            let now = live.now.get_untracked();
            if untrack(other_leader).is_none() {
                topology.write().observe(&status, &cluster, now);
            }
        }
    });
    Effect::new(move || {
        if let (Some(leader), Some(status), Some(cluster)) =
            (other_leader(), live.status.get(), live.cluster.get())
        {
            let probes = health.probes.all.read();
            topology
                .write()
                .observe_probes(&status.node, &leader, (*cluster).clone(), &probes);
        } else if is_lost(live.connection.get(), live.refused.get()) {
            let is_dead = health.verdict.get().is_some_and(|it| it.kind == "lost");
            let serving = if is_dead {
                NodeRole::Unreachable
            } else {
                NodeRole::Unknown
            };
            topology
                .write()
                .observe_loss(serving, &health.probes.all.read());
        }
    });
    topology
}
