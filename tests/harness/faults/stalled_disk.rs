//! A stalled or slow disk: blocks or delays one node's syncs. A write acknowledged during a stall
//! did not depend on that disk.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::cluster::{Cluster, TestNode};
use crate::faults::native::STALLED_SYNC;

/// The disk of one node. Dropping it ends the stall.
#[derive(Debug)]
pub struct StalledDisk {
    /// Syncs block while this file exists and is empty.
    file: PathBuf,
}

impl StalledDisk {
    /// Gives a node a disk that can be stalled, from its next start.
    ///
    /// # Panics
    ///
    /// There is no C compiler.
    #[must_use]
    pub fn of(node: &mut TestNode, folder: &Path) -> Self {
        let library = STALLED_SYNC.compile(folder);
        let file = folder.join(format!("stall-{}", node.name()));
        node.preload(&library, ("STALLED_SYNC", &file.to_string_lossy()));
        Self { file }
    }

    /// As [`Self::of`], for only the files whose path contains `part`.
    ///
    /// # Panics
    ///
    /// There is no C compiler.
    #[must_use]
    pub fn of_files(node: &mut TestNode, folder: &Path, part: &str) -> Self {
        node.set_env(&[("STALLED_PATH", part)]);
        Self::of(node, folder)
    }

    /// As [`Self::of`], for every node of a cluster.
    ///
    /// # Panics
    ///
    /// There is no C compiler.
    #[must_use]
    pub fn of_all(cluster: &mut Cluster) -> Vec<Self> {
        let folder = cluster.folder().to_owned();
        let nodes = cluster.nodes_mut().iter_mut();
        nodes.map(|node| Self::of(node, &folder)).collect()
    }

    /// Blocks all syncs.
    ///
    /// # Panics
    ///
    /// The control file cannot be written.
    pub fn stop(&self) {
        File::create(&self.file).expect("the control file is writable");
    }

    /// Makes each sync take `sync`.
    ///
    /// # Panics
    ///
    /// The control file cannot be written.
    pub fn slow_down(&self, sync: Duration) {
        // Write and rename: a briefly empty file would stall the disk.
        let new = self.file.with_extension("new");
        fs::write(&new, sync.as_millis().to_string()).expect("the control file is writable");
        fs::rename(new, &self.file).expect("the control file can be renamed");
    }

    /// Ends the stall or slowdown, if any.
    pub fn go_on(&self) {
        // The file may not exist.
        drop(fs::remove_file(&self.file));
    }
}

impl Drop for StalledDisk {
    fn drop(&mut self) {
        self.go_on();
    }
}
