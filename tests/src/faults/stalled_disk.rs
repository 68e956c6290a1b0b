//! A disk that stands still or is slow: syncs of one node do not end, or take their time, for as long as a
//! test wants. What is acknowledged while one stands still was acknowledged without it.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::cluster::TestNode;
use crate::faults::native::STALLED_SYNC;

/// The disk of one node. It goes on when this is dropped.
#[derive(Debug)]
pub struct StalledDisk {
    /// While it is there and empty, no sync ends.
    file: PathBuf,
}

impl StalledDisk {
    /// Gives a node that is started later a disk that can stand still; at first it does not.
    ///
    /// # Panics
    ///
    /// There is no C compiler.
    #[must_use]
    pub fn of(node: &mut TestNode, folder: &Path) -> Self {
        let library = STALLED_SYNC.compile(folder);
        let file = folder.join(format!("stall-{}", node.name()));
        node.set_env(&[
            ("LD_PRELOAD", &library.to_string_lossy()),
            ("STALLED_SYNC", &file.to_string_lossy()),
        ]);
        Self { file }
    }

    /// Lets it stand still.
    ///
    /// # Panics
    ///
    /// There is no room for an empty file.
    pub fn stop(&self) {
        File::create(&self.file).expect("room for an empty file");
    }

    /// Lets each sync take so long.
    ///
    /// # Panics
    ///
    /// There is no room for a small file.
    pub fn slow_down(&self, sync: Duration) {
        // Never empty, which would let it stand still.
        let new = self.file.with_extension("new");
        fs::write(&new, sync.as_millis().to_string()).expect("room for a small file");
        fs::rename(new, &self.file).expect("a file gets its name");
    }

    /// Lets it go on; does nothing when it does.
    pub fn go_on(&self) {
        // It may never have stood still.
        drop(fs::remove_file(&self.file));
    }
}

impl Drop for StalledDisk {
    fn drop(&mut self) {
        self.go_on();
    }
}
