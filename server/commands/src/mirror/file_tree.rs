//! The files of one revision: a directory, and beside it the list of the files that belong to it.
//!
//! The list is written first and removed last. So what a crash has left can be removed, and files
//! that others have added never are. The list's modification time says when the tree was replaced.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::panic::resume_unwind;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, UNIX_EPOCH};

use conclave_base::platform;
use conclave_base::platform::files;
use conclave_base::runtime::clock;

use super::MirrorFiles;
use super::file_names::{parents, refused_name};

pub(super) const LIST_EXTENSION: &str = "files";
/// Above this number of new files, or of directories, the whole file system is synced at once. That
/// also waits for the writes of all other programs.
const MAX_FILE_SYNCS: usize = 64;
const MAX_DIRECTORY_SYNCS: usize = 4_096;
/// Most syncs that run at a time. The drive serves them with few flushes of its cache.
const MAX_SYNC_THREADS: usize = 16;

#[derive(PartialEq, Eq)]
pub(super) struct FileTree(pub(super) PathBuf);

impl FileTree {
    fn list(&self) -> PathBuf {
        self.0.with_extension(LIST_EXTENSION)
    }

    fn path_of(&self, name: &[u8]) -> PathBuf {
        self.0.join(platform::os_string(name))
    }

    /// Returns the files, unless one is missing or has another mode.
    pub(super) fn read(&self, mode: u32) -> Option<MirrorFiles> {
        let list = fs::read(self.list()).ok().filter(|_| self.0.is_dir())?;
        let read = |name: &[u8]| {
            let path = self.path_of(name);
            path.symlink_metadata().ok().filter(|it| {
                it.is_file() && files::mode_of(&path).is_ok_and(|found| found == mode)
            })?;
            Some((name.to_vec(), fs::read(path).ok()?.into()))
        };
        names(&list).map(read).collect()
    }

    /// Writes the tree durably. Files that are equal in `previous` become hard links.
    pub(super) fn write(
        &self,
        files: &MirrorFiles,
        mode: u32,
        previous: Option<&(Self, MirrorFiles)>,
    ) -> io::Result<()> {
        let list: Vec<_> = files.keys().map(Vec::as_slice).collect();
        let list = create_file(&self.list(), &list.join(&0), 0o600)?;
        list.sync_all()?;
        // Whoever may read the files may enter the directories.
        let directory_mode = 0o700 | (mode & 0o044) | ((mode & 0o044) >> 2);
        create_directory(&self.0, directory_mode)?;
        let (mut directories, mut unsynced) = (BTreeSet::new(), vec![self.0.clone()]);
        for (name, value) in files {
            let mut add = || {
                for parent in parents(name) {
                    if !directories.contains(parent) {
                        create_directory(&self.path_of(parent), directory_mode)?;
                        directories.insert(parent);
                        unsynced.push(self.path_of(parent));
                    }
                }
                let (path, equal) = (
                    self.path_of(name),
                    previous.filter(|it| it.1.get(name) == Some(value)),
                );
                if equal.is_none_or(|(tree, _)| fs::hard_link(tree.path_of(name), &path).is_err()) {
                    create_file(&path, value, mode)?;
                    unsynced.push(path);
                }
                Ok(())
            };
            match add() {
                Err(error) if files::is_name_refused(&error) => {
                    return Err(refused_name(name, &error));
                }
                added => added?,
            }
        }
        // Each tree has new directories, even if only one file has changed.
        let new_files = unsynced.len() - directories.len() - 1;
        let is_large = new_files > MAX_FILE_SYNCS || directories.len() > MAX_DIRECTORY_SYNCS;
        if is_large && platform::sync_file_system(&list)? {
            return Ok(());
        }
        sync_each(&unsynced)?;
        // On macOS, only this slow sync empties the drive's cache.
        list.sync_all()
    }

    pub(super) fn set_replaced(&self) -> io::Result<()> {
        match File::open(self.list()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            list => list?.set_modified(UNIX_EPOCH + Duration::from_millis(clock::wall_ms())),
        }
    }

    /// Returns the time since the tree was replaced, or since its writing was interrupted.
    pub(super) fn age(&self) -> Option<Duration> {
        let replaced = self
            .list()
            .metadata()
            .ok()?
            .modified()
            .ok()?
            .duration_since(UNIX_EPOCH)
            .ok()?;
        Some(replaced.abs_diff(Duration::from_millis(clock::wall_ms())))
    }

    /// Removes what is in the list, and the list. Fails if anything else keeps the directory.
    pub(super) fn remove(&self) -> io::Result<()> {
        let list = fs::read(self.list())?;
        let own = names(&list)
            .flat_map(|name| parents(name).chain([name]))
            .collect();
        let removed = if self.0.symlink_metadata().is_ok_and(|it| it.is_dir()) {
            self.remove_directory(b"", &own)
        } else {
            Ok(())
        };
        fs::remove_file(self.list()).and(removed)
    }

    /// Follows no link, and continues after an error.
    fn remove_directory(&self, prefix: &[u8], own: &BTreeSet<&[u8]>) -> io::Result<()> {
        let (mut removed, mut directories) = (Ok(()), Vec::new());
        for entry in fs::read_dir(self.path_of(prefix))? {
            let entry = entry?;
            let name = [prefix, entry.file_name().as_encoded_bytes()].concat();
            if !own.contains(&name[..]) {
                continue;
            }
            if entry.file_type()?.is_dir() {
                directories.push([&name[..], b"/"].concat());
            } else {
                removed = removed.and(fs::remove_file(entry.path()));
            }
        }
        for directory in directories {
            removed = removed.and(self.remove_directory(&directory, own));
        }
        removed.and(fs::remove_dir(self.path_of(prefix)))
    }
}

fn sync_each(paths: &[PathBuf]) -> io::Result<()> {
    let sync = |part: &[PathBuf]| {
        part.iter()
            .try_for_each(|path| files::write_to_drive(&File::open(path)?))
    };
    if paths.len() <= MAX_SYNC_THREADS {
        return sync(paths);
    }
    thread::scope(|scope| {
        let mut threads = Vec::new();
        for part in paths.chunks(paths.len().div_ceil(MAX_SYNC_THREADS)) {
            match thread::Builder::new().spawn_scoped(scope, move || sync(part)) {
                Ok(thread) => threads.push(thread),
                Err(_no_thread) => sync(part)?,
            }
        }
        threads
            .into_iter()
            .try_for_each(|thread| thread.join().unwrap_or_else(|panic| resume_unwind(panic)))
    })
}

fn names(list: &[u8]) -> impl Iterator<Item = &[u8]> {
    list.split(|byte| *byte == 0)
        .filter(|name| !name.is_empty())
}

fn create_file(path: &Path, content: &[u8], mode: u32) -> io::Result<File> {
    let mut file = files::create(path, mode)?;
    files::set_file_mode(&file, mode)?;
    file.write_all(content)?;
    Ok(file)
}

/// Creates a directory with this mode, whatever the umask. It passes on an inherited group.
pub(super) fn create_directory(path: &Path, mode: u32) -> io::Result<()> {
    files::create_folder(path, mode)?;
    files::set_mode(path, mode)
}
