//! The history store: an index, the pages it points to, and the kept changes.

use std::io;
use std::path::Path;

use parking_lot::Mutex;

use super::Limits;
use super::index::Index;
use super::kept::KeptChanges;
use super::names::NameIndex;
use super::segments::Segments;

/// Folders of the pages and of the kept changes, beside sled's files.
const PAGES: &str = "pages";
const KEPT: &str = "kept";

#[derive(Debug)]
pub(super) struct Store {
    pub(super) index: Index,
    pub(super) segments: Segments,
    pub(super) names: NameIndex,
    pub(super) kept: Mutex<KeptChanges>,
}

impl Store {
    /// Opens the files beside an index, whose format must be the present one.
    ///
    /// # Errors
    ///
    /// The disk fails, or a file is damaged.
    pub(super) fn open(path: &Path, index: Index, limits: Limits) -> io::Result<Self> {
        let kept = Segments::open(&path.join(KEPT), limits.kept_segment_bytes())?;
        Ok(Self {
            index,
            segments: Segments::open(&path.join(PAGES), limits.segment_bytes())?,
            names: NameIndex::default(),
            kept: KeptChanges::new(kept).into(),
        })
    }

    pub(super) fn in_memory(limits: Limits) -> Self {
        let kept = Segments::in_memory(limits.kept_segment_bytes());
        Self {
            index: Index::in_memory(),
            segments: Segments::in_memory(limits.segment_bytes()),
            names: NameIndex::default(),
            kept: KeptChanges::new(kept).into(),
        }
    }

    /// Returns the size on disk or in memory, bytes.
    pub(super) fn size(&self) -> io::Result<u64> {
        Ok(self.index.size()? + self.segments.size() + self.kept.lock().size())
    }

    /// Deletes the segments before `number`, whose pages are trimmed.
    pub(super) fn remove_before(&self, number: u64) -> io::Result<()> {
        if self.segments.size_between(0, number) > 0 {
            self.kept.lock().attempt(0, KeptChanges::sync)?;
        }
        self.segments.remove_before(number)
    }
}
