//! Filters and renders changes once for all readers with the same resume point and filter.
//!
//! Many watchers share a resume point. Filtering and copying for each one would cost more than
//! sending.

use std::collections::VecDeque;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;

use super::ChangeSearch;
use super::ring::{FORMS, Rendering, RingEntry};

/// Number of selections cached for other readers.
const MAX_SELECTIONS: usize = 16;
/// Larger selections are not cached.
const KEPT_BYTES: usize = 64 << 10;

/// The changes after a resume point that match a filter.
#[derive(Debug)]
pub struct Selection {
    /// The resume point at which the search began.
    after: u64,
    search: ChangeSearch,
    /// Each rendering is made once and shared by all readers.
    forms: [OnceLock<Arc<[Bytes]>>; FORMS],
}

impl Selection {
    pub(super) fn new(after: u64, search: ChangeSearch) -> Self {
        Self {
            after,
            search,
            forms: Default::default(),
        }
    }

    /// Returns the matching changes of each revision that has any, oldest first.
    #[must_use]
    pub fn entries(&self) -> &[Arc<RingEntry>] {
        &self.search.found
    }

    /// Returns the resume point at which the search began.
    #[must_use]
    pub(crate) const fn after(&self) -> u64 {
        self.after
    }

    /// Returns the size of the entries that take memory only for this selection. Of several entries
    /// all count, because a rendering may copy them.
    #[must_use]
    pub fn own_bytes(&self) -> usize {
        let own = self
            .entries()
            .iter()
            .filter(|entry| self.entries().len() > 1 || Arc::strong_count(entry) == 1);
        own.map(|entry| entry.bytes()).sum()
    }

    /// Returns the last revision examined, matching or not: the reader's next resume point.
    #[must_use]
    pub(crate) const fn resume_point(&self) -> u64 {
        self.search.after
    }

    /// Returns whether all available changes were examined.
    #[must_use]
    pub const fn is_all(&self) -> bool {
        self.search.after >= self.search.upto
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
    /// Returns the cached result of a search that has not begun. A full batch also serves a search
    /// that reaches further.
    pub(super) fn find(&self, search: &ChangeSearch) -> Option<Arc<Selection>> {
        let is_it = |it: &&Arc<Selection>| {
            it.after == search.after
                && (it.search.upto == search.upto || (it.search.upto < search.upto && !it.is_all()))
                && it.search.filter == search.filter
        };
        self.0.iter().rev().find(is_it).cloned()
    }

    /// Caches a selection, unless it is empty or large.
    pub(super) fn keep(&mut self, selection: Selection) -> Arc<Selection> {
        let bytes: usize = selection.entries().iter().map(|entry| entry.bytes()).sum();
        let selection = Arc::new(selection);
        if (1..=KEPT_BYTES).contains(&bytes) {
            if self.0.len() >= MAX_SELECTIONS {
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
