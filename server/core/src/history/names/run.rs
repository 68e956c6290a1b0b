//! A run holds the postings of consecutive pages. It is collected in memory, then sorted by name and
//! appended to the segments.
//!
//! ```text
//! block │ block │ … │ directory        a block: (name, posting) × 128
//! ```

use std::io;
use std::ops::Range;

use conclave_base::util::encoding;
use conclave_state::Key;
use serde::{Deserialize, Serialize};

use super::posting::{self, Posting, PostingQuery};
use crate::events::NameRange;
use crate::history::page::{PageRecord, damaged};
use crate::history::segments::{SegmentOffset, Segments};
use crate::history::stored::StoredSet;

/// A run is stored when it has reached one of these sizes.
const RUN_POSTINGS: usize = if cfg!(test) { 200 } else { 8_192 };
const RUN_NAME_BYTES: usize = 1 << 20;
const RUN_PAGE_BYTES: usize = 16 << 20;
const BLOCK_POSTINGS: usize = if cfg!(test) { 8 } else { 128 };

/// Receives a posting and its name. Returns false if it wants no higher name.
pub(super) type PostingVisitor<'a> = &'a mut dyn FnMut(&[u8], &Posting) -> bool;

/// A run has a posting for every change after revision `after`, up to and including `last`.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(in crate::history) struct RunCoverage {
    pub(in crate::history) after: u64,
    pub(in crate::history) last: u64,
    /// The revision of the run's newest restore that skipped revisions, or 0.
    pub(in crate::history) restored_at: u64,
}

/// A run in memory, in revision order.
#[derive(Debug, Default)]
pub(super) struct OpenRun {
    pub(super) coverage: RunCoverage,
    names: Vec<u8>,
    postings: Vec<(Range<u32>, Posting)>,
    page_bytes: usize,
}

#[derive(Debug, Serialize, Deserialize)]
struct BlockSummary {
    first_name: Key,
    kinds: u8,
    oldest_replaced: Option<u64>,
    /// The block's position in the run.
    extent: Range<u32>,
    crc: u32,
}

/// A stored run's entry in sled.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct RunRecord {
    segment: u64,
    offset: u64,
    directory: Range<u32>,
    crc: u32,
}

/// The directory of a stored run.
#[derive(Debug)]
pub(super) struct StoredRun {
    pub(super) coverage: RunCoverage,
    pub(super) record: RunRecord,
    blocks: Vec<BlockSummary>,
}

impl OpenRun {
    pub(super) fn after(revision: u64) -> Self {
        let mut run = Self::default();
        (run.coverage.after, run.coverage.last) = (revision, revision);
        run
    }

    /// Adds the next page.
    pub(super) fn add(
        &mut self,
        page: &PageRecord,
        mut body: &[u8],
        sets: &[StoredSet],
    ) -> io::Result<()> {
        let mut position = page.position;
        self.page_bytes += body.len();
        for set in sets {
            let bytes = posting::describe(set, body, position, |name, posting| {
                let start = self.names.len() as u32;
                self.names.extend_from_slice(name);
                self.postings
                    .push((start..self.names.len() as u32, posting));
            })?;
            body = body.get(bytes..).unwrap_or_default();
            position.offset += bytes as u64;
            if set.head.is_restore() {
                self.coverage.restored_at = set.head.revision;
            }
        }
        if !body.is_empty() || page.header.after > self.coverage.last {
            return Err(damaged(format!("page {} cannot be indexed", page.first)));
        }
        self.coverage.last = page.header.last;
        Ok(())
    }

    pub(super) const fn is_full(&self) -> bool {
        self.postings.len() >= RUN_POSTINGS
            || self.names.len() >= RUN_NAME_BYTES
            || self.page_bytes >= RUN_PAGE_BYTES
    }

    fn postings_after(&self, revision: u64) -> impl Iterator<Item = (&[u8], &Posting)> {
        let rest = &self.postings[self
            .postings
            .partition_point(|(_, it)| it.revision <= revision)..];
        rest.iter()
            .map(|(name, posting)| (&self.names[name.start as usize..name.end as usize], posting))
    }

    pub(super) fn visit(&self, query: &PostingQuery<'_>, visit: PostingVisitor<'_>) {
        for (name, posting) in self
            .postings_after(query.after)
            .take_while(|(_, it)| it.revision <= query.upto)
        {
            if query.selects(posting) && query.ranges.iter().any(|range| range.contains(name)) {
                visit(name, posting);
            }
        }
    }

