//! Sends the matching keys and locks of one view in small parts, after a reset.

use std::sync::Arc;

use conclave_state::{Key, Lock, LockName, Record, StateView};

use super::batch_size::SMALL_BYTES;
use crate::events::{ChangeKind, Filter};

/// A part ends at this many keys or holders, or when this many keys were looked at for it.
const MAX_PART_ENTRIES: usize = 64;
const MAX_WALKED_KEYS: usize = 1_024;

/// One part of the state, sorted by name.
#[derive(Debug, Default)]
pub struct StatePart {
    pub revision: u64,
    pub log_time_ms: u64,
    pub keys: Vec<(Key, Arc<Record>)>,
    pub locks: Vec<(LockName, Lock)>,
}

/// An immutable view of the state, sent in parts.
pub(super) struct StateCursor {
    pub(super) view: StateView,
    /// The key at which the next part starts; `None` once all keys are sent.
    keys_from: Option<Key>,
    locks_from: Option<String>,
}

impl StateCursor {
    pub(super) fn new(view: StateView, filter: &Filter) -> Self {
        Self {
            view,
            keys_from: filter.has(ChangeKind::Put).then_some(Key::LEAST),
            locks_from: filter.has(ChangeKind::Lock).then(String::new),
        }
    }

    /// Returns `None` after the last part.
    pub(super) fn next_part(&mut self, filter: &Filter) -> Option<StatePart> {
        let state = &self.view.state;
        let mut part = StatePart {
            revision: state.revision(),
            log_time_ms: state.log_time_ms(),
            ..StatePart::default()
        };
        if let Some(from) = self.keys_from.take() {
            let mut bytes = 0;
            let keys = filter
                .ranges()
                .iter()
                .flat_map(|range| state.span(&range.rest(from.as_bytes())));
            for (walked, (key, record)) in keys.enumerate() {
                if walked == MAX_WALKED_KEYS
                    || part.keys.len() == MAX_PART_ENTRIES
                    || bytes > SMALL_BYTES
                {
                    self.keys_from = Some(key.clone());
                    break;
                }
                if filter.has_name(key) {
                    bytes += record.value.len();
                    part.keys.push((key.clone(), record.clone()));
                }
            }
            return Some(part);
        }
        let from = self.locks_from.take()?;
        let mut holders = 0;
        for (name, lock) in state.locks().from(&from) {
            if holders >= MAX_PART_ENTRIES {
                self.locks_from = Some(name.to_string());
                break;
            }
            if filter.has_name(name.as_bytes()) {
                holders += lock.holders.len();
                part.locks.push((name.clone(), lock.clone()));
            }
        }
        Some(part)
    }
}
