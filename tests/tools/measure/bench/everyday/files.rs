//! Tells the bytes that nodes write to their history and their snapshots from the rest.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

/// Each file lives far longer than this.
const LOOK_INTERVAL: Duration = Duration::from_millis(200);
/// The folders of a data directory whose files are only appended to.
const FOLDERS: [&str; 2] = ["history", "snapshots"];

/// The first and the last size of each file, by its folder, inode and time of creation.
type FileSizes = BTreeMap<(usize, u64, Option<SystemTime>), (u64, u64)>;

/// Runs `work`. Returns its result, and by how much the files of each of [`FOLDERS`] have grown.
pub(super) async fn with_growth<T>(
    directories: &[PathBuf],
    work: impl Future<Output = T>,
) -> (T, [u64; 2]) {
    let mut sizes = FileSizes::new();
    look(directories, &mut sizes, true);
    let mut work = std::pin::pin!(work);
    let result = loop {
        let done = tokio::time::timeout(LOOK_INTERVAL, &mut work).await;
        look(directories, &mut sizes, false);
        if let Ok(result) = done {
            break result;
        }
    };
    let mut grown = [0; FOLDERS.len()];
    for ((folder, ..), (first, last)) in sizes {
        grown[folder] += last.saturating_sub(first);
    }
    (result, grown)
}

fn look(directories: &[PathBuf], sizes: &mut FileSizes, is_first: bool) {
    for directory in directories {
        for (folder, name) in FOLDERS.into_iter().enumerate() {
            visit(&directory.join(name), &mut |file| {
                let first = if is_first { file.len() } else { 0 };
                let id = (folder, file.ino(), file.created().ok());
                sizes.entry(id).or_insert((first, 0)).1 = file.len();
            });
        }
    }
}

fn visit(folder: &Path, found: &mut dyn FnMut(&fs::Metadata)) {
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        match entry.metadata() {
            Ok(it) if it.is_dir() => visit(&entry.path(), found),
            // A snapshot has its allocated size until it is finished.
            Ok(it) if entry.path().extension().is_none_or(|it| it == "snap") => found(&it),
            Ok(_) | Err(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_what_is_added_counts_and_a_deleted_file_still_does() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name| directory.path().join(name);
        fs::create_dir_all(path("history/pages")).unwrap();
        fs::create_dir_all(path("snapshots")).unwrap();
        fs::write(path("history/pages/1"), [0; 100]).unwrap();
        let work = async {
            fs::write(path("history/pages/1"), [0; 130]).unwrap();
            fs::write(path("snapshots/1.snap"), [0; 7]).unwrap();
            tokio::time::sleep(3 * LOOK_INTERVAL).await;
            fs::remove_file(path("history/pages/1")).unwrap();
        };
        let ((), grown) = with_growth(&[directory.path().to_owned()], work).await;
        assert_eq!(grown, [30, 7]);
    }
}
