//! Keys in byte order, of the present state or of a past revision.

use std::borrow::Cow;
use std::sync::Arc;

use super::{Key, Record, State};

/// What listings read. A past record comes from disk, so it is read only on demand.
pub trait KeySource {
    type Handle<'a>
    where
        Self: 'a;

    /// Returns the keys from `start` on, each with a handle to its record.
    fn keys_from<'a>(
        &'a self,
        start: &'a [u8],
    ) -> impl Iterator<Item = (Cow<'a, Key>, Self::Handle<'a>)>;

    /// Returns the number of keys that start with `prefix`.
    fn count(&self, prefix: &str) -> u64;

    /// Returns `None` if the record cannot be read. The source's owner then reports the failure.
    fn record(&self, handle: Self::Handle<'_>) -> Option<Arc<Record>>;
}

impl KeySource for State {
    type Handle<'a> = &'a Arc<Record>;

    fn keys_from<'a>(
        &'a self,
        start: &'a [u8],
    ) -> impl Iterator<Item = (Cow<'a, Key>, &'a Arc<Record>)> {
        self.from(start)
            .map(|(key, record)| (Cow::Borrowed(key), record))
    }

    fn count(&self, prefix: &str) -> u64 {
        self.with_prefix(prefix).count() as u64
    }

    fn record(&self, handle: &Arc<Record>) -> Option<Arc<Record>> {
        Some(handle.clone())
    }
}
