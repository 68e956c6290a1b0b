//! A table through which equal values share one allocation. It saves memory and has no other effect.

use std::sync::Arc;

use hashbrown::HashTable;

/// Maximum number of values in one table. A full table starts again.
pub(super) const MAX_INTERNED_VALUES: usize = 2_048;

pub(super) struct Interner<T>(HashTable<(u64, Arc<T>)>);

impl<T> Interner<T> {
    pub(super) const fn new() -> Self {
        Self(HashTable::new())
    }

    /// Returns the known value with this hash for which `is_equal` holds, or else a new one.
    pub(super) fn share(
        &mut self,
        hash: u64,
        is_equal: impl Fn(&T) -> bool,
        make: impl FnOnce() -> T,
    ) -> Arc<T> {
        if let Some((_, known)) = self.0.find(hash, |(_, known)| is_equal(known)) {
            return known.clone();
        }
        if self.0.len() >= MAX_INTERNED_VALUES {
            self.0.clear();
        }
        let value = Arc::new(make());
        self.0
            .insert_unique(hash, (hash, value.clone()), |(hash, _)| *hash);
        value
    }
}
