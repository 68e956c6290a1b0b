//! The replication protocol of multi-master keys, without I/O: `network::multi` has the
//! connections.
//!
//! Each node dials every other member and sends changes; the receiver reports its progress per run.
//! A *run* is the sequence of changes that one node makes between two restarts. A node sends its
//! own run at once, and relays another run only when the receiver's progress in it stalls. So a
//! healthy cluster sends nothing twice, and changes still get around a broken link. If a needed
//! change is no longer buffered, or the backlog would pile up values of one key, the receiver gets
//! a full copy of the state.

use std::collections::{BTreeMap, HashMap};
use std::ops::Bound;
use std::sync::Arc;
use std::time::{Duration, Instant};

use conclave_state::TextKey;
use serde::{Deserialize, Serialize};

use super::recent::MultiView;
use super::state::{ChangeId, MultiChange, MultiState, Sibling, StateCopy};

/// Frame size limit, bytes; a single change may exceed it.
const FRAME_BYTES: usize = 256 << 10;
/// How long a receiver must make no progress in another node's run before this node relays that
/// run.
const RELAY_DELAY: Duration = Duration::from_secs(1);
/// Limit on the values of one key that a run's backlog may leave on the receiver.
const MAX_BACKLOG_VALUES: u64 = 256;

/// A message from the receiver of changes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum PeerReport {
    /// The receiver's last change in each run. The first report has all runs, later reports only
    /// updates.
    Seen(Vec<(u64, u64)>),
    /// The receiver is ready for a full copy of the state.
    Copy,
}

/// A message from the sender of changes. Add new variants only at the end.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SyncMessage {
    Changes(Vec<Arc<MultiChange>>),
    /// The receiver lacks this change, which will not be sent, so it needs a full copy.
    Behind(ChangeId),
    /// Starts a full copy of the state.
    Start {
        seen: Vec<(u64, u64)>,
        early: Vec<ChangeId>,
    },
    Part {
        /// The change ids of all values in this part, grouped by run.
        names: Vec<(u64, Vec<u64>)>,
        /// Those values that the receiver may lack.
        values: Vec<(TextKey, Sibling)>,
    },
    End,
}

/// What is to be sent next.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NextBatch {
    Changes(Vec<Arc<MultiChange>>),
    Behind(ChangeId),
    Nothing,
}

/// The sender's state for one connection: the reported and the sent progress of each run.
#[derive(Debug, Default)]
pub struct Outbox {
    known: BTreeMap<u64, u64>,
    sent: BTreeMap<u64, u64>,
    /// For each run in which the receiver is behind: its reported progress, and when that last
    /// changed.
    still: BTreeMap<u64, (u64, Instant)>,
    /// Nothing is sent before the receiver's first report.
    has_first_report: bool,
    /// A report has arrived since the last `Behind` was sent.
    has_new_report: bool,
}

fn last(of: &BTreeMap<u64, u64>, run: u64) -> u64 {
    of.get(&run).copied().unwrap_or(0)
}

/// Returns whether the changes of a run, from `first` to number `top`, would leave the receiver
/// with more than [`MAX_BACKLOG_VALUES`] values of one key. Runs are sent one by one, so a value that another run
/// has replaced stays until that run arrives, and each change costs time for all values of its key.
fn piles_up(view: &MultiView, first: ChangeId, top: u64) -> bool {
    if top - first.n < MAX_BACKLOG_VALUES {
        return false;
    }
    let mut added: HashMap<&str, u64> = HashMap::new();
    let backlog = view.recent.range(first..=ChangeId { n: top, ..first });
    backlog
        .map(|(_, change)| change)
        .filter(|change| !change.replaces.iter().any(|name| name.run == first.run))
        .any(|change| {
            let count = added.entry(&change.key).or_default();
            *count += 1;
            *count > MAX_BACKLOG_VALUES
        })
}

impl Outbox {
    /// Records a progress report from the receiver.
    pub fn record_report(&mut self, seen: &[(u64, u64)]) {
        self.known.extend(seen.iter().copied());
        (self.has_first_report, self.has_new_report) = (true, true);
    }

