//! Runs batches: those that write on the state, and those that only read on a view of it.

use std::cmp::Ordering;
use std::sync::Arc;

use conclave_shared::limits;

use super::ApplyContext;
use crate::batch::PathStep;
use crate::{
    Allowance, BINARY_FORMAT, Batch, BatchLimit, BatchOutcome, Comparison, Key, Op, Operand,
    Outcome, PutStep, RangeQuery, RangeResult, Record, Rejection, Relation, Span, State,
    StepResult,
};

impl From<BatchLimit> for Rejection {
    fn from(limit: BatchLimit) -> Self {
        Self::BatchTooLarge(limit)
    }
}

impl State {
    pub(super) fn apply_batch(&mut self, step: &mut ApplyContext<'_>, batch: &Batch) -> Outcome {
        let mut left = Allowance::LOGGED;
        let path = match batch.path(|comparisons| self.all_hold(comparisons, &mut left)) {
            Ok(path) => path,
            Err(limit) => return Outcome::Rejected(limit.into()),
        };
        let mut deletes = if self.format() < BINARY_FORMAT {
            limits::RECURSIVE_DELETE_KEYS
        } else {
            limits::ETCD_DELETE_KEYS
        };
        let results = path.into_iter().map(|next| match next {
            PathStep::Chose(succeeded) => Ok(StepResult::If { succeeded }),
            PathStep::Range(query) => Ok(StepResult::Range(query.run(self, &mut left)?)),
            PathStep::Put(put) => self.put_step(step, put, &mut left),
            PathStep::Delete(span, return_previous) => {
                let found = self.to_delete(span, return_previous, &mut deletes, &mut left)?;
                for (key, _) in &found {
                    self.delete(step, key);
                }
                Ok(StepResult::Deleted {
                    keys: found.len() as u64,
                    previous: if return_previous { found } else { Vec::new() },
                })
            }
        });
        match results.collect() {
            Ok(results) => Outcome::Batch(BatchOutcome {
                previous_revision: self.revision,
                revision: if step.changes.is_empty() {
                    self.revision
                } else {
                    step.index
                },
                results,
            }),
            Err(rejection) => {
                self.undo(step);
                Outcome::Rejected(rejection)
            }
        }
    }

    /// Returns true if a transaction has more than `count` entries, a batch may delete more keys, or
    /// a quota must count more.
    #[must_use]
    #[warn(clippy::wildcard_enum_match_arm)]
    pub fn has_more_work(&self, op: &Op, count: usize) -> bool {
        match op {
            Op::Transaction(transaction) => transaction.entries() > count,
            Op::Batch(batch) => {
                let mut deleted = batch.deletes().flat_map(|span| self.span(span));
                batch.entries() > count || deleted.nth(count).is_some()
            }
            Op::SetQuota { prefix, .. } => self.with_prefix(prefix).nth(count).is_some(),
            Op::Put { .. }
            | Op::PutMany { .. }
            | Op::Delete { .. }
            | Op::DeletePrefix { .. }
            | Op::AllocateNode { .. }
            | Op::SettleRequest { .. }
            | Op::AcquireLock { .. }
            | Op::RenewLock { .. }
            | Op::KeepClaims { .. }
            | Op::ReleaseLock { .. }
            | Op::Tick
            | Op::RaiseFormat { .. }
            | Op::GrantLease { .. }
            | Op::RenewLeases { .. }
            | Op::RevokeLease(_)
            | Op::Compact { .. }
            | Op::AcquireShared { .. }
            | Op::AsOwner(_)
            | Op::Increment { .. }
            | Op::EraseHistory => false,
        }
    }

