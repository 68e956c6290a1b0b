//! Fills a node's disk, as another program might, and frees the space again.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::PathBuf;
use std::thread;

use crate::cluster::TestNode;

/// Size of one write, in bytes.
const BLOCK: usize = 1 << 20;

/// A file that occupies all free space on a disk until it is dropped.
#[derive(Debug)]
pub struct Filler(PathBuf);

impl Filler {
    /// Fills the disks of some nodes at the same time, until nothing more can be written to them.
    ///
    /// # Panics
    ///
    /// A node has no dedicated disk, or a write fails for a reason other than a full disk.
    #[must_use]
    pub fn fill(nodes: &[&TestNode]) -> Vec<Self> {
        let paths = nodes.iter().map(|node| {
            let disk = node.disk().expect("a disk of its own");
            disk.folder().join("filler")
        });
        let threads: Vec<_> = paths
            .map(|path| thread::spawn(move || write_all(&path).map(|()| Self(path))))
            .collect();
        let filled = threads.into_iter().map(|thread| {
            let filled = thread.join().expect("it does not panic");
            filled.expect("writes fail only because the disk is full")
        });
        filled.collect()
    }
}

impl Drop for Filler {
    fn drop(&mut self) {
        // The disk may already have been removed along with its node.
        drop(fs::remove_file(&self.0));
    }
}

/// Writes ever smaller blocks until not even one byte fits.
fn write_all(path: &PathBuf) -> io::Result<()> {
    let mut file = File::create(path)?;
    let block = vec![0x5a; BLOCK];
    let mut length = BLOCK;
    while length > 0 {
        match file.write_all(&block[..length]) {
            Ok(()) => {}
            Err(error) if error.kind() == io::ErrorKind::StorageFull => length /= 2,
            Err(error) => return Err(error),
        }
    }
    Ok(())
}
