//! Makes the plan of a rollback from the history. Only the first part's values are kept in memory.

use std::collections::BTreeSet;
use std::sync::Arc;

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use conclave_core::events::RingEntry;
use conclave_core::node::read::differences::{ComparedKey, RevisionComparison};
use conclave_shared::api::folders::{PlannedKey, RollbackResult};
use conclave_shared::plan::{self, Difference, PartRoom, PlanAction};
use conclave_shared::{ErrorCode, limits};
use conclave_state::StateView;
use conclave_state::{Change, Key, KeyChange, KeyCondition, Put, TxnCommand, TxnCondition, TxnOp};

use super::rollback_input::{RollbackInput, RollbackTarget};
use super::rollback_quotas::RollbackSizes;
use super::rollback_rule::{MaybeRecord, RollbackRule, difference, expires, revision_of};
use super::{off_connection, points};
use crate::gateway::{DataReader, Need};
use crate::http::error::Failure;
use crate::serving::Edge;

/// Number of conflicting keys that an error's text names.
const MAX_NAMED_KEYS: usize = 10;

fn key_changes(entry: &RingEntry) -> impl Iterator<Item = KeyChange<'_>> {
    let changes = entry.set().changes.iter().filter_map(Change::of_key);
    changes.filter(|change| !plan::is_reserved(change.key))
}

pub(super) fn named_keys(keys: &[String], count: usize) -> String {
    let mut names = format!("`{}`", keys[..keys.len().min(MAX_NAMED_KEYS)].join("`, `"));
    if count > MAX_NAMED_KEYS {
        names += &format!(" and {} more keys", count - MAX_NAMED_KEYS);
    }
    names
}

/// Returns the error for `count` keys that have changed, of which `keys` are the first.
pub(super) fn conflict(keys: Vec<String>, count: usize, since: u64) -> Failure {
    let names = named_keys(&keys, count);
    let detail = format!("{names} changed after revision {since}, so the rollback was refused");
    Failure::new(ErrorCode::ConditionFailed, detail)
        .with_count(count as u64)
        .with_keys(keys)
}

pub(super) struct RollbackPlan {
    /// The first part.
    pub(super) transaction: TxnCommand,
    pub(super) result: RollbackResult,
    pub(super) empty_room: PartRoom,
    room: PartRoom,
    rule: RollbackRule,
    is_in_parts: bool,
    /// The part is full, and later keys are not counted.
    pub(super) is_closed: bool,
    /// The number of skipped keys before the last write. The next part reports the later ones.
    skipped_in_part: u64,
    conflicts: Vec<String>,
    conflict_count: usize,
    /// All writes, if the plan may have several parts and a quota may refuse one.
    pub(super) sizes: Option<RollbackSizes>,
    /// The only keys to write, if the quotas have chosen the first part.
    chosen: Option<BTreeSet<Key>>,
}

impl RollbackPlan {
    fn empty(input: &RollbackInput, room: PartRoom, log_time_ms: u64) -> Self {
        Self {
            transaction: TxnCommand {
                conditions: input.conditions.clone(),
                then: Vec::new(),
                or_else: None,
            },
            result: RollbackResult {
                dry_run: input.is_dry_run,
                ..RollbackResult::default()
            },
            empty_room: room,
            room,
            rule: RollbackRule::at(log_time_ms),
            is_in_parts: input.is_in_parts,
            is_closed: false,
            skipped_in_part: 0,
            conflicts: Vec::new(),
            conflict_count: 0,
            sizes: None,
            chosen: None,
        }
    }

    /// Returns the plan that would have made these changes.
    pub(super) fn of_changes(input: &RollbackInput, entry: Option<&RingEntry>) -> Self {
        let mut plan = Self::empty(
            input,
            PartRoom {
                keys: usize::MAX,
                ..PartRoom::EMPTY
            },
            entry.map_or(0, |it| it.set().log_time_ms),
        );
        for change in entry.into_iter().flat_map(key_changes) {
            let action = PlanAction::Write(difference(change.previous, change.record));
            plan.add_action(action, change.key, change.previous, change.record);
        }
        plan.with_cursor()
    }

