//! An empty file whose name says where version 0.5.0 was cutting off a log's torn end.
//!
//! A file system may zero the end of the last block before it stores the shorter length. After a
//! power cut between the two, only the marker tells those zeros from damage. This version writes no
//! markers: a start finishes the cut, and deletes them.

use std::path::{Path, PathBuf};
use std::{fs, io};

const EXTENSION: &str = "cut";

/// Returns the marker's path for a cut of `log` at `offset`.
pub fn path_of(log: &Path, offset: u64) -> PathBuf {
    log.with_extension(format!("{offset}.{EXTENSION}"))
}

pub fn all_in(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let paths = fs::read_dir(directory)?.map(|entry| Ok(entry?.path()));
    let mut paths = paths.collect::<io::Result<Vec<_>>>()?;
    paths.retain(|path| path.extension().is_some_and(|it| it == EXTENSION));
    Ok(paths)
}

pub fn copy_all(from: &Path, to: &Path) -> io::Result<()> {
    let markers = all_in(from)?;
    let mut names = markers.iter().filter_map(|it| it.file_name());
    names.try_for_each(|name| fs::write(to.join(name), []))
}
