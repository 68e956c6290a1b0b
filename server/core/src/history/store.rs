//! The history store: an index and the pages it points to.

use std::io;
use std::path::Path;

use super::index::Index;
use super::names::NameIndex;
use super::segments::Segments;

/// Folder of the segments, beside sled's files.
const PAGES: &str = "pages";

#[derive(Debug)]
pub(super) struct Store {
    pub(super) index: Index,
    pub(super) segments: Segments,
    pub(super) names: NameIndex,
}

impl Store {
    /// Opens the store in a directory. May panic: use [`super::index::guarded`].
    ///
    /// # Errors
    ///
    /// The disk fails, or a file is damaged.
    pub(super) fn open(path: &Path, segment_bytes: u64) -> io::Result<Self> {
        Ok(Self {
            index: Index::open(path)?,
            segments: Segments::open(&path.join(PAGES), segment_bytes)?,
            names: NameIndex::default(),
        })
    }

    pub(super) fn in_memory(segment_bytes: u64) -> Self {
        Self {
            index: Index::in_memory(),
            segments: Segments::in_memory(segment_bytes),
            names: NameIndex::default(),
        }
    }

    /// Returns the size on disk or in memory, bytes.
    pub(super) fn size(&self) -> io::Result<u64> {
        Ok(self.index.size()? + self.segments.size())
    }
}