    pub(super) async fn make(
        edge: &Edge,
        node: &DataReader,
        view: Arc<StateView>,
        input: &RollbackInput,
        chosen: Option<BTreeSet<Key>>,
    ) -> Result<Self, Failure> {
        let (mut room, now) = (PartRoom::EMPTY, view.state.revision());
        let log_time_ms = view.state.log_time_ms();
        let sizes = RollbackSizes::of(&view.state, input).filter(|_| chosen.is_none());
        let empty = |room| Self {
            sizes,
            chosen,
            ..Self::empty(input, room, log_time_ms)
        };
        let (mut plan, to, unchanged_since) = match &input.target {
            RollbackTarget::Prefix { prefix, to } => {
                let to = points::resolve(node, &view, *to).await?;
                let (prefix, start) = (
                    prefix.clone(),
                    Key::bound(&[input.after.as_bytes(), &[0]].concat()),
                );
                let query = RevisionComparison {
                    prefix,
                    start,
                    from: now,
                    to,
                    seen: input.seen,
                    max_keys: room.keys + 1,
                };
                (
                    empty(room)
                        .with_prefix(node, view, query, input.after.is_empty())
                        .await?,
                    to,
                    input.seen.unwrap_or(now),
                )
            }
            &RollbackTarget::Revision(revision) => {
                // What one transaction has written, such as a move of 10,000 keys, one can take back.
                room.keys = room.operations;
                let entry = permitted_changes(edge, node, revision, now).await?;
                (
                    empty(room)
                        .with_revision(node, view, entry, input.after.clone())
                        .await?,
                    revision - 1,
                    revision,
                )
            }
        };
        if plan.conflict_count > 0 {
            return Err(conflict(
                plan.conflicts,
                plan.conflict_count,
                unchanged_since,
            ));
        }
        (plan.result.to, plan.result.seen) = (Some(to), Some(now));
        Ok(plan.with_cursor())
    }

    /// Ends a part at its last write, so that a retry finds the same cursor in the history.
    fn with_cursor(mut self) -> Self {
        let last = self.transaction.then.last().and_then(TxnOp::key);
        if let Some(last) = last.filter(|_| self.is_in_parts && !self.result.dry_run) {
            // A part that the quotas have chosen leaves earlier keys unwritten, so it has no cursor.
            // Its writes are put out of order, which tells a retry the same.
            let is_chosen = self.chosen.is_some() && self.transaction.then.len() > 1;
            let is_in_order = !is_chosen && self.transaction.then.is_sorted_by_key(TxnOp::key);
            self.result.next = is_in_order.then(|| BASE64_URL_SAFE_NO_PAD.encode(last));
            if is_chosen {
                let (conditions, keys) = (&mut self.transaction.conditions, &mut self.result.keys);
                let first = conditions.len() - keys.len();
                conditions.swap(first, first + 1);
                keys.swap(0, 1);
                self.transaction.then.swap(0, 1);
            }
            self.result.summary.skipped = self.skipped_in_part;
            self.result
                .summary
                .skipped_keys
                .truncate(self.skipped_in_part as usize);
        }
        self
    }

    async fn with_prefix(
        mut self,
        node: &DataReader,
        view: Arc<StateView>,
        mut query: RevisionComparison,
        is_first_part: bool,
    ) -> Result<Self, Failure> {
        // The first part must not begin a plan that has changed further on.
        let has_changed = is_first_part && query.seen.is_some_and(|seen| seen < query.from);
        let checks_all = has_changed || self.sizes.is_some();
        loop {
            let page = node.compare(view.clone(), query.clone()).await?;
            let has_ttls = || page.keys.iter().any(|it| expires(it.to.as_ref()));
            self.rule
                .prepare(node, (&view.state, query.to), has_ttls)
                .await?;
            self = off_connection(move || page.keys.iter().fold(self, Self::with_compared)).await?;
            match page.next {
                Some(start) if !self.is_closed || checks_all => query.start = start,
                _ => return Ok(self),
            }
            query.max_keys = limits::PLAN_KEYS;
        }
    }

    fn with_compared(
        mut self,
        ComparedKey {
            key,
            from,
            to,
            seen,
        }: &ComparedKey,
    ) -> Self {
        let (current, wanted, seen) = (from.as_ref(), to.as_ref(), seen.as_ref());
        let action = |record| self.rule.action(key, record, wanted);
        let was_or_is_planned = match (action(seen), action(current)) {
            // An earlier part has written the key.
            (_, PlanAction::Keep) if self.is_in_parts => false,
            (PlanAction::Write(_), _) | (_, PlanAction::Write(_)) => true,
            _ => false,
        };
        if was_or_is_planned && revision_of(seen) != revision_of(current) {
            self.add_conflict(key);
        } else {
            self.add(key, current, wanted);
        }
        self
    }