    /// Returns the receiver's reported progress.
    #[must_use]
    pub const fn known(&self) -> &BTreeMap<u64, u64> {
        &self.known
    }

    /// Returns the next batch to send from this node's own run.
    pub fn next_own(&mut self, view: &MultiView, now: Instant) -> NextBatch {
        let own = view.run.map(|run| (run, view.state.last(run)));
        self.next_of(own.into_iter(), view, now)
    }

    /// Returns the next batch to send from any run.
    pub fn next(&mut self, view: &MultiView, now: Instant) -> NextBatch {
        self.next_of(view.state.seen(), view, now)
    }

    fn next_of(
        &mut self,
        runs: impl Iterator<Item = (u64, u64)>,
        view: &MultiView,
        now: Instant,
    ) -> NextBatch {
        let (mut changes, mut bytes, mut behind) = (Vec::new(), 0, None);
        if !self.has_first_report {
            return NextBatch::Nothing;
        }
        for (run, top) in runs {
            let known = last(&self.known, run);
            let mut at = known.max(last(&self.sent, run));
            if top <= at {
                self.still.remove(&run);
                continue;
            }
            if view.run != Some(run) && !self.is_stalled(run, known, now) {
                continue;
            }
            let first = ChangeId { run, n: at + 1 };
            if !view.recent.contains_key(&first) || piles_up(view, first, top) {
                if known >= at {
                    behind = behind.or(Some(first));
                }
                continue;
            }
            while let Some(change) = view.recent.get(&ChangeId { run, n: at + 1 }) {
                bytes += change.bytes();
                if bytes > FRAME_BYTES && !changes.is_empty() {
                    return NextBatch::Changes(changes);
                }
                at += 1;
                self.sent.insert(run, at);
                changes.push(change.clone());
            }
        }
        match behind {
            _ if !changes.is_empty() => NextBatch::Changes(changes),
            Some(name) if std::mem::take(&mut self.has_new_report) => NextBatch::Behind(name),
            _ => NextBatch::Nothing,
        }
    }

    fn is_stalled(&mut self, run: u64, known: u64, now: Instant) -> bool {
        let (reported, since) = self.still.entry(run).or_insert((known, now));
        if *reported != known {
            (*reported, *since) = (known, now);
        }
        now.saturating_duration_since(*since) >= RELAY_DELAY
    }
}

/// Splits a full copy of the state into frames. Values that the receiver has already seen (`known`)
/// are sent as change ids only.
#[derive(Debug)]
pub struct Frames {
    state: MultiState,
    known: BTreeMap<u64, u64>,
    cursor: CopyCursor,
}

#[derive(Debug)]
enum CopyCursor {
    Start,
    /// Resume after this key, or start at the first key if `None`.
    After(Option<TextKey>),
    End,
    Over,
}

impl Frames {
    #[must_use]
    pub const fn new(state: MultiState, known: BTreeMap<u64, u64>) -> Self {
        Self {
            state,
            known,
            cursor: CopyCursor::Start,
        }
    }

    fn part(&self, after: Option<&TextKey>) -> (SyncMessage, Option<TextKey>) {
        let from = after.map_or(Bound::Unbounded, |key| Bound::Excluded(&**key));
        let mut names: BTreeMap<u64, Vec<u64>> = BTreeMap::new();
        let (mut values, mut bytes, mut end) = (Vec::new(), 0, None);
        for (key, all) in self.state.range(from) {
            for value in all {
                let ChangeId { run, n } = value.name;
                names.entry(run).or_default().push(n);
                bytes += size_of::<u64>();
                if n > last(&self.known, run) {
                    bytes += key.len() + value.content.bytes.len();
                    values.push((key.clone(), value.clone()));
                }
            }
            if bytes >= FRAME_BYTES {
                end = Some(key.clone());
                break;
            }
        }
        let names = names.into_iter().collect();
        (SyncMessage::Part { names, values }, end)
    }
}

impl Iterator for Frames {
    type Item = SyncMessage;

