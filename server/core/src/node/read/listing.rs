//! Pinned state views, so that all pages of a listing come from the same revision.
//!
//! Defines the page cursor and which revisions stay pinned. Pins are local and in memory: a restart
//! loses them, and another node accepts a cursor only while it is at the same revision.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use conclave_shared::{ReadLevel, limits};
use conclave_state::Key;
use conclave_state::StateView;

use crate::node::{Answer, AnswerMeta};

/// Maximum views kept; the least recently used is evicted.
pub(crate) const MAX_PINS: usize = 64;
/// How long a view stays pinned after its last use.
pub(crate) const PIN_TTL: Duration = Duration::from_secs(60);

const CURSOR_FORMAT: u8 = 1;
const PAST_CURSOR_FORMAT: u8 = 2;

/// A page cursor: a revision and the first entry of the next page.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cursor {
    pub revision: u64,
    pub start: Key,
    /// The listing reads history, so any node can continue it.
    pub is_past: bool,
}

impl Cursor {
    /// Returns the opaque text that clients hand back.
    #[must_use]
    pub fn encode(&self) -> String {
        let mut bytes = Vec::with_capacity(9 + self.start.len());
        bytes.push(if self.is_past {
            PAST_CURSOR_FORMAT
        } else {
            CURSOR_FORMAT
        });
        bytes.extend_from_slice(&self.revision.to_be_bytes());
        bytes.extend_from_slice(self.start.as_bytes());
        BASE64_URL_SAFE_NO_PAD.encode(bytes)
    }

    /// Returns `None` when `text` was not made by [`encode`](Self::encode).
    #[must_use]
    pub fn decode(text: &str) -> Option<Self> {
        if text.len() > 2 * limits::LONG_KEY_BYTES {
            return None;
        }
        let bytes = BASE64_URL_SAFE_NO_PAD.decode(text).ok()?;
        let (format, rest) = bytes.split_first()?;
        let (revision, start) = rest.split_first_chunk::<8>()?;
        let is_past = *format == PAST_CURSOR_FORMAT;
        if *format != CURSOR_FORMAT && !is_past {
            return None;
        }
        let start = Key::bound(start);
        Some(Self {
            revision: u64::from_be_bytes(*revision),
            start,
            is_past,
        })
    }
}

/// The pinned views. Callers pass in the current time.
#[derive(Debug, Default)]
pub struct Pins(Mutex<Vec<Pin>>);

#[derive(Debug)]
struct Pin {
    view: Arc<StateView>,
    meta: AnswerMeta,
    pinned_at: Instant,
    used_at: Instant,
}

impl Pins {
    /// Pins the view that a listing's first page was read from. `now` must be taken before that
    /// read, so that later pages never understate the view's age.
    pub fn keep(&self, answer: &Answer<Arc<StateView>>, now: Instant) {
        let revision = answer.value.state.revision();
        let mut pins = self.lock();
        if let Some(pin) = pins.iter_mut().find(|pin| pin.revision() == revision) {
            pin.used_at = now;
            return;
        }
        if pins.len() >= MAX_PINS {
            let oldest = (0..pins.len()).min_by_key(|i| pins[*i].used_at);
            oldest.map(|i| pins.swap_remove(i));
        }
        let (view, meta) = (answer.value.clone(), answer.meta.clone());
        pins.push(Pin {
            view,
            meta,
            pinned_at: now,
            used_at: now,
        });
    }

    /// Returns the pinned view of a revision, marked `stale` and with its current age.
    pub fn find(&self, revision: u64, now: Instant) -> Option<Answer<Arc<StateView>>> {
        let mut pins = self.lock();
        let pin = pins.iter_mut().find(|pin| pin.revision() == revision)?;
        pin.used_at = now;
        let mut meta = pin.meta.clone();
        let age = now.saturating_duration_since(pin.pinned_at);
        meta.last_contact = meta.last_contact.map(|before| before + age);
        meta.level = ReadLevel::Stale;
        Some(Answer {
            value: pin.view.clone(),
            meta,
        })
    }

    /// Drops the views that have not been used for [`PIN_TTL`]. May block: dropping the last
    /// reference to a view frees all data overwritten since the view was taken.
    pub fn sweep(&self, now: Instant) {
        let is_unused = |pin: &mut Pin| now.saturating_duration_since(pin.used_at) >= PIN_TTL;
        let unused: Vec<_> = self.lock().extract_if(.., is_unused).collect();
        // Dropped outside the lock, so that listings are not blocked.
        drop(unused);
    }

    /// Returns how many views are kept.
    #[must_use]
    pub fn len(&self) -> usize {
        self.lock().len()
    }

    /// Returns true when no view is kept.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Vec<Pin>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Pin {
    fn revision(&self) -> u64 {
        self.view.state.revision()
    }
}

#[cfg(test)]
mod tests {
    use conclave_state::State;

    use super::*;
    use crate::node::Timing;

    fn answer(revision: u64) -> Answer<Arc<StateView>> {
        let meta = AnswerMeta {
            revision,
            level: ReadLevel::Consistent,
            term: 1,
            applied_index: revision,
            log_time_ms: 0,
            served_by: "node0".into(),
            leader: None,
            last_contact: Some(Duration::from_millis(5)),
            forwarded: false,
            request_id: None,
            replayed: false,
            timing: Timing::default(),
        };
        let state = State::restore(revision, 0, 0);
        Answer {
            value: Arc::new(StateView {
                state,
                applied_index: revision,
                applied_term: 1,
                ..StateView::default()
            }),
            meta,
        }
    }

    #[test]
    fn a_cursor_survives_its_text_and_garbage_does_not_parse() {
        let cursor = Cursor {
            revision: u64::MAX,
            start: Key::bound(b"a/\xff \n"),
            is_past: true,
        };
        assert_eq!(Cursor::decode(&cursor.encode()), Some(cursor));
        for garbage in ["", "!", "AAAA", "AQ", "AwAAAAAAAAAB", &"A".repeat(9_999)] {
            assert_eq!(Cursor::decode(garbage), None, "{garbage}");
        }
    }

    #[test]
    fn a_view_is_kept_until_it_was_unused_for_a_minute() {
        let (pins, start) = (Pins::default(), conclave_base::runtime::clock::now());
        pins.keep(&answer(7), start);
        assert!(pins.find(7, start + PIN_TTL / 2).is_some());
        let found = pins.find(7, start + PIN_TTL).unwrap();
        assert_eq!(found.meta.level, ReadLevel::Stale);
        assert_eq!(
            found.meta.last_contact,
            Some(PIN_TTL + Duration::from_millis(5))
        );
        assert!(pins.find(8, start).is_none());
        pins.sweep(start + PIN_TTL * 2);
        assert!(pins.is_empty());
    }

    #[test]
    fn the_view_unused_for_longest_makes_room() {
        let (pins, start) = (Pins::default(), conclave_base::runtime::clock::now());
        for revision in 0..MAX_PINS as u64 {
            pins.keep(&answer(revision), start + Duration::from_millis(revision));
        }
        assert!(pins.find(0, start + Duration::from_secs(1)).is_some());
        pins.keep(&answer(1_000), start + Duration::from_secs(2));
        assert_eq!(pins.len(), MAX_PINS);
        assert!(
            pins.find(0, start + Duration::from_secs(2)).is_some(),
            "a recently used view is not evicted"
        );
        assert!(pins.find(1, start + Duration::from_secs(2)).is_none());
    }
}
