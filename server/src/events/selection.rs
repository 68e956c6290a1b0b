//! Filters and renders changes once for all readers with the same resume point and filter.
//!
//! Many watchers share a resume point. Filtering and copying for each one would cost more than
//! sending.

use std::collections::VecDeque;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;

use super::filter::Filter;
use super::ring::{FORMS, Rendering, RingEntry};

/// Number of selections cached for other readers.
const KEPT: usize = 16;
/// Larger selections are not cached.
const KEPT_BYTES: usize = 64 << 10;

/// The changes after a resume point that match a filter.
#[derive(Debug)]
pub struct Selection {
    /// Cache key: the resume point, and the newest revision available when the selection was made.
    key: (u64, u64),
    filter: Filter,
    /// The revision of the last change examined.
    upto: u64,
    entries: Vec<Arc<RingEntry>>,
    /// Each rendering is made once and shared by all readers.
    forms: [OnceLock<Arc<[Bytes]>>; FORMS],
}

impl Selection {
    /// Filters `entries`, which follow `after` and are not empty. `newest` is the newest available
    /// revision.
    pub(super) fn new(
        after: u64,
        newest: u64,
        filter: &Filter,
        mut entries: Vec<Arc<RingEntry>>,
    ) -> Self {
        let upto = entries.last().map_or(after, |entry| entry.revision());
        entries.retain(|entry| {
            let mut changes = entry.set().changes.iter();
            changes.any(|change| filter.matches(change))
        });
        Self {
            key: (after, newest),
            filter: filter.clone(),
            upto,
            entries,
            forms: Default::default(),
        }
    }

    /// Returns the entries with at least one matching change, in revision order; may be empty.
    #[must_use]
    pub fn entries(&self) -> &[Arc<RingEntry>] {
        &self.entries
    }

    /// Returns the filter.
    #[must_use]
    pub const fn filter(&self) -> &Filter {
        &self.filter
    }

    /// Returns the last revision examined, matching or not: the reader's next resume point.
    #[must_use]
    pub const fn upto(&self) -> u64 {
        self.upto
    }

    /// Returns whether all available changes were examined.
    #[must_use]
    pub const fn is_all(&self) -> bool {
        self.upto >= self.key.1
    }

    /// Returns a rendering of the selection, calling `make` on first use.
    pub fn form(&self, form: Rendering, make: impl FnOnce(&Self) -> Vec<Bytes>) -> Arc<[Bytes]> {
        self.forms[form as usize]
            .get_or_init(|| make(self).into())
            .clone()
    }
}

/// A cache of the most recent selections.
#[derive(Debug, Default)]
pub(super) struct Selections(VecDeque<Arc<Selection>>);

impl Selections {
    /// Returns the cached selection for these arguments, or builds it from `take`.
    pub(super) fn get(
        &mut self,
        after: u64,
        newest: u64,
        filter: &Filter,
        take: impl FnOnce() -> Vec<Arc<RingEntry>>,
    ) -> Arc<Selection> {
        let is_it = |kept: &&Arc<Selection>| kept.key == (after, newest) && kept.filter == *filter;
        if let Some(kept) = self.0.iter().rev().find(is_it) {
            return kept.clone();
        }
        let entries = take();
        let bytes: usize = entries.iter().map(|entry| entry.bytes()).sum();
        let selection = Arc::new(Selection::new(after, newest, filter, entries));
        if bytes <= KEPT_BYTES {
            if self.0.len() >= KEPT {
                self.0.pop_front();
            }
            self.0.push_back(selection.clone());
        }
        selection
    }

    pub(super) fn clear(&mut self) {
        self.0.clear();
    }
}
