//! Repairs the last file of the multi-master log after a power cut.
//!
//! A file system may make a file's new length durable before its new blocks. After a power cut
//! those blocks are holes or unwritten extents; `SEEK_HOLE` (lseek(2)) reports both. Syncs are
//! sequential and a completed sync leaves no hole, so nothing from the first hole onward was
//! acknowledged. Only the last non-empty file can have a hole, because each file is synced before
//! the next one gets a record.
//!
//! Written zeros are not a hole, and a damaged record without a hole remains an error.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use conclave_base::platform;

/// The first hole of the last log file. Find it before reading the file: cached pages are reported
/// as data.
#[derive(Debug)]
pub struct Hole {
    path: PathBuf,
    at: u64,
    length: u64,
}

/// Returns the first hole of the last non-empty log file.
///
/// # Errors
///
/// The disk fails.
pub fn find(directory: &Path) -> io::Result<Option<Hole>> {
    let mut files = log_files(directory)?;
    let (path, file, length) = loop {
        let Some(path) = files.pop() else {
            return Ok(None);
        };
        let file = File::open(&path)?;
        let length = file.metadata()?.len();
        if length > 0 {
            break (path, file, length);
        }
    };
    let at = match platform::written_ranges(&file)?.first() {
        Some(first) if first.start == 0 => first.end,
        _ => 0,
    };
    Ok((at < length).then_some(Hole { path, at, length }))
}

impl Hole {
    /// Truncates the file at the start of the hole.
    ///
    /// # Errors
    ///
    /// The disk fails.
    pub fn cut_off(self) -> io::Result<()> {
        let Self { path, at, length } = self;
        tracing::warn!(
            "`{}` ({length} bytes) has a hole at byte {at}, probably from a power cut: the rest \
             was never acknowledged and is cut off",
            path.display()
        );
        let file = File::options().write(true).open(&path)?;
        file.set_len(at)?;
        file.sync_all()
    }
}

fn log_files(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "wal") {
            files.push(path);
        }
    }
    files.sort();
    Ok(files)
}