    /// Appends the run to the segments. The caller holds the writer's lock.
    pub(super) fn store(&self, segments: &Segments) -> io::Result<StoredRun> {
        let mut sorted: Vec<_> = self.postings_after(0).collect();
        sorted.sort_unstable_by_key(|(name, _)| *name);
        let mut bytes = Vec::new();
        let mut blocks = Vec::with_capacity(sorted.len().div_ceil(BLOCK_POSTINGS));
        for block in sorted.chunks(BLOCK_POSTINGS) {
            let start = bytes.len();
            for (name, posting) in block {
                // serde would write a slice byte by byte.
                encoding::append(&name.len(), &mut bytes)?;
                bytes.extend_from_slice(name);
                encoding::append(posting, &mut bytes)?;
            }
            blocks.push(BlockSummary {
                first_name: Key::bound(block[0].0),
                kinds: block.iter().fold(0, |kinds, (_, it)| kinds | it.kind),
                oldest_replaced: block.iter().filter_map(|(_, it)| it.replaces).min(),
                extent: start as u32..bytes.len() as u32,
                crc: crc32fast::hash(&bytes[start..]),
            });
        }
        let (coverage, start) = (self.coverage, bytes.len());
        encoding::append(&(coverage, &blocks), &mut bytes)?;
        let SegmentOffset { segment, offset } = segments.append(&bytes)?;
        let record = RunRecord {
            segment,
            offset,
            directory: start as u32..bytes.len() as u32,
            crc: crc32fast::hash(&bytes[start..]),
        };
        Ok(StoredRun {
            coverage,
            record,
            blocks,
        })
    }
}

impl RunRecord {
    /// Returns `None` if this part of the run is missing, unreadable or damaged.
    fn read(&self, segments: &Segments, extent: &Range<u32>, crc: u32) -> Option<Vec<u8>> {
        let (segment, offset) = (self.segment, self.offset + u64::from(extent.start));
        let bytes = segments
            .read(SegmentOffset { segment, offset }, extent.len())
            .ok()??;
        (crc32fast::hash(&bytes) == crc).then_some(bytes)
    }
}

impl StoredRun {
    /// Returns `None` if the record's run is not in the segments, as after a crash.
    pub(super) fn load(segments: &Segments, record: &[u8]) -> Option<Self> {
        let record: RunRecord = postcard::from_bytes(record).ok()?;
        let directory = record.read(segments, &record.directory, record.crc)?;
        let (coverage, blocks) = postcard::from_bytes(&directory).ok()?;
        Some(Self {
            coverage,
            record,
            blocks,
        })
    }

    fn blocks_of<'a>(
        &'a self,
        query: &'a PostingQuery<'_>,
        range: &'a NameRange,
    ) -> impl Iterator<Item = &'a BlockSummary> {
        let below = self
            .blocks
            .partition_point(|it| range.starts_above(&it.first_name));
        self.blocks[below.saturating_sub(1)..]
            .iter()
            .take_while(|it| range.end.is_above(&it.first_name))
            .filter(|it| query.admits(it.kinds, it.oldest_replaced))
    }

    /// Returns true if so much matches that scanning the pages is faster. A reader decodes all
    /// matching blocks again for each of its small batches.
    pub(super) fn is_dense(&self, query: &PostingQuery<'_>) -> bool {
        let inner_blocks = |range| self.blocks_of(query, range).skip(1).count();
        query.ranges.iter().map(inner_blocks).sum::<usize>()
            > self.blocks.len().max(RUN_POSTINGS / BLOCK_POSTINGS) / 8
    }

    /// Visits the selected postings in name order. Returns `None` if a block cannot be read.
    pub(super) fn visit(
        &self,
        segments: &Segments,
        query: &PostingQuery<'_>,
        visit: PostingVisitor<'_>,
    ) -> Option<()> {
        for range in query.ranges {
            for block in self.blocks_of(query, range) {
                let bytes = self.record.read(segments, &block.extent, block.crc)?;
                let mut rest = &bytes[..];
                while !rest.is_empty() {
                    let ((name, posting), left) =
                        postcard::take_from_bytes::<(&[u8], Posting)>(rest).ok()?;
                    if !range.end.is_above(name) {
                        break;
                    }
                    if query.selects(&posting)
                        && !range.starts_above(name)
                        && !visit(name, &posting)
                    {
                        return Some(());
                    }
                    rest = left;
                }
            }
        }
        Some(())
    }
}
