//! Prints the course of a single run, which `CONCLAVE_TEST_SEED` selects. Printing draws no random
//! number and starts no task, so the run stays the same.

use std::fmt::Debug;
use std::sync::{LazyLock, OnceLock};
use std::time::Instant;

use conclave_base::runtime::clock;

use crate::cluster::SimCluster;

static IS_ON: LazyLock<bool> = LazyLock::new(|| crate::single_seed().is_some());
static START: OnceLock<Instant> = OnceLock::new();

/// Prints an event, and each running node's role, term, and last, committed and applied index.
pub(crate) fn trace(cluster: &SimCluster, event: impl Debug) {
    if !*IS_ON {
        return;
    }
    print!(
        "{:.2?} {event:?}",
        clock::since(*START.get_or_init(clock::now))
    );
    for id in cluster.ids() {
        if let Some(process) = cluster.network.process(id) {
            let (facts, log) = (process.consensus.facts(), process.consensus.progress());
            let applied = process.consensus.published().position().applied_index;
            print!(
                " | {id} {:?} t{} {}/{}/{applied}",
                facts.role, facts.term, log.last_log, log.committed
            );
        }
    }
    println!();
}
