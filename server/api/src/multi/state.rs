//! The multi-master keys as a function of the changes that a node has received. Pure, like
//! [`conclave_state`].
//!
//! ```text
//! seen    run → n      changes 1 to n of that run are applied (see `ChangeId`)
//! live    key → values that no change in the state has replaced
//! early   ids of values that were replaced before they arrived on this node
//! ```
//!
//! Two nodes with equal `seen` have equal state, regardless of the order, duplication or route of
//! the changes.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use conclave_state::{ContentType, TextKey, decode_shared, footprint};
use imbl::ordmap::DiffItem;
use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

/// Limit on a key's concurrent values, checked for client writes. Replicated changes may exceed it.
pub(crate) const MAX_VALUES: usize = 16;

/// The unique id of a change. A *run* is the sequence of changes that one node makes between two
/// restarts; each run has a random id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ChangeId {
    pub run: u64,
    /// Sequence number within the run, starting at 1.
    pub n: u64,
}

/// A value and its content type.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Content {
    pub bytes: Bytes,
    #[serde(deserialize_with = "decode_shared")]
    pub content_type: ContentType,
}

/// One of a key's concurrent values.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sibling {
    /// The id of the change that wrote this value.
    pub name: ChangeId,
    pub(crate) content: Content,
    /// Unix time in milliseconds on the node that accepted the write. Raised if necessary, to be
    /// later than the key's other values on that node.
    pub written_ms: u64,
}

/// A write or a delete, as it is logged and replicated.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MultiChange {
    pub name: ChangeId,
    pub key: TextKey,
    /// The values that this change replaces.
    pub(crate) replaces: Vec<ChangeId>,
    /// `None`: a delete.
    pub(crate) content: Option<Content>,
    pub written_ms: u64,
}

impl MultiChange {
    /// Returns the size of the key plus the value, in bytes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.key.len()
            + self
                .content
                .as_ref()
                .map_or(0, |content| content.bytes.len())
    }
}

/// A client's write request.
#[derive(Debug, Clone)]
pub struct MultiWrite {
    pub key: TextKey,
    /// The values to replace; `None` replaces all values that the key has on this node.
    pub(crate) context: Option<Vec<ChangeId>>,
    /// `None`: a delete.
    pub(crate) content: Option<Content>,
}

/// Why a write was refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WriteRefusal {
    /// There is nothing to delete.
    NotFound,
    /// The write would leave the key with this many values, which exceeds the limit.
    TooManyValues(usize),
}

/// A change whose predecessor in its run is missing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("change {} of run {:x} arrived before its predecessor", .0.n, .0.run)]
pub struct ChangeGap(pub ChangeId);

/// A full copy of a state, possibly without the values that the receiver already has.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StateCopy {
    pub seen: Vec<(u64, u64)>,
    pub early: Vec<ChangeId>,
    /// The change ids of all values, including those omitted from `values`.
    pub names: BTreeSet<ChangeId>,
    pub values: Vec<(TextKey, Sibling)>,
}

/// All multi-master keys. A clone is a point-in-time copy and takes constant time.
#[derive(Debug, Clone, Default)]
pub struct MultiState {
    seen: OrdMap<u64, u64>,
    /// Each key's values, newest first.
    live: OrdMap<TextKey, Arc<[Sibling]>>,
    early: OrdSet<ChangeId>,
    bytes: u64,
    footprint: u64,
    conflicts: u64,
    hash: u64,
}

fn covers(seen: &OrdMap<u64, u64>, name: ChangeId) -> bool {
    seen.get(&name.run).is_some_and(|last| name.n <= *last)
}

impl MultiState {
    /// Returns the values of a key, newest first.
    #[must_use]
    pub fn values(&self, key: &str) -> &[Sibling] {
        self.live.get(key).map_or(&[], |values| values)
    }

