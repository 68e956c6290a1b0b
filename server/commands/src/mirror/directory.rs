//! The directory of a mirror: the link `current`, and the file trees in `.conclave-mirror`.
//!
//! A tree is on the disk before the link names it, and does not change afterwards.

use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use conclave_base::platform::files;
use conclave_base::runtime::clock;
use tokio::task::JoinSet;

use super::MirrorFiles;
use super::candidate::CandidateFiles;
use super::file_tree::{FileTree, LIST_EXTENSION, create_directory};
use crate::say;
use crate::tool::{Status, ToolError, cannot_make};

const TREES: &str = ".conclave-mirror";
/// A link to the tree for which the command has succeeded.
const HANDLED: &str = "handled";
/// A file that names the cluster and the folder that the present files are from.
const ORIGIN: &str = "origin";
/// A replaced tree stays this long for its readers, while it is among the newest [`MAX_OLD_TREES`].
const MAX_OLD_TREE_AGE: Duration = Duration::from_secs(60);
const MAX_OLD_TREES: usize = 100;

pub(super) struct MirrorDirectory {
    root: PathBuf,
    trees: PathBuf,
    mode: u32,
    /// The tree that `current` names, if its files are known.
    published: Option<(FileTree, MirrorFiles)>,
    origin: Option<String>,
    /// The running sweep, if any.
    removal: JoinSet<()>,
    /// Number of trees that were written since that sweep began.
    new_trees: usize,
    _lock: File,
}

