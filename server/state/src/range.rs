//! Reads of a span: filtered, then sorted, then limited.

use std::cmp::Ordering;
use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::sync::Arc;

use conclave_shared::limits;
use serde::{Deserialize, Serialize};

use super::batch::{BatchLimit, MAX_VISITED_KEYS};
use super::{Key, KeySource, Record, Span, State};

/// Bytes counted for a returned record in addition to its texts and its value.
const RECORD_BYTES: usize = 48;

type KeyRecord = (Key, Arc<Record>);

/// Selects records of a span.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangeQuery {
    pub span: Span,
    pub limit: Option<u64>,
    pub order: SortField,
    pub is_descending: bool,
    pub create_revisions: RangeInclusive<u64>,
    pub mod_revisions: RangeInclusive<u64>,
    pub detail: RangeDetail,
    /// Reads the span as it was at this revision. Not in the log: applying never reads history.
    #[serde(skip)]
    pub revision: Option<u64>,
}

/// The field that records are sorted by. Records that are equal in it stay in key order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum SortField {
    Key,
    Version,
    CreateRevision,
    ModRevision,
    Value,
}

/// What a range returns.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum RangeDetail {
    Records,
    /// Records with empty values.
    Keys,
    Count,
}

/// The answer to a [`RangeQuery`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangeResult {
    pub records: Vec<(Key, Arc<Record>)>,
    /// The limit left out records.
    pub more: bool,
    /// Number of keys in the span, whatever the limit and the revision bounds are.
    pub count: u64,
}

/// The work that a batch may still do.
#[derive(Debug, Clone, Copy)]
pub struct Allowance {
    /// Keys that may be looked at.
    pub visits: usize,
    /// Bytes that may be returned.
    pub bytes: usize,
}

impl Allowance {
    /// For a batch in the log, which blocks all other writes while it is applied.
    pub(super) const LOGGED: Self = Self {
        visits: MAX_VISITED_KEYS,
        bytes: limits::TXN_RESULT_BYTES,
    };

    pub(super) fn visit(&mut self) -> Result<(), BatchLimit> {
        self.visits = self.visits.checked_sub(1).ok_or(BatchLimit::Visited)?;
        Ok(())
    }

    /// Counts a record that is returned or kept.
    ///
    /// # Errors
    ///
    /// No bytes are left for it.
    pub fn keep(&mut self, key: &Key, record: &Record) -> Result<(), BatchLimit> {
        let texts = key.len() + record.content_type().len() + record.origin().len();
        let left = self
            .bytes
            .checked_sub(RECORD_BYTES + texts + record.author_bytes() + record.value.len());
        self.bytes = left.ok_or(BatchLimit::Returned)?;
        Ok(())
    }
}

impl RangeQuery {
    /// Returns a query for all records of a span, in key order.
    #[must_use]
    pub const fn of(span: Span) -> Self {
        Self {
            span,
            limit: None,
            order: SortField::Key,
            is_descending: false,
            create_revisions: 0..=u64::MAX,
            mod_revisions: 0..=u64::MAX,
            detail: RangeDetail::Records,
            revision: None,
        }
    }

    /// Reads the range from `state`, or fails once it exceeds the allowance.
    pub fn run(&self, state: &State, left: &mut Allowance) -> Result<RangeResult, BatchLimit> {
        let limit = self.limit.map_or(usize::MAX, |limit| limit as usize);
        let is_sorted = self.order == SortField::Key && !self.is_descending;
        let wanted = match self.detail {
            RangeDetail::Count => 0,
            RangeDetail::Records | RangeDetail::Keys if is_sorted => limit.saturating_add(1),
            RangeDetail::Records | RangeDetail::Keys => usize::MAX,
        };
        let (mut found, mut count) = (Vec::new(), 0);
        for (key, record) in state.span(&self.span) {
            left.visit()?;
            count += 1;
            if found.len() < wanted && self.admits(record) {
                found.push((key, record));
            }
        }
        if !is_sorted && limit == 1 {
            // Each waiter of a lock asks for one key of the whole queue.
            if let Some(first) =
                (0..found.len()).min_by(|one, other| self.compare(found[*one], found[*other]))
            {
                found.swap(0, first);
            }
        } else if !is_sorted {
            found.sort_by(|one, other| self.compare(*one, *other));
        }
        let records = found.iter().take(limit).map(|(key, record)| {
            let record = self.shown(record);
            left.keep(key, &record)?;
            Ok((Key::clone(key), record))
        });
        Ok(RangeResult {
            records: records.collect::<Result<_, _>>()?,
            more: found.len() > limit,
            count,
        })
    }