    async fn with_revision(
        mut self,
        node: &DataReader,
        view: Arc<StateView>,
        entry: Arc<RingEntry>,
        after: Key,
    ) -> Result<Self, Failure> {
        let has_ttls = || key_changes(&entry).any(|it| expires(it.previous));
        let target = (&view.state, entry.revision() - 1);
        self.rule.prepare(node, target, has_ttls).await?;
        let changes = entry.clone();
        let deleted: BTreeSet<Key> = off_connection(move || {
            key_changes(&changes)
                .filter(|it| it.record.is_none())
                .map(|it| it.key.clone())
                .collect()
        })
        .await?;
        // A key that was created and deleted again has no revision that would show the change.
        let deleted_once = node
            .not_deleted_between(deleted, (entry.revision(), view.state.revision()))
            .await?;
        off_connection(move || {
            let mut changes: Vec<_> = key_changes(&entry).filter(|it| *it.key > after).collect();
            changes.sort_unstable_by_key(|change| change.key);
            for KeyChange {
                key,
                record,
                previous,
            } in changes
            {
                let current = view.state.get(key);
                let is_unchanged = revision_of(current) == revision_of(record)
                    && (record.is_some() || deleted_once.contains(key));
                let action = |record| self.rule.action(key, record, previous);
                // An expiry since then is no conflict if it leaves nothing to write.
                let has_ttl = expires(record) || expires(previous);
                match (action(record), action(current)) {
                    (PlanAction::Skip(_), _) => self.add(key, record, previous),
                    _ if is_unchanged => self.add(key, record, previous),
                    (_, PlanAction::Keep) if has_ttl || self.is_in_parts => {}
                    (_, PlanAction::Skip(_)) if has_ttl => self.add(key, current, previous),
                    _ => self.add_conflict(key),
                }
            }
            self
        })
        .await
    }

    fn add_conflict(&mut self, key: &Key) {
        self.conflict_count += 1;
        if self.conflicts.len() < limits::PAGE_ENTRIES {
            self.conflicts.push(key.to_string());
        }
    }

    fn add(&mut self, key: &Key, current: MaybeRecord<'_>, wanted: MaybeRecord<'_>) {
        self.add_action(self.rule.action(key, current, wanted), key, current, wanted);
    }

    fn add_action(
        &mut self,
        action: PlanAction,
        key: &Key,
        current: MaybeRecord<'_>,
        wanted: MaybeRecord<'_>,
    ) {
        if self.chosen.as_ref().is_some_and(|it| !it.contains(key)) {
            return;
        }
        if let PlanAction::Write(change) = action {
            let wanted = wanted.filter(|_| change != Difference::Removed);
            // The name stands in the condition too.
            let bytes =
                2 * key.len() + wanted.map_or(0, |it| it.value.len() + it.content_type().len());
            if let Some(sizes) = &mut self.sizes {
                sizes.add(key, [current, wanted], bytes);
            }
            if self.is_closed {
                return;
            }
            self.result.parts = self.result.parts.max(1);
            if !self.room.take(1, bytes) {
                if self.is_in_parts && !self.result.dry_run {
                    self.is_closed = true;
                    return;
                }
                self.result.parts += 1;
                self.room = self.empty_room;
                self.room.take(1, bytes);
            }
            self.result.bytes += bytes as u64;
            self.skipped_in_part = self.result.summary.skipped;
            if self.result.parts == 1 {
                self.add_write(key.clone(), change, revision_of(current), wanted);
            }
        }
        if !self.is_closed {
            self.result.summary.count(action, || key.to_string());
        }
    }

    fn add_write(
        &mut self,
        key: Key,
        change: Difference,
        mod_revision: Option<u64>,
        wanted: MaybeRecord<'_>,
    ) {
        self.result.keys.push(PlannedKey {
            key: key.to_string(),
            key_base64: key.base64(),
            change,
        });
        let condition = KeyCondition {
            exists: Some(mod_revision.is_some()),
            mod_revision,
            value: None,
        };
        self.transaction.conditions.push(TxnCondition::Key {
            key: key.clone(),
            condition,
        });
        let lifetime = wanted.and_then(|record| self.rule.lifetime(record));
        self.transaction.then.push(match wanted.zip(lifetime) {
            None => TxnOp::Delete {
                key,
                return_previous: false,
            },
            Some((record, lifetime)) => TxnOp::Put {
                put: Put {
                    key,
                    value: record.shared_value(),
                    content_type: record.content_type().clone(),
                    lifetime,
                },
                return_previous: false,
            },
        });
    }
}

/// Returns the changes of a revision if the caller may write all its keys.
pub(super) async fn permitted_changes(
    edge: &Edge,
    node: &DataReader,
    revision: u64,
    now: u64,
) -> Result<Arc<RingEntry>, Failure> {
    let entry = if revision <= now {
        node.changes_at(revision).await?
    } else {
        None
    };
    let Some(entry) = entry.filter(|it| key_changes(it).next().is_some()) else {
        return Err(Failure::invalid(format!(
            "revision {revision} changed no key that a rollback can write"
        )));
    };
    if key_changes(&entry).any(|it| {
        edge.refuse_early(Need::Write(it.key.leading_text()))
            .is_err()
    }) {
        // The usual text would name a key that the caller may not read.
        let detail = format!("revision {revision} changed keys that this token may not write");
        return Err(Failure::new(ErrorCode::Forbidden, detail));
    }
    Ok(entry)
}