    /// Returns the keys in byte order, starting at the bound `from`.
    pub fn range(&self, from: Bound<&str>) -> impl Iterator<Item = (&TextKey, &[Sibling])> {
        let keys = self.live.range::<_, str>((from, Bound::Unbounded));
        keys.map(|(key, values)| (key, &**values))
    }

    /// Returns each run's id with the sequence number of its last applied change.
    pub(crate) fn seen(&self) -> impl Iterator<Item = (u64, u64)> {
        self.seen.iter().map(|(run, n)| (*run, *n))
    }

    /// Returns the entries of [`Self::seen`] that changed since `earlier`.
    #[must_use]
    pub fn news_since(&self, earlier: &Self) -> Vec<(u64, u64)> {
        let news = earlier.seen.diff(&self.seen);
        let news = news.filter_map(|item| match item {
            DiffItem::Add(run, n) | DiffItem::Update { new: (run, n), .. } => Some((*run, *n)),
            DiffItem::Remove(..) => None,
        });
        news.collect()
    }

    /// Returns whether everything that a member has seen is in this state.
    #[must_use]
    pub(crate) fn covers(&self, seen: &BTreeMap<u64, u64>) -> bool {
        seen.iter().all(|(run, n)| self.last(*run) >= *n)
    }

    /// Returns how many changes of a run are in the state.
    #[must_use]
    pub fn last(&self, run: u64) -> u64 {
        self.seen.get(&run).copied().unwrap_or(0)
    }

    #[must_use]
    pub fn keys(&self) -> usize {
        self.live.len()
    }

    /// Returns the total size of the keys and values, in bytes.
    #[must_use]
    pub const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Estimates the memory that the keys take, in bytes.
    #[must_use]
    pub const fn footprint(&self) -> u64 {
        self.footprint
    }

    /// Returns true if the keys that differ in `other` take more than `bytes` of memory.
    pub(super) fn differs_by_over(&self, other: &Self, bytes: u64) -> bool {
        let mut sum = 0;
        self.live.diff(&other.live).any(|item| {
            let (DiffItem::Add(key, values)
            | DiffItem::Remove(key, values)
            | DiffItem::Update {
                old: (key, values), ..
            }) = item;
            sum += footprint_of(key, values.iter());
            sum > bytes
        })
    }

    /// Returns true if a write would increase the [footprint](Self::footprint).
    #[must_use]
    pub(crate) fn grows_by(&self, write: &MultiWrite) -> bool {
        let is_replaced = |value: &&Sibling| {
            write
                .context
                .as_ref()
                .is_none_or(|it| it.contains(&value.name))
        };
        let replaced = self.values(&write.key).iter().filter(is_replaced);
        write.content.as_ref().is_some_and(|new| {
            footprint(write.key.as_bytes(), &new.bytes, &new.content_type)
                > footprint_of(&write.key, replaced)
        })
    }

    /// Returns how many keys have several values.
    #[must_use]
    pub(crate) const fn conflicts(&self) -> u64 {
        self.conflicts
    }

    /// Returns a digest of the change ids of all values. Nodes with the same values have equal
    /// digests.
    #[must_use]
    pub(crate) const fn hash(&self) -> u64 {
        self.hash
    }

    /// Builds the change for a client's write; `wall_ms` is this node's clock.
    ///
    /// # Errors
    ///
    /// See [`WriteRefusal`]. The state is unchanged, and the id `name` stays unused.
    pub(crate) fn change(
        &self,
        name: ChangeId,
        write: MultiWrite,
        wall_ms: u64,
    ) -> Result<MultiChange, WriteRefusal> {
        let MultiWrite {
            key,
            context,
            content,
        } = write;
        let here = self.values(&key);
        if here.is_empty() && context.is_none() && content.is_none() {
            return Err(WriteRefusal::NotFound);
        }
        let replaces = match context {
            None => here.iter().map(|value| value.name).collect(),
            Some(mut names) => {
                names.sort_unstable();
                names.dedup();
                names
            }
        };
        let stay = here.iter().filter(|value| !replaces.contains(&value.name));
        let values = stay.count() + 1;
        if content.is_some() && values > MAX_VALUES {
            return Err(WriteRefusal::TooManyValues(values));
        }
        let newest = here.iter().map(|value| value.written_ms).max();
        Ok(MultiChange {
            name,
            written_ms: newest.map_or(wall_ms, |newest| wall_ms.max(newest.saturating_add(1))),
            key,
            replaces,
            content,
        })
    }

