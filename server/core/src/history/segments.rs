//! Segments: numbered flat files that pages are appended to. Pages stay out of sled, which rewrites
//! values of this size several times as it splits and consolidates leaves.
//!
//! ```text
//! pages/0000000000000007    page │ page │ page
//! pages/0000000000000008    page │ page │ … the active segment
//! ```
//!
//! Segments are append-only. A segment is deleted once all its pages are trimmed, and no other page
//! refers to it (`references`).

use std::collections::{BTreeMap, VecDeque};
use std::fs::{self, File, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use conclave_base::platform::files::{self, FileExt as _};
use parking_lot::{Mutex, RwLock};
use serde::{Deserialize, Serialize};

use super::page::damaged;

/// The location of a page.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SegmentOffset {
    pub(super) segment: u64,
    pub(super) offset: u64,
}

impl SegmentOffset {
    pub(super) const fn after(self, bytes: usize) -> Self {
        let offset = self.offset + bytes as u64;
        Self { offset, ..self }
    }
}

/// The segment offset after the last page.
pub(super) type EndOffset = SegmentOffset;

/// Segments of one history. One writer at a time, any number of readers.
#[derive(Debug)]
pub(super) struct Segments {
    /// `None` for an in-memory history.
    folder: Option<PathBuf>,
    /// Segment size in bytes at which the next page starts a new segment.
    segment_bytes: u64,
    all: RwLock<BTreeMap<u64, Arc<Segment>>>,
    /// Where the pages ended when the last sync began.
    synced: RwLock<EndOffset>,
    /// The next segment number. Numbers are never reused, because a crash may bring back old index
    /// entries.
    next: AtomicU64,
    /// The files of removed segments that could not be deleted yet, oldest first.
    undeleted: Mutex<VecDeque<PathBuf>>,
}

#[derive(Debug)]
struct Segment {
    bytes: AtomicU64,
    content: SegmentData,
}

#[derive(Debug)]
enum SegmentData {
    File(File),
    Memory(RwLock<Vec<u8>>),
}

