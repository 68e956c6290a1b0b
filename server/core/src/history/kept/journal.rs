//! The files of the kept changes: numbered frames in the segments of `history/kept`.
//!
//! ```text
//! length u32 │ CRC-32 u32 │ number, since, upto, action        little-endian, then postcard
//! ```
//!
//! A start replays the frames. A missing number may have been a removal, so it voids all before it.

use std::io;

use conclave_base::util::encoding;
use serde::{Deserialize, Serialize};

use super::KeptChange;
use crate::history::PULL_BYTES;
use crate::history::page::damaged;
use crate::history::segments::{SegmentOffset, Segments};

const FRAME_HEAD_BYTES: usize = 8;
/// What a frame adds to its change at most.
pub(super) const MAX_FRAMING_BYTES: usize = FRAME_HEAD_BYTES + 31;

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum KeptAction {
    /// Only raises `upto`.
    Advance,
    /// Removes the change of the key with this hash.
    Remove(u64),
    Keep(KeptChange),
}

/// The revisions that the journal has seen trimmed: all after `since`, up to and including `upto`.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct KeptCoverage {
    pub(super) since: u64,
    pub(super) upto: u64,
}

#[derive(Serialize, Deserialize)]
struct KeptFrame {
    number: u64,
    coverage: KeptCoverage,
    action: KeptAction,
}

impl KeptFrame {
    /// Decodes the first frame, and returns its size; `None` if it is torn or damaged.
    fn take(bytes: &[u8]) -> Option<(Self, usize)> {
        let (length, rest) = bytes.split_first_chunk()?;
        let (crc, rest) = rest.split_first_chunk()?;
        let body = rest.get(..u32::from_le_bytes(*length) as usize)?;
        let is_intact = crc32fast::hash(body) == u32::from_le_bytes(*crc);
        let frame = is_intact.then(|| postcard::from_bytes(body))?.ok()?;
        Some((frame, FRAME_HEAD_BYTES + body.len()))
    }
}

#[derive(Debug)]
pub(super) struct KeptJournal {
    pub(super) segments: Segments,
    pub(super) coverage: KeptCoverage,
    /// The number of the last frame.
    number: u64,
    /// The frames that are not written yet.
    pending: Vec<u8>,
}

impl KeptJournal {
    pub(super) fn new(segments: Segments) -> Self {
        Self {
            segments,
            coverage: KeptCoverage::default(),
            number: 0,
            pending: Vec::new(),
        }
    }

    /// Passes each action to `apply`, with its position and size, and whether frames are missing before it.
    pub(super) fn replay(
        &mut self,
        mut apply: impl FnMut(KeptAction, (SegmentOffset, u64), bool),
    ) -> io::Result<()> {
        let mut since = u64::MAX;
        for (segment, size) in self.segments.sizes() {
            let start = SegmentOffset { segment, offset: 0 };
            let bytes = self
                .segments
                .read(start, size as usize)?
                .unwrap_or_default();
            let mut offset = 0;
            while let Some((frame, size)) = KeptFrame::take(&bytes[offset..]) {
                let follows_gap = frame.number != self.number + 1;
                apply(
                    frame.action,
                    (start.after(offset), size as u64),
                    follows_gap,
                );
                since = since.min(frame.coverage.since);
                self.coverage = KeptCoverage {
                    since,
                    ..frame.coverage
                };
                (self.number, offset) = (frame.number, offset + size);
            }
        }
        // A frame behind a torn one would not be found.
        self.segments.sync()?;
        self.segments.begin_next()
    }

    /// Returns the frame's position and size. It can be read after [`Self::flush`].
    pub(super) fn append(&mut self, action: KeptAction) -> io::Result<(SegmentOffset, u64)> {
        if self.pending.len() >= PULL_BYTES {
            self.flush()?;
        }
        self.number += 1;
        let frame = KeptFrame {
            number: self.number,
            coverage: self.coverage,
            action,
        };
        let start = self.pending.len();
        self.pending.resize(start + FRAME_HEAD_BYTES, 0);
        encoding::append(&frame, &mut self.pending)?;
        let (head, body) = self.pending[start..].split_at_mut(FRAME_HEAD_BYTES);
        let numbers = [body.len() as u32, crc32fast::hash(body)];
        head.copy_from_slice(numbers.map(u32::to_le_bytes).as_flattened());
        let bytes = (self.pending.len() - start) as u64;
        Ok((self.segments.next_position()?.after(start), bytes))
    }

    pub(super) fn flush(&mut self) -> io::Result<()> {
        if !self.pending.is_empty() {
            self.segments.append(&std::mem::take(&mut self.pending))?;
            // A power cut must lose only the journal's end, which a start can repeat.
            if self.segments.is_full() {
                self.segments.sync()?;
            }
        }
        Ok(())
    }

    pub(super) fn read(&self, position: SegmentOffset, bytes: u64) -> io::Result<KeptChange> {
        let bytes = self.segments.read(position, bytes as usize)?;
        match bytes.and_then(|it| Some(KeptFrame::take(&it)?.0.action)) {
            Some(KeptAction::Keep(change)) => Ok(change),
            _ => Err(damaged("a kept change is damaged")),
        }
    }

    /// Deletes all frames, and goes on after revision `upto`.
    pub(super) fn clear(&mut self, upto: u64) -> io::Result<()> {
        self.coverage = KeptCoverage { since: upto, upto };
        self.pending.clear();
        // The skipped number voids a file that cannot be deleted yet.
        self.number += 1;
        self.segments.remove_before(u64::MAX)
    }
}