    /// Applies a local or replicated change. Returns whether it was new.
    ///
    /// # Errors
    ///
    /// The previous change of the same run is missing.
    pub fn take(&mut self, change: &MultiChange) -> Result<bool, ChangeGap> {
        let ChangeId { run, n } = change.name;
        let last = self.last(run);
        if n <= last {
            return Ok(false);
        }
        if n > last + 1 {
            return Err(ChangeGap(change.name));
        }
        for name in &change.replaces {
            if !covers(&self.seen, *name) {
                self.early.insert(*name);
            }
        }
        let here = self.values(&change.key).iter();
        let stay = here.filter(|value| !change.replaces.contains(&value.name));
        let mut values: Vec<_> = stay.cloned().collect();
        self.seen.insert(run, n);
        let is_replaced = self.early.remove(&change.name).is_some();
        if let Some(content) = change.content.as_ref().filter(|_| !is_replaced) {
            values.push(Sibling {
                name: change.name,
                content: content.clone(),
                written_ms: change.written_ms,
            });
        }
        self.set(&change.key, values);
        Ok(true)
    }

    /// Merges a full copy of another member's state.
    pub fn merge(&mut self, copy: StateCopy) {
        let seen: OrdMap<u64, u64> = copy.seen.into_iter().collect();
        let early: OrdSet<ChangeId> = copy.early.into_iter().collect();
        let is_gone = |value: &Sibling| {
            !copy.names.contains(&value.name)
                && (covers(&seen, value.name) || early.contains(&value.name))
        };
        let changed = self
            .live
            .iter()
            .filter(|(_, values)| values.iter().any(is_gone));
        let changed: Vec<_> = changed
            .map(|(key, values)| (key.clone(), values.clone()))
            .collect();
        for (key, values) in changed {
            let stay = values.iter().filter(|value| !is_gone(value));
            let stay = stay.cloned().collect();
            self.set(&key, stay);
        }
        for (key, value) in copy.values {
            if !covers(&self.seen, value.name) && !self.early.contains(&value.name) {
                let mut values = self.values(&key).to_vec();
                values.push(value);
                self.set(&key, values);
            }
        }
        for (run, n) in seen {
            let last = self.last(run);
            self.seen.insert(run, last.max(n));
        }
        let all = self.early.clone().union(early);
        self.early = all
            .into_iter()
            .filter(|name| !covers(&self.seen, *name))
            .collect();
    }

    /// Returns a copy without values; [`Self::range`] supplies those.
    #[must_use]
    pub(crate) fn frame(&self) -> StateCopy {
        StateCopy {
            seen: self.seen().collect(),
            early: self.early.iter().copied().collect(),
            ..StateCopy::default()
        }
    }

    fn set(&mut self, key: &TextKey, mut values: Vec<Sibling>) {
        values.sort_unstable_by_key(|value| std::cmp::Reverse((value.written_ms, value.name)));
        let new: Arc<[Sibling]> = values.into();
        let (bytes, is_conflict, hash) = figures(key, &new);
        self.bytes += bytes;
        self.footprint += footprint_of(key, new.iter());
        self.conflicts += u64::from(is_conflict);
        self.hash = self.hash.wrapping_add(hash);
        let old = match new.is_empty() {
            true => self.live.remove(key),
            false => self.live.insert(key.clone(), new),
        };
        if let Some(old) = old {
            let (bytes, is_conflict, hash) = figures(key, &old);
            self.bytes -= bytes;
            self.footprint -= footprint_of(key, old.iter());
            self.conflicts -= u64::from(is_conflict);
            self.hash = self.hash.wrapping_sub(hash);
        }
    }
}

