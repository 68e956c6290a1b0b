//! Invariants that every run must satisfy, whatever faults were injected.

use std::collections::BTreeMap;
use std::time::Instant;

use conclave_core::raft::{NodeId, Payload};
use conclave_shared::ReadLevel;
use conclave_state::{CLUSTER_FORMAT, Op, StateView};

use crate::ledger::CommitHistory;
use crate::workload::{COUNTERS, Notes, Observation, PutOutcome, REGISTERS, RegisterOp};
use crate::{execution, lease_checks, lock_checks, tenant_checks, watch_checks};

/// The violation of a read whose value is older than a value that was seen before.
const OLD_REGISTER: &str = "a register went back";

/// Checks the clients' records against the final states and the committed log. Returns the
/// violations.
pub(crate) fn check(
    notes: &Notes,
    views: &BTreeMap<NodeId, StateView>,
    history: &CommitHistory,
) -> Vec<String> {
    let mut wrong = equal_states(views);
    let Some(view) = views.values().next() else {
        return vec!["no node runs in the end".to_owned()];
    };
    wrong.extend_from_slice(&notes.visibility.wrong);
    wrong.extend_from_slice(&notes.transactions.wrong);
    wrong.extend(nothing_lost(notes, view));
    wrong.extend(counted_once(notes, view));
    for key in REGISTERS {
        let events: Vec<_> = notes
            .events
            .iter()
            .filter(|event| event.key == key)
            .collect();
        wrong.extend(fresh_reads(&events));
        wrong.extend(newest_kept(&events, key, view));
    }
    wrong.extend(as_the_log_says(view, history));
    wrong.extend(switch_comes_first(history));
    let log = execution::commands(history);
    wrong.extend(execution::check(&log));
    wrong.extend(tenant_checks::check(&notes.tenants, view, &log));
    wrong.extend(lock_checks::check(&notes.locks, history));
    wrong.extend(lease_checks::check(&notes.leases, view, history));
    let watched = notes.watched.iter().enumerate();
    // Check the watchers only up to this index: a lock claim may still expire after it.
    let last = view.applied_index;
    wrong.extend(
        watched.filter_map(|(number, watched)| watch_checks::check(number, watched, history, last)),
    );
    wrong
}

/// The state must equal a replay of the committed log from its first entry.
fn as_the_log_says(view: &StateView, history: &CommitHistory) -> Vec<String> {
    let mut wrong = history.wrong.clone();
    let index = view.applied_index;
    if history.hash_at(index) != Some(view.hash()) {
        wrong.push(format!("the state at {index} differs from a log replay"));
    }
    wrong
}

/// A simulated cluster begins in the first data format, in which no other command may be applied.
pub(crate) fn switch_comes_first(history: &CommitHistory) -> Option<String> {
    let mut entries = history.entries.values();
    let first = entries.find_map(|entry| match &entry.payload {
        Payload::Normal(command) => Some(&command.op),
        _ => None,
    })?;
    let is_switch = matches!(first, Op::RaiseFormat { format } if *format == CLUSTER_FORMAT);
    (!is_switch).then(|| format!("a command precedes the switch of the format: {first:?}"))
}

fn equal_states(views: &BTreeMap<NodeId, StateView>) -> Vec<String> {
    let mut states: Vec<_> = views
        .values()
        .map(|view| (view.applied_index, view.state.revision(), view.hash()))
        .collect();
    states.dedup();
    match states.len() {
        1 => Vec::new(),
        _ => vec![format!("states differ in the end: {states:?}")],
    }
}

fn nothing_lost(notes: &Notes, view: &StateView) -> Vec<String> {
    let judge = |(key, fate): (&String, &PutOutcome)| {
        let found = view.state.get(key).map(|record| record.mod_revision);
        let right = match fate {
            PutOutcome::Applied { revision } => found == Some(*revision),
            PutOutcome::Not => found.is_none(),
            PutOutcome::Open => true,
        };
        (!right).then(|| format!("`{key}` was {fate:?} and is at {found:?} in the end"))
    };
    notes.singles.iter().filter_map(judge).collect()
}

fn counted_once(notes: &Notes, view: &StateView) -> Vec<String> {
    let judge = |counter: &&'static str| {
        let record = view.state.get(counter);
        let value = record.map_or(0, |record| {
            let text = String::from_utf8_lossy(&record.value);
            text.parse::<u64>().unwrap_or(u64::MAX)
        });
        let counted = notes.counted.get(counter).copied().unwrap_or(0);
        let open = notes.open_counts.get(counter).copied().unwrap_or(0);
        let right = (counted..=counted + open).contains(&value);
        (!right).then(|| format!("{counter} is {value}: {counted} applied, {open} unknown"))
    };
    COUNTERS.iter().filter_map(judge).collect()
}

/// Returns the revision that a completed operation proves to exist.
const fn proves(saw: Observation) -> u64 {
    match saw {
        Observation::Wrote { revision } | Observation::Read { revision, .. } => revision,
    }
}

/// Returns the newest revision that any client had observed at a given time.
fn known_at(events: &[&RegisterOp], moment: Instant) -> u64 {
    let known = events.iter().filter(|event| event.ended < moment);
    known.map(|event| proves(event.saw)).max().unwrap_or(0)
}

/// Revisions order all writes. So a register is linearizable if no linearizable read returns a
/// revision older than one observed before the read began.
fn fresh_reads(events: &[&RegisterOp]) -> Vec<String> {
    let judge = |event: &&&RegisterOp| {
        let Observation::Read { level, revision } = event.saw else {
            return None;
        };
        let known = known_at(events, event.began);
        let stale = level != ReadLevel::Stale && revision < known;
        stale.then(|| {
            format!(
                "{OLD_REGISTER}: {level} read of `{}` on node {}: revision {revision} after {known} was seen",
                event.key, event.node
            )
        })
    };
    events.iter().filter_map(|event| judge(&event)).collect()
}

fn newest_kept(events: &[&RegisterOp], key: &str, view: &StateView) -> Vec<String> {
    let newest = events.iter().map(|event| proves(event.saw)).max();
    let kept = view.state.get(key).map_or(0, |record| record.mod_revision);
    match newest {
        Some(newest) if newest > kept => {
            vec![format!(
                "`{key}` is at {kept} in the end, and was at {newest}"
            )]
        }
        _ => Vec::new(),
    }
}
