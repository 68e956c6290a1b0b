//! The replicated state machine: keys, leases, locks, quotas and transactions. Its commands are the log format.
//!
//! It must not depend on openraft or `conclave_base`. It is synchronous, and has no IO, clock, randomness or logging.
//!
//! Read [`apply`] first, and then `command.rs` and `machine/mod.rs`. `quota_plan` is no part of `apply`:
//! it lets the API and the commands judge several transactions in advance.
//!
//! The maps of a [`State`] are copy-on-write, so a clone takes constant time. Listings and snapshots
//! use a clone to read one revision while later commands are applied. [`Requests`] is an ordinary
//! table, because its only other readers are outcome lookups and snapshots.
//!
//! # Invariants
//!
//! Comments cite these by number. The missing numbers are in the other crates.
//!
//! - **1.** [`apply`] is a pure function of (state, requests, index, command). Time enters only as the
//!   command's `log_time_ms`, and never decreases. `wall_time_ms` is for display, and for the cluster's
//!   first session or token.
//! - **2.** A refusal, such as a failed condition or an absent key, is an outcome: it is replicated, and
//!   changes no key or lock. An IO error is no outcome, and is fatal for the node.
//! - **7.** A revision is the log index of the entry that made the change. It rises on every node alike,
//!   across restarts and leaders.
//! - **13.** A request id is applied at most once. It belongs to a token's name; an id without a name
//!   matches every name. A command received before the newest evicted outcome is refused, because its id
//!   may already have been settled. The node dates the receipt by the leader's commit index, so lag causes
//!   no refusal. A request that it reads within 3 s after a pause of its process is dated before that pause.
//! - **16.** A key, lease or claim expires only by a committed tick, by log time, and not before its TTL.
//!   A leader ticks at least every second while there is any deadline.
//! - **18.** Each new session and fencing token is above all earlier ones, and is no revision. In a stored
//!   log from before format 6, it is the index of its entry. A guarded command is applied only if its
//!   token's holder holds the lock at that moment of the log.
//!
//! After each command, debug builds assert that holders are within their limits, that a quota's use is the
//! sum of its keys, and that leases and keys name each other (`machine/assertions.rs`).

mod batch;
mod change;
mod command;
mod effects;
mod format;
mod interner;
mod key;
mod keyspace;
mod leases;
pub mod listing;
mod locks;
mod machine;
mod numbers;
mod outcome;
pub mod quota_plan;
mod quotas;
mod range;
mod record;
mod request_id;
mod requests;
mod shared_queue;
mod source;
mod span;
mod stored_outcome;
mod texts;
mod token_keys;
mod transaction;
mod view;

pub use batch::{
    Batch, BatchLimit, BatchOutcome, Comparison, InvalidBatch, Operand, PutStep, Relation, Step,
    StepResult, changed_twice,
};
pub use change::{Change, ChangeSet, ClaimChange, KeyChange, LockChangeKind};
pub use command::{
    Command, ContentType, Guard, KeyCondition, Lifetime, LockName, Op, Put, Release, SessionId,
};
pub use effects::{Addition, Deletion, Effect};
pub use format::{BINARY_FORMAT, CLUSTER_FORMAT, FIRST_FORMAT, LEASE_FORMAT, SHARING_FORMAT};
pub use key::{InvalidKey, Key, TextKey, leading_text};
pub use keyspace::{footprint, record_footprint};
pub use leases::{Lease, LeaseAccess, LeaseId, LeaseKind, LeaseRefusal, Leases};
pub use locks::{Claim, Holder, HolderInfo, Lock, LockLimit, Locks, OwnerAction, OwnerRequest};
pub use machine::{CLAIM_BYTES, LEASE_BYTES, State};
pub use numbers::{NUMBER_EPOCH_MS, number_at};
pub use outcome::{Outcome, Rejection};
pub use quotas::{QUOTA_KEY_BYTES, Quota, Quotas, quota_bytes};
pub use range::{Allowance, RangeDetail, RangeQuery, RangeResult, SortField};
pub use record::{Expiry, Labels, Record, Stamps};
pub use request_id::RequestId;
pub use requests::{Requests, SettledRequest};
pub use source::KeySource;
pub use span::Span;
pub use stored_outcome::StoredOutcome;
pub use texts::{decode as decode_shared, shared};
pub use token_keys::TokenKeys;
pub use transaction::{TxnCommand, TxnCondition, TxnOp, TxnResult};
pub use view::{Position, StateView};

/// The result of applying a command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ApplyResult {
    pub outcome: Outcome,
    /// What the command changed, in the order of its operations; each key at most once.
    pub changes: Vec<Change>,
}

/// Applies one command at a log index, at most once per request id, and returns what it did.
///
/// Deterministic. Each index is applied to a given state exactly once. After a crash, the state is
/// restored from a snapshot and only later entries are applied again.
pub fn apply(
    state: &mut State,
    requests: &mut Requests,
    index: u64,
    command: &Command,
) -> ApplyResult {
    apply_once(state, requests, (index, command), |state| {
        execute(state, index, command)
    })
}

/// A command that was executed on a copy of the state, while readers used the original.
#[derive(Debug)]
pub struct PreparedCommand {
    state: State,
    result: ApplyResult,
}

impl PreparedCommand {
    /// `state` must be the one directly before `index`.
    #[must_use]
    pub fn new(mut state: State, index: u64, command: &Command) -> Self {
        state.advance(command);
        let result = execute(&mut state, index, command);
        Self { state, result }
    }

    /// Has the effect of [`apply`] with the same index and command.
    pub fn apply(
        self,
        state: &mut State,
        requests: &mut Requests,
        index: u64,
        command: &Command,
    ) -> ApplyResult {
        apply_once(state, requests, (index, command), |state| {
            *state = self.state;
            self.result
        })
    }
}

fn apply_once(
    state: &mut State,
    requests: &mut Requests,
    (index, command): (u64, &Command),
    execute: impl FnOnce(&mut State) -> ApplyResult,
) -> ApplyResult {
    state.advance(command);
    let unchanged = |outcome| ApplyResult {
        outcome,
        changes: Vec::new(),
    };
    if let Op::SettleRequest { id } = &command.op {
        return unchanged(requests.settle(index, state.log_time_ms(), id));
    }
    if let Some(outcome) = requests.refuse(command) {
        return unchanged(outcome);
    }
    let result = execute(state);
    requests.keep(index, state.log_time_ms(), command, &result.outcome);
    result
}

fn execute(state: &mut State, index: u64, command: &Command) -> ApplyResult {
    // Avoid spare capacity: most commands make one change, and this vector stays in memory for
    // watchers.
    let mut changes = Vec::with_capacity(1);
    let quotas_before = cfg!(debug_assertions).then(|| state.quotas().clone());
    let outcome = state.execute(index, command, &mut changes);
    if let Some(quotas_before) = quotas_before {
        state.assert_consistent(&command.op, &changes, quotas_before);
    }
    ApplyResult { outcome, changes }
}

#[cfg(test)]
mod tests;
