//! Finds the log's syncs in its source, so that a sync counts even if no test reaches it.

use std::fs;
use std::panic::Location;
use std::path::{Path, PathBuf};

use walkdir::WalkDir;

/// A line of the log's code that syncs.
#[derive(Debug, Clone)]
pub(super) struct SyncSite {
    /// Relative to the log's source folder.
    file: PathBuf,
    line: u32,
    pub(super) code: String,
}

impl SyncSite {
    pub(super) fn is_at(&self, location: &Location<'_>) -> bool {
        location.line() == self.line && Path::new(location.file()).ends_with(&self.file)
    }
}

fn lines_with(patterns: &[&str]) -> Vec<SyncSite> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/storage/log");
    let mut sites = Vec::new();
    for entry in WalkDir::new(&folder).sort_by_file_name() {
        let path = entry.unwrap().into_path();
        let file = path.strip_prefix(&folder).unwrap();
        if file.starts_with("tests") || file.extension().is_none_or(|it| it != "rs") {
            continue;
        }
        let text = fs::read_to_string(&path).unwrap();
        for (line, code) in (1..).zip(text.lines().map(str::trim)) {
            if !code.starts_with("//") && patterns.iter().any(|it| code.contains(it)) {
                sites.push(SyncSite {
                    file: file.to_owned(),
                    line,
                    code: code.to_owned(),
                });
            }
        }
    }
    sites
}

/// Returns the callers of the three syncs in `files.rs`.
pub(super) fn all() -> Vec<SyncSite> {
    let direct = lines_with(&["sync_all", "sync_data", "::sync_", "fsync", "fdatasync"]);
    assert_eq!(
        direct.len(),
        3,
        "a sync bypasses the test disk: {direct:#?}"
    );
    let mut sites = lines_with(&[".sync(", "::sync(", "::sync)", ".sync_parent("]);
    // `Wal::sync` only waits for the log's thread.
    sites.retain(|it| !(it.file == Path::new("mod.rs") && it.code.contains("self.sync()")));
    sites
}