    /// Runs the query on the keys of its span at a past revision. In key order, only the returned
    /// records are read. Other orders read all, and keep at most twice the limit.
    ///
    /// # Errors
    ///
    /// The records need more bytes than are `left`.
    pub fn run_past(
        &self,
        keys: &impl KeySource,
        left: &mut Allowance,
    ) -> Result<RangeResult, BatchLimit> {
        let limit = match self.detail {
            RangeDetail::Count => 0,
            RangeDetail::Records | RangeDetail::Keys => {
                self.limit.map_or(usize::MAX, |it| it as usize)
            }
        };
        let is_by_key = self.order == SortField::Key;
        let is_unfiltered = [&self.create_revisions, &self.mod_revisions]
            .iter()
            .all(|it| *it.start() <= 1 && *it.end() == u64::MAX);
        let mut all = keys.keys_from(&[]).fuse();
        let mut last = VecDeque::new();
        if is_by_key && is_unfiltered && self.is_descending && self.limit.is_some() {
            for key in all.by_ref() {
                last.truncate(limit);
                last.push_front(key);
            }
        }
        let wanted = match self.detail {
            RangeDetail::Count => 0,
            _ if is_by_key && !self.is_descending => limit.saturating_add(1),
            _ => usize::MAX,
        };
        let candidates = last.into_iter().chain(all);
        let records =
            candidates.map_while(|(key, handle)| Some((key.into_owned(), keys.record(handle)?)));
        let admitted = records
            .filter(|(_, record)| self.admits(record))
            .take(wanted);
        let (records, more) = self.first_in_order(admitted, limit, left)?;
        let count = keys.count("");
        Ok(RangeResult {
            records,
            more,
            count,
        })
    }

    /// Returns the first `limit` records in the query's order, and whether there are more.
    fn first_in_order(
        &self,
        all: impl Iterator<Item = KeyRecord>,
        limit: usize,
        left: &mut Allowance,
    ) -> Result<(Vec<KeyRecord>, bool), BatchLimit> {
        let (mut records, mut seen, mut room) = (Vec::new(), 0, *left);
        let trim = |records: &mut Vec<KeyRecord>| {
            records.sort_by(|one, other| self.compare((&one.0, &one.1), (&other.0, &other.1)));
            records.truncate(limit);
            let mut room = *left;
            records
                .iter()
                .try_for_each(|(key, record)| room.keep(key, record))
                .map(|()| room)
        };
        for (key, mut record) in all {
            if self.order != SortField::Value {
                record = self.shown(&record);
            }
            seen += 1;
            let is_full = room.keep(&key, &record).is_err() || records.len() / 2 >= limit;
            records.push((key, record));
            if is_full {
                room = trim(&mut records)?;
            }
        }
        *left = trim(&mut records)?;
        if self.order == SortField::Value {
            records
                .iter_mut()
                .for_each(|(_, record)| *record = self.shown(record));
        }
        Ok((records, seen > limit))
    }

    fn admits(&self, record: &Record) -> bool {
        self.create_revisions.contains(&record.create_revision)
            && self.mod_revisions.contains(&record.mod_revision)
    }

    fn shown(&self, record: &Arc<Record>) -> Arc<Record> {
        match self.detail {
            RangeDetail::Keys => Arc::new(record.without_value()),
            RangeDetail::Records | RangeDetail::Count => Arc::clone(record),
        }
    }

    fn compare(
        &self,
        (key, a): (&Key, &Arc<Record>),
        (other, b): (&Key, &Arc<Record>),
    ) -> Ordering {
        let order = match self.order {
            SortField::Key => key.cmp(other),
            SortField::Version => a.version.cmp(&b.version),
            SortField::CreateRevision => a.create_revision.cmp(&b.create_revision),
            SortField::ModRevision => a.mod_revision.cmp(&b.mod_revision),
            SortField::Value => a.value.cmp(&b.value),
        };
        if self.is_descending {
            order.reverse()
        } else {
            order
        }
    }
}