impl Segments {
    /// Opens the segments in a folder, creating the folder if needed.
    ///
    /// # Errors
    ///
    /// The disk fails, or the folder has a file that is not a segment.
    pub(super) fn open(folder: &Path, segment_bytes: u64) -> io::Result<Self> {
        fs::create_dir_all(folder)?;
        let mut all = BTreeMap::new();
        for entry in fs::read_dir(folder)? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            if name.starts_with('.') || files::is_added_by_system(name.as_ref()) {
                continue;
            }
            let number = u64::from_str_radix(&name, 16);
            let number =
                number.map_err(|_no_number| damaged(format!("`{name}` is not a segment")))?;
            let file =
                files::retry(|| OpenOptions::new().read(true).write(true).open(entry.path()))?;
            let bytes = AtomicU64::new(file.metadata()?.len());
            let content = SegmentData::File(file);
            all.insert(number, Arc::new(Segment { bytes, content }));
        }
        let next = all.keys().next_back().map_or(1, |newest| newest + 1);
        Ok(Self {
            folder: Some(folder.to_owned()),
            segment_bytes,
            all: RwLock::new(all),
            synced: RwLock::default(),
            next: AtomicU64::new(next),
            undeleted: Mutex::default(),
        })
    }

    pub(super) fn in_memory(segment_bytes: u64) -> Self {
        Self {
            folder: None,
            segment_bytes,
            all: RwLock::default(),
            synced: RwLock::default(),
            next: AtomicU64::new(1),
            undeleted: Mutex::default(),
        }
    }

    pub(super) fn has(&self, number: u64) -> bool {
        self.all.read().contains_key(&number)
    }

    /// Appends a page, and returns where it is. Not durable before [`Self::sync`].
    ///
    /// # Errors
    ///
    /// The disk fails; the segment must not be appended to again then.
    pub(super) fn append(&self, page: &[u8]) -> io::Result<SegmentOffset> {
        let (number, segment) = self.active()?;
        let offset = segment.bytes();
        match &segment.content {
            SegmentData::File(file) => file.write_all_at(page, offset)?,
            SegmentData::Memory(bytes) => bytes.write().extend_from_slice(page),
        }
        segment
            .bytes
            .store(offset + page.len() as u64, Ordering::Release);
        Ok(SegmentOffset {
            segment: number,
            offset,
        })
    }

    /// Returns where the next page will be.
    ///
    /// # Errors
    ///
    /// The disk fails.
    pub(super) fn next_position(&self) -> io::Result<SegmentOffset> {
        let (segment, active) = self.active()?;
        let offset = active.bytes();
        Ok(SegmentOffset { segment, offset })
    }

    fn active(&self) -> io::Result<(u64, Arc<Segment>)> {
        match self.newest() {
            Some((number, segment)) if segment.bytes() < self.segment_bytes.max(1) => {
                Ok((number, segment))
            }
            _ => self.create(),
        }
    }

    /// Returns true if the next page will begin a segment.
    pub(super) fn is_full(&self) -> bool {
        self.end().offset >= self.segment_bytes
    }

    /// Makes the next page the first of its segment.
    ///
    /// # Errors
    ///
    /// The disk fails.
    pub(super) fn begin_next(&self) -> io::Result<()> {
        if self.end().offset > 0 {
            self.create()?;
        }
        Ok(())
    }

    /// Reads a page; `None` when its segment is gone.
    ///
    /// # Errors
    ///
    /// The disk fails, or the segment ends before the page does.
    pub(super) fn read(
        &self,
        position: SegmentOffset,
        bytes: usize,
    ) -> io::Result<Option<Vec<u8>>> {
        let segment = self.all.read().get(&position.segment).cloned();
        let Some(segment) = segment else {
            return Ok(None);
        };
        let SegmentOffset {
            segment: at,
            offset,
        } = position;
        let short = || damaged(format!("segment {at} ends within a page"));
        if offset + bytes as u64 > segment.bytes() {
            return Err(short());
        }
        let mut page = vec![0; bytes];
        match &segment.content {
            SegmentData::File(file) => file.read_exact_at(&mut page, offset)?,
            SegmentData::Memory(content) => {
                let (content, from) = (content.read(), offset as usize);
                page.copy_from_slice(content.get(from..from + bytes).ok_or_else(short)?);
            }
        }
        Ok(Some(page))
    }

    /// Removes the segments numbered below `number`. A refused deletion is repeated by the next call.
    ///
    /// # Errors
    ///
    /// The disk fails.
    pub(super) fn remove_before(&self, number: u64) -> io::Result<()> {
        let mut undeleted = self.undeleted.lock();
        let was_refused = !undeleted.is_empty();
        let older: Vec<_> = self.all.write().extract_if(..number, |_, _| true).collect();
        undeleted.extend(
            older
                .into_iter()
                .filter_map(|(it, _)| Some(self.folder.as_ref()?.join(name(it)))),
        );
        while let Some(path) = undeleted.front() {
            match files::remove_once(path) {
                Err(error) if files::is_refused(&error) => {
                    if !was_refused {
                        tracing::warn!("cannot delete `{}` yet: {error}", path.display());
                    }
                    break;
                }
                removed => removed?,
            }
            undeleted.pop_front();
        }
        Ok(())
    }

    /// Makes the deletions of [`Self::remove_before`] durable.
    ///
    /// # Errors
    ///
    /// A deletion was refused, or the disk fails.
    pub(super) fn sync_deletions(&self) -> io::Result<()> {
        if let Some(path) = self.undeleted.lock().front() {
            let text = format!("`{}` cannot be deleted", path.display());
            return Err(io::Error::other(text));
        }
        self.folder.as_ref().map_or(Ok(()), files::sync_directory)
    }

    /// Removes the unsynced data after `end`. A missing segment counts as trimmed.
    ///
    /// # Errors
    ///
    /// The disk fails, or the segment is shorter than `end`.
    pub(super) fn cut(&self, end: EndOffset) -> io::Result<()> {
        self.next.fetch_max(end.segment + 1, Ordering::AcqRel);
        *self.synced.write() = end;
        while let Some((newest, segment)) = self.newest().filter(|(it, _)| *it >= end.segment) {
            if newest > end.segment || end.offset == 0 {
                self.remove(newest)?;
                continue;
            }
            if segment.bytes() < end.offset {
                return Err(damaged(format!("segment {newest} is truncated")));
            }
            if let SegmentData::File(file) = &segment.content {
                file.set_len(end.offset)?;
            }
            segment.bytes.store(end.offset, Ordering::Release);
            break;
        }
        Ok(())
    }

    pub(super) fn end(&self) -> EndOffset {
        let newest = self.newest();
        newest.map_or_else(EndOffset::default, |(segment, it)| EndOffset {
            segment,
            offset: it.bytes(),
        })
    }

    pub(super) fn unsynced_bytes(&self) -> u64 {
        let (synced, all) = (*self.synced.read(), self.all.read());
        let bytes: u64 = all.range(synced.segment..).map(|(_, it)| it.bytes()).sum();
        bytes.saturating_sub(synced.offset)
    }

    /// Syncs the appended pages. One caller at a time; the writer may go on.
    ///
    /// # Errors
    ///
    /// The disk fails.
    pub(super) fn sync(&self) -> io::Result<()> {
        let (from, end) = (self.synced.read().segment, self.end());
        let unsynced: Vec<_> = self
            .all
            .read()
            .range(from..)
            .map(|(_, it)| it.clone())
            .collect();
        for segment in unsynced {
            if let SegmentData::File(file) = &segment.content {
                file.sync_data()?;
            }
        }
        if let Some(folder) = self.folder.as_ref().filter(|_| end.segment != from) {
            files::sync_directory(folder)?;
        }
        *self.synced.write() = end;
        Ok(())
    }

    /// Returns the total size, bytes.
    pub(super) fn size(&self) -> u64 {
        self.size_between(0, u64::MAX)
    }

    /// Returns the size of the segments from number `first` on and before `end`, bytes.
    pub(super) fn size_between(&self, first: u64, end: u64) -> u64 {
        self.all
            .read()
            .range(first..end)
            .map(|(_, it)| it.bytes())
            .sum()
    }

    /// Returns the number and the size of each segment, oldest first.
    pub(super) fn sizes(&self) -> Vec<(u64, u64)> {
        let all = self.all.read();
        all.iter()
            .map(|(number, it)| (*number, it.bytes()))
            .collect()
    }

    /// Returns the number below which segments must be removed to free `bytes`.
    pub(super) fn first_after_freeing(&self, bytes: u64) -> u64 {
        let mut freed = 0;
        for (number, segment) in self.all.read().iter() {
            if freed >= bytes {
                return *number;
            }
            freed += segment.bytes();
        }
        u64::MAX
    }

    fn newest(&self) -> Option<(u64, Arc<Segment>)> {
        let all = self.all.read();
        let (number, segment) = all.last_key_value()?;
        Some((*number, segment.clone()))
    }

    fn create(&self) -> io::Result<(u64, Arc<Segment>)> {
        let number = self.next.fetch_add(1, Ordering::AcqRel);
        let content = match &self.folder {
            Some(folder) => {
                let mut options = OpenOptions::new();
                let options = options.read(true).write(true).create_new(true);
                SegmentData::File(options.open(folder.join(name(number)))?)
            }
            None => SegmentData::Memory(RwLock::default()),
        };
        let bytes = AtomicU64::new(0);
        let segment = Arc::new(Segment { bytes, content });
        self.all.write().insert(number, segment.clone());
        Ok((number, segment))
    }

    fn remove(&self, number: u64) -> io::Result<()> {
        // Current readers keep their own handle.
        self.all.write().remove(&number);
        match &self.folder {
            Some(folder) => files::remove(&folder.join(name(number))),
            None => Ok(()),
        }
    }
}

impl Segment {
    fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Acquire)
    }
}

fn name(number: u64) -> String {
    format!("{number:016x}")
}