/// Returns the size of a key with its values, whether the values are in conflict, and the key's
/// part of the state's hash.
fn figures(key: &TextKey, values: &[Sibling]) -> (u64, bool, u64) {
    let bytes = |value: &Sibling| (key.len() + value.content.bytes.len()) as u64;
    let digest = |value: &Sibling| {
        let ChangeId { run, n } = value.name;
        xxh3_64(&[run.to_le_bytes(), n.to_le_bytes()].concat())
    };
    (
        values.iter().map(bytes).sum(),
        distinct(values).nth(1).is_some(),
        values.iter().map(digest).fold(0, u64::wrapping_add),
    )
}

fn footprint_of<'a>(key: &TextKey, values: impl Iterator<Item = &'a Sibling>) -> u64 {
    let contents = values.map(|value| &value.content);
    contents
        .map(|it| footprint(key.as_bytes(), &it.bytes, &it.content_type))
        .sum()
}

/// Returns the values, skipping later ones with equal content.
pub(crate) fn distinct(values: &[Sibling]) -> impl Iterator<Item = &Sibling> {
    let is_first = |at: usize| {
        !values[..at]
            .iter()
            .any(|one| one.content == values[at].content)
    };
    values
        .iter()
        .enumerate()
        .filter(move |(at, _)| is_first(*at))
        .map(|(_, value)| value)
}

#[cfg(test)]
mod tests {
    use conclave_state::shared;

    use super::*;

    fn put(
        state: &mut MultiState,
        n: u64,
        value: &str,
        context: Option<Vec<ChangeId>>,
        wall_ms: u64,
    ) {
        let write = MultiWrite {
            key: TextKey::try_from("k").unwrap(),
            context,
            content: Some(Content {
                bytes: Bytes::copy_from_slice(value.as_bytes()),
                content_type: shared("text/plain"),
            }),
        };
        let change = state
            .change(ChangeId { run: 7, n }, write, wall_ms)
            .unwrap();
        state.take(&change).unwrap();
    }

    #[test]
    fn a_write_replaces_what_is_there_whatever_the_clocks_say() {
        let mut state = MultiState::default();
        put(&mut state, 1, "an hour ahead", None, 3_600_000);
        put(&mut state, 2, "later", None, 5);
        let [shown] = state.values("k") else {
            panic!("{:?}", state.values("k"));
        };
        assert_eq!(
            (&*shown.content.bytes, shown.written_ms),
            (&b"later"[..], 3_600_001)
        );
    }

    #[test]
    fn equal_values_show_as_one_and_clients_leave_at_most_sixteen() {
        let mut state = MultiState::default();
        put(&mut state, 1, "same", None, 1);
        put(&mut state, 2, "same", Some(Vec::new()), 2);
        assert_eq!((state.values("k").len(), state.conflicts()), (2, 0));
        for n in 3..=MAX_VALUES as u64 {
            put(&mut state, n, &n.to_string(), Some(Vec::new()), n);
        }
        assert_eq!(
            (state.values("k").len(), state.conflicts()),
            (MAX_VALUES, 1)
        );
        let write = MultiWrite {
            key: TextKey::try_from("k").unwrap(),
            context: Some(Vec::new()),
            content: Some(state.values("k")[0].content.clone()),
        };
        let refused = state.change(ChangeId { run: 7, n: 17 }, write, 1);
        assert_eq!(refused, Err(WriteRefusal::TooManyValues(MAX_VALUES + 1)));
        put(&mut state, 17, "all", None, 1);
        assert_eq!((state.values("k").len(), state.conflicts()), (1, 0));
    }
}