    fn next(&mut self) -> Option<SyncMessage> {
        let (frame, cursor) = match &self.cursor {
            CopyCursor::Start => {
                let StateCopy { seen, early, .. } = self.state.frame();
                (SyncMessage::Start { seen, early }, CopyCursor::After(None))
            }
            CopyCursor::After(after) => match self.part(after.as_ref()) {
                (part, Some(end)) => (part, CopyCursor::After(Some(end))),
                (part, None) => (part, CopyCursor::End),
            },
            CopyCursor::End => (SyncMessage::End, CopyCursor::Over),
            CopyCursor::Over => return None,
        };
        self.cursor = cursor;
        Some(frame)
    }
}

impl StateCopy {
    /// Adds a part of a copy.
    pub fn add(&mut self, names: Vec<(u64, Vec<u64>)>, values: Vec<(TextKey, Sibling)>) {
        let names = names.into_iter();
        let names = names.flat_map(|(run, all)| all.into_iter().map(move |n| ChangeId { run, n }));
        self.names.extend(names);
        self.values.extend(values);
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use conclave_base::runtime::clock;
    use conclave_state::shared;

    use super::*;
    use crate::multi::recent::ViewWriter;
    use crate::multi::state::{Content, MultiWrite};

    /// Returns the first batch for an empty receiver after 2,000 writes through `runs` nodes in turn.
    fn first_batch(runs: u64, keys: u64) -> NextBatch {
        let mut writer = ViewWriter::default();
        for at in 0..2_000 {
            let write = MultiWrite {
                key: TextKey::try_from(format!("key-{}", at % keys).as_str()).unwrap(),
                context: None,
                content: Some(Content {
                    bytes: Bytes::from(at.to_string()),
                    content_type: shared("text/plain"),
                }),
            };
            let (run, n) = (at % runs, at / runs + 1);
            let change = writer.view.state.change(ChangeId { run, n }, write, at);
            writer.take(&Arc::new(change.unwrap())).unwrap();
        }
        writer.view.run = Some(0);
        let mut outbox = Outbox::default();
        outbox.record_report(&[]);
        outbox.next(&writer.view, clock::now())
    }

    #[test]
    fn a_backlog_that_piles_up_values_is_replaced_by_a_copy() {
        let first = ChangeId { run: 0, n: 1 };
        assert_eq!(first_batch(2, 3), NextBatch::Behind(first));
        for (runs, keys) in [(1, 3), (2, 101)] {
            let batch = first_batch(runs, keys);
            assert!(matches!(batch, NextBatch::Changes(_)), "{runs} {keys}");
        }
    }

    #[test]
    fn a_copy_in_several_parts_is_the_state() {
        const VALUES: u64 = 8;
        let mut state = MultiState::default();
        for n in 1..=VALUES {
            let write = MultiWrite {
                key: TextKey::try_from(format!("key-{n}").as_str()).unwrap(),
                context: None,
                content: Some(Content {
                    bytes: Bytes::from(vec![b'x'; FRAME_BYTES / 3]),
                    content_type: shared("text/plain"),
                }),
            };
            let change = state.change(ChangeId { run: 7, n }, write, n).unwrap();
            state.take(&change).unwrap();
        }
        let frames: Vec<_> = Frames::new(state.clone(), [(7, 2)].into()).collect();
        let parts = frames.len() - 2;
        assert!((2..=4).contains(&parts), "{parts} parts");
        assert_eq!(frames.last(), Some(&SyncMessage::End));
        let mut copy = StateCopy::default();
        for frame in frames {
            match frame {
                SyncMessage::Start { seen, early } => (copy.seen, copy.early) = (seen, early),
                SyncMessage::Part { names, values } => copy.add(names, values),
                SyncMessage::Changes(_) | SyncMessage::Behind(_) | SyncMessage::End => {}
            }
        }
        assert_eq!(copy.names.len() as u64, VALUES);
        assert_eq!(copy.values.len() as u64, VALUES - 2, "the receiver has two");
    }
}
