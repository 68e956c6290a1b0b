//! Counts what the runs have reached. A simulation that never gets to a situation proves nothing
//! about it.

use std::collections::BTreeMap;

use conclave_state::Op;

use crate::execution::{self, LoggedCommand};
use crate::ledger::CommitHistory;
use crate::lock_checks;
use crate::raft_checks::RaftCounts;
use crate::watchers::Delivery;
use crate::workload::Notes;

/// How often each situation occurred, in one run or in all runs.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct SimCounts(BTreeMap<&'static str, usize>);

impl SimCounts {
    pub(crate) fn of(notes: &Notes, raft: RaftCounts, history: &CommitHistory) -> Self {
        let deliveries = |counts: fn(&&Delivery) -> bool| {
            notes
                .watched
                .iter()
                .flat_map(|watched| &watched.told)
                .filter(counts)
                .count()
        };
        let leases = &notes.leases.leases;
        let streams: u64 = notes.watched.iter().map(|watched| watched.streams).sum();
        let log = execution::commands(history);
        let logged =
            |counts: fn(&LoggedCommand<'_>) -> bool| log.iter().filter(|it| counts(it)).count();
        Self(BTreeMap::from([
            ("operations", notes.events.len() + notes.singles.len()),
            ("replays", notes.replays as usize),
            ("settled requests", notes.settled as usize),
            ("lock grants", notes.locks.grants.len()),
            ("guarded writes", notes.locks.guarded.len()),
            ("shared tenures", lock_checks::shared_tenures(&notes.locks)),
            ("increments", notes.tenants.numbers.len()),
            (
                "repeated increments",
                logged(|it| !it.is_executed && matches!(it.command.op, Op::Increment { .. })),
            ),
            (
                "named request ids",
                logged(|it| it.command.request_id.caller().is_some()),
            ),
            ("quota refusals", notes.tenants.quota_refusals),
            ("erasures", notes.tenants.erasures),
            ("leases", leases.len()),
            ("renewals", notes.leases.renewals as usize),
            (
                "expiries",
                leases.iter().filter(|it| it.seen_gone.is_some()).count(),
            ),
            ("transactions", notes.transactions.transactions),
            ("batches", notes.transactions.batches),
            (
                "reads of earlier revisions",
                notes.transactions.earlier_reads,
            ),
            ("streams", streams as usize),
            (
                "events",
                deliveries(|it| matches!(it, Delivery::Changes(_))),
            ),
            (
                "etcd events",
                deliveries(|it| matches!(it, Delivery::Selected(..))),
            ),
            (
                "gaps",
                deliveries(|it| matches!(it, Delivery::Gone(_) | Delivery::Reset)),
            ),
            ("elections", raft.won),
            ("late grants", raft.late_grants),
            ("late refusals", raft.late_refusals),
            ("elections in a joint configuration", raft.joint),
            ("memberships with a read replica", raft.with_replicas),
            ("append dials", raft.append_dials),
            ("pipelined appends", raft.pipelined_appends),
        ]))
    }

    pub(crate) fn add(&mut self, other: &Self) {
        for (name, count) in &other.0 {
            *self.0.entry(name).or_default() += count;
        }
    }

    /// Returns the situations that never occurred.
    pub(crate) fn missing(&self) -> Vec<&'static str> {
        self.0
            .iter()
            .filter(|(_, count)| **count == 0)
            .map(|(name, _)| *name)
            .collect()
    }
}