impl MirrorDirectory {
    pub(super) fn open(root: &Path, mode: u32) -> Result<Self, ToolError> {
        let cannot = |error: io::Error| cannot_make(&root.join("current"), &error.to_string());
        current_tree(root).map_err(cannot)?;
        fs::create_dir_all(root).map_err(cannot)?;
        let trees = root.join(TREES);
        if let Err(error) = create_directory(&trees, 0o755)
            && !trees.symlink_metadata().is_ok_and(|it| it.is_dir())
        {
            return Err(cannot_make(&trees, &error.to_string()));
        }
        let lock = trees.join("lock");
        let lock =
            files::create(&lock, files::PRIVATE_FILE_MODE).or_else(|error| match error.kind() {
                ErrorKind::AlreadyExists => File::options().write(true).open(&lock),
                _ => Err(error),
            });
        let lock = lock.map_err(cannot)?;
        lock.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => {
                let text = format!(
                    "another mirror uses `{}`: stop it, or choose another directory",
                    root.display()
                );
                ToolError::new(Status::Busy, text)
            }
            TryLockError::Error(error) => cannot(error),
        })?;
        let current = current_tree(root).map_err(cannot)?;
        let published = current.and_then(|tree| tree.read(mode).map(|files| (tree, files)));
        Ok(Self {
            root: root.to_owned(),
            origin: fs::read_to_string(trees.join(ORIGIN)).ok(),
            trees,
            mode,
            published,
            removal: JoinSet::new(),
            new_trees: 0,
            _lock: lock,
        })
    }

    /// Returns true until `current` has shown a revision, even an empty one.
    pub(super) fn is_new(&self) -> bool {
        matches!(current_tree(&self.root), Ok(None))
    }

    /// Returns true if `current` has files that are not known to be from `origin`.
    pub(super) fn has_foreign_files(&self, origin: &str) -> bool {
        self.origin.as_deref() != Some(origin)
            && match fs::read_dir(self.root.join("current")) {
                Ok(mut entries) => entries.next().is_some(),
                Err(error) => error.kind() != ErrorKind::NotFound,
            }
    }

    pub(super) fn shows(&self, files: &MirrorFiles) -> bool {
        self.published.as_ref().is_some_and(|it| it.1 == *files)
    }

    /// Writes a copy for a check. It is beside the trees, because a container may have no other place.
    pub(super) fn candidate(&self, files: &MirrorFiles) -> io::Result<CandidateFiles> {
        CandidateFiles::write(&self.trees, files, self.mode)
    }

    /// Makes `current` show these files. Returns false if it does so already.
    pub(super) fn publish(
        &mut self,
        origin: &str,
        revision: u64,
        files: MirrorFiles,
    ) -> io::Result<bool> {
        if files.is_empty() || self.origin.as_deref() == Some(origin) {
            return self.swap(revision, files);
        }
        // After a crash, the old record must not stand beside the new files.
        let path = self.trees.join(ORIGIN);
        self.origin = None;
        drop(fs::remove_file(&path));
        let has_changed = self.swap(revision, files)?;
        self.origin = Some(origin.to_owned());
        let file = files::create(&path, files::PRIVATE_FILE_MODE);
        if let Err(error) = file.and_then(|mut it| it.write_all(origin.as_bytes())) {
            // A missing or cut record only makes the next start keep the files.
            say(&format!("warning: {}", ToolError::writing(&path, &error)));
        }
        Ok(has_changed)
    }

    fn swap(&mut self, revision: u64, files: MirrorFiles) -> io::Result<bool> {
        if let Some((_, shown)) = self.published.as_mut().filter(|it| it.1 == files) {
            // These values share their memory with the feed's.
            *shown = files;
            return Ok(false);
        }
        let target = Path::new(TREES).join(format!("{revision}-{}", clock::wall_ms()));
        let tree = FileTree(self.root.join(&target));
        let swapped = tree
            .write(&files, self.mode, self.published.as_ref())
            .and_then(|()| {
                current_tree(&self.root)?.map_or(Ok(()), |old| old.set_replaced())?;
                self.set_link(&self.root.join("current"), &target)
            });
        swapped.inspect_err(|_| drop(tree.remove()))?;
        self.new_trees += 1;
        self.published = None;
        files::sync_directory(&self.root)?;
        self.published = Some((tree, files));
        Ok(true)
    }

    fn set_link(&self, link: &Path, target: &Path) -> io::Result<()> {
        let next = self.trees.join("next");
        drop(fs::remove_file(&next));
        files::symlink(target, &next)?;
        files::sync_directory(&self.trees)?;
        files::rename(next, link)
    }

    fn published_name(&self) -> Option<&Path> {
        self.published.as_ref()?.0.0.file_name().map(Path::new)
    }

    /// Returns whether the command has succeeded for the present files.
    pub(super) fn is_handled(&self) -> bool {
        fs::read_link(self.trees.join(HANDLED))
            .is_ok_and(|name| Some(&*name) == self.published_name())
    }

    pub(super) fn set_handled(&self) {
        if let Some(name) = self.published_name() {
            // After a failure, the next start runs the command once more.
            drop(self.set_link(&self.trees.join(HANDLED), name));
        }
    }

    /// Begins to remove the trees whose readers have had their time. That can take long, so it runs
    /// beside further changes.
    pub(super) fn sweep(&mut self) {
        if !self.removal.is_empty() && self.removal.try_join_next().is_none() {
            return;
        }
        let (Ok(current), Ok(entries)) = (current_tree(&self.root), fs::read_dir(&self.trees))
        else {
            return;
        };
        let mut replaced: Vec<_> = entries
            .filter_map(|entry| Some(entry.ok()?.path()))
            .filter(|path| path.extension().is_some_and(|it| it == LIST_EXTENSION))
            .map(|list| FileTree(list.with_extension("")))
            .filter(|tree| Some(tree) != current.as_ref())
            .filter_map(|tree| Some((tree.age()?, tree)))
            .collect();
        replaced.sort_by_key(|(age, _)| *age);
        let kept = replaced
            .partition_point(|(age, _)| *age < MAX_OLD_TREE_AGE)
            .min(MAX_OLD_TREES);
        self.new_trees = 0;
        self.removal.spawn_blocking(move || {
            for (_, tree) in &replaced[kept..] {
                if let Err(error) = tree.remove() {
                    say(&format!(
                        "`{}` is no longer used, but was not removed: {error}",
                        tree.0.display()
                    ));
                }
            }
        });
    }

    /// Returns true if new trees must wait for [`Self::swept`], so that they do not pile up.
    pub(super) const fn is_sweep_behind(&self) -> bool {
        self.new_trees >= MAX_OLD_TREES
    }

    pub(super) async fn swept(&mut self) {
        self.removal.join_next().await;
    }
}

/// Returns the tree that `current` names. Fails with `AlreadyExists` if no mirror has made `current`.
fn current_tree(root: &Path) -> io::Result<Option<FileTree>> {
    match fs::read_link(root.join("current")) {
        Ok(target) if target.parent() == Some(Path::new(TREES)) => {
            Ok(Some(FileTree(root.join(target))))
        }
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) if error.kind() != ErrorKind::InvalidInput => Err(error),
        _ => Err(io::Error::new(
            ErrorKind::AlreadyExists,
            "it exists, and no mirror has made it. Move it away, or choose another directory",
        )),
    }
}