    /// Runs the steps of a batch that only read. A range at a revision is passed to `read_past`.
    ///
    /// # Errors
    ///
    /// The batch needs more than `left`, or a revision that is not available.
    pub fn read_batch(
        &self,
        batch: &Batch,
        read_past: impl Fn(&RangeQuery, u64, &mut Allowance) -> Result<RangeResult, Rejection>,
        mut left: Allowance,
    ) -> Result<BatchOutcome, Rejection> {
        let mut results = Vec::new();
        for next in batch.path(|comparisons| self.all_hold(comparisons, &mut left))? {
            results.push(match next {
                PathStep::Chose(succeeded) => StepResult::If { succeeded },
                PathStep::Range(query) => StepResult::Range(match query.revision {
                    Some(revision) => read_past(query, revision, &mut left)?,
                    None => query.run(self, &mut left)?,
                }),
                PathStep::Put(_) | PathStep::Delete(..) => continue,
            });
        }
        Ok(BatchOutcome {
            previous_revision: self.revision,
            revision: self.revision,
            results,
        })
    }

    fn all_hold(&self, all: &[Comparison], left: &mut Allowance) -> Result<bool, BatchLimit> {
        for comparison in all {
            let mut has_keys = false;
            for (_, record) in self.span(&comparison.span) {
                left.visit()?;
                has_keys = true;
                if !holds_for(comparison, Some(record)) {
                    return Ok(false);
                }
            }
            if !has_keys && !holds_for(comparison, None) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn put_step(
        &mut self,
        step: &mut ApplyContext<'_>,
        wanted: &PutStep,
        left: &mut Allowance,
    ) -> Result<StepResult, Rejection> {
        let mut put = wanted.put.clone();
        if wanted.keeps_value || wanted.keeps_lease {
            let current = self.get(&put.key).ok_or(Rejection::KeyNotFound)?;
            if wanted.keeps_value {
                put.value = current.shared_value();
                put.content_type = current.content_type().clone();
            }
            if wanted.keeps_lease {
                put.lifetime = current.lifetime(self.log_time_ms);
            }
        }
        self.check_leases([&put].into_iter())?;
        if wanted.return_previous
            && let Some(current) = self.get(&put.key)
        {
            left.keep(&put.key, current)?;
        }
        let (_, previous) = self.put(step, &put);
        let previous = previous.filter(|_| wanted.return_previous);
        Ok(StepResult::Put {
            previous: previous.map(|record| (put.key, record)),
        })
    }

    /// Returns the records of a span, if the batch may still delete that many.
    fn to_delete(
        &self,
        span: &Span,
        are_returned: bool,
        deletes: &mut usize,
        left: &mut Allowance,
    ) -> Result<Vec<(Key, Arc<Record>)>, BatchLimit> {
        let found = self.span(span).map(|(key, record)| {
            if self.format() < BINARY_FORMAT {
                *deletes = deletes.checked_sub(1).ok_or(BatchLimit::Deleted)?;
                left.visit()?;
            } else {
                *deletes = deletes.checked_sub(1).ok_or(BatchLimit::DeletedInFormat5)?;
            }
            if are_returned {
                left.keep(key, record)?;
            }
            Ok((key.clone(), record.clone()))
        });
        found.collect()
    }
}

fn holds_for(comparison: &Comparison, record: Option<&Arc<Record>>) -> bool {
    let number = |field: fn(&Record) -> u64| record.map_or(0, |it| field(it).cast_signed());
    let order = match &comparison.operand {
        Operand::Version(wanted) => number(|it| it.version).cmp(wanted),
        Operand::CreateRevision(wanted) => number(|it| it.create_revision).cmp(wanted),
        Operand::ModRevision(wanted) => number(|it| it.mod_revision).cmp(wanted),
        Operand::Lease(wanted) => number(|it| it.lease().map_or(0, |id| id.0)).cmp(wanted),
        Operand::Value(wanted) => match record {
            Some(record) => (*record.value).cmp(wanted),
            None => return false,
        },
    };
    match comparison.relation {
        Relation::Equal => order == Ordering::Equal,
        Relation::NotEqual => order != Ordering::Equal,
        Relation::Less => order == Ordering::Less,
        Relation::Greater => order == Ordering::Greater,
    }
}
