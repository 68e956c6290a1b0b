//! Invariants of counters and quotas. Models that are independent of the state machine replay the
//! committed log, and decide what each command must have changed.

use std::collections::{BTreeMap, BTreeSet};

use conclave_state::{Change, Key, Op, Put, StateView, TxnOp};

use crate::execution::LoggedCommand;
use crate::tenants::{QUOTA_FOLDERS, TenantNotes};

const WRONG_COUNT: &str = "an increment did not count once";
const REPEATED_NUMBER: &str = "two increments got one number";
const EXCEEDED: &str = "a quota was exceeded";
const NEEDLESS_REFUSAL: &str = "a write within its quotas was refused";

/// What a key counts beside its name and its value. It is part of the data format.
const KEY_OVERHEAD_BYTES: u64 = 320;

/// Returns the first violation of each kind.
pub(crate) fn check(
    notes: &TenantNotes,
    last: &StateView,
    log: &[LoggedCommand<'_>],
) -> Vec<String> {
    let applied = &log[..log.partition_point(|it| it.index <= last.applied_index)];
    let quotas = QuotaModel::replay(applied).and_then(|model| model.compare(last));
    let all = [check_counter(notes, log).err(), quotas.err()];
    all.into_iter().flatten().collect()
}

fn check_counter(notes: &TenantNotes, log: &[LoggedCommand<'_>]) -> Result<(), String> {
    let (mut count, mut counts) = (0, BTreeSet::new());
    for logged in log.iter().filter(|it| it.is_executed) {
        let Op::Increment { by, .. } = &logged.command.op else {
            continue;
        };
        count += by;
        counts.insert((count, logged.index));
        let text = count.to_string();
        if !matches!(logged.changes, [Change::Put { record, .. }] if *record.value == *text.as_bytes())
        {
            return Err(format!("{WRONG_COUNT}: expected {count} from {logged:?}"));
        }
    }

    // Each number is handed out once, whoever else has used the request's id.
    match notes.numbers.iter().find(|it| !counts.remove(it)) {
        Some((number, at)) => Err(format!(
            "{REPEATED_NUMBER}, or a wrong one: {number} at {at}"
        )),
        None => Ok(()),
    }
}

#[derive(Debug, Default)]
struct QuotaModel<'a> {
    limits: BTreeMap<&'a str, u64>,
    /// The bytes of each key in the folders with quotas.
    sizes: BTreeMap<&'a Key, u64>,
}

fn used_bytes(sizes: &BTreeMap<&Key, u64>, prefix: &str) -> u64 {
    let below = sizes.iter().filter(|(key, _)| key.starts_with(prefix));
    below.map(|(_, bytes)| bytes).sum()
}

/// Returns the keys that an operation writes, with their new sizes. A delete has none.
fn writes_of(op: &Op) -> Vec<(&Key, Option<u64>)> {
    fn sized(put: &Put) -> (&Key, Option<u64>) {
        let bytes = (put.key.len() + put.value.len()) as u64;
        (&put.key, Some(bytes + KEY_OVERHEAD_BYTES))
    }
    let mut writes = match op {
        Op::Put { put, .. } => vec![sized(put)],
        Op::Delete { key, .. } => vec![(key, None)],
        Op::Transaction(transaction) => {
            Vec::from_iter(transaction.then.iter().filter_map(|op| match op {
                TxnOp::Put { put, .. } => Some(sized(put)),
                TxnOp::Delete { key, .. } => Some((key, None)),
                TxnOp::Get { .. } | TxnOp::DeletePrefix { .. } => None,
            }))
        }
        _ => Vec::new(),
    };
    writes.retain(|(key, _)| key.starts_with(QUOTA_FOLDERS[0]));
    writes
}

impl<'a> QuotaModel<'a> {
    fn replay(log: &[LoggedCommand<'a>]) -> Result<Self, String> {
        let mut model = Self::default();
        for logged in log.iter().filter(|it| it.is_executed) {
            match &logged.command.op {
                Op::SetQuota {
                    prefix,
                    limit_bytes,
                } => drop(match limit_bytes {
                    Some(bytes) => model.limits.insert(prefix, *bytes),
                    None => model.limits.remove(prefix.as_str()),
                }),
                _ => model.write(logged)?,
            }
        }
        Ok(model)
    }

    /// A write is refused if and only if it makes a folder grow beyond its quota.
    fn write(&mut self, logged: &LoggedCommand<'a>) -> Result<(), String> {
        let writes = writes_of(&logged.command.op);
        let has_put = writes.iter().any(|(_, size)| size.is_some());
        let mut after = self.sizes.clone();
        for (key, size) in writes {
            match size {
                Some(bytes) => after.insert(key, bytes),
                None => after.remove(key),
            };
        }
        let exceeds = self.limits.iter().any(|(prefix, limit)| {
            used_bytes(&after, prefix) > used_bytes(&self.sizes, prefix).max(*limit)
        });
        if exceeds && !logged.changes.is_empty() {
            return Err(format!("{EXCEEDED}: {logged:?} in {self:?}"));
        }
        if !exceeds && has_put && logged.changes.is_empty() {
            return Err(format!("{NEEDLESS_REFUSAL}: {logged:?} in {self:?}"));
        }
        if !exceeds {
            self.sizes = after;
        }
        Ok(())
    }

    fn compare(&self, view: &StateView) -> Result<(), String> {
        let quotas = view.state.quotas().iter();
        let found = quotas.map(|it| (it.prefix.to_string(), it.limit_bytes, it.used_bytes));
        let found = Vec::from_iter(found);
        let expected = self.limits.iter().map(|(prefix, limit)| {
            let used = used_bytes(&self.sizes, prefix);
            ((*prefix).to_owned(), *limit, used)
        });
        if expected.eq(found.iter().cloned()) {
            return Ok(());
        }
        Err(format!(
            "the quotas are {found:?}, but the log has {self:?}"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::execution::commands;
    use crate::story::{self, COUNTED, FITS, TOO_LARGE};

    #[test]
    fn a_wrong_count_and_a_repeated_number_are_noticed() {
        let mut history = story::shared_history();
        let mut notes = TenantNotes {
            numbers: vec![(1, COUNTED)],
            ..TenantNotes::default()
        };
        assert_eq!(check_counter(&notes, &commands(&history)), Ok(()));

        notes.numbers.push((1, COUNTED));
        let wrong = check_counter(&notes, &commands(&history)).unwrap_err();
        assert!(wrong.contains(REPEATED_NUMBER), "{wrong}");
        history.changes.remove(&COUNTED);
        let wrong = check_counter(&notes, &commands(&history)).unwrap_err();
        assert!(wrong.contains(WRONG_COUNT), "{wrong}");
    }

    #[test]
    fn a_byte_too_many_and_a_needless_refusal_are_noticed() {
        let mut history = story::shared_history();
        QuotaModel::replay(&commands(&history)).unwrap();

        let written = history.changes[&FITS].clone();
        history.changes.insert(TOO_LARGE, written);
        let wrong = QuotaModel::replay(&commands(&history)).unwrap_err();
        assert!(wrong.contains(EXCEEDED), "{wrong}");
        history.changes.remove(&FITS);
        let wrong = QuotaModel::replay(&commands(&history)).unwrap_err();
        assert!(wrong.contains(NEEDLESS_REFUSAL), "{wrong}");
    }
}
