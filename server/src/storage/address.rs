//! The HTTP address at which a data directory was last started, stored in its lock file. A node
//! started from a copy of the directory uses the address to find the original node.

use std::{fs, io};

use super::DataDirectory;
use super::directory::LOCK_FILE;

impl DataDirectory {
    /// Returns the last recorded HTTP address; `None` for a directory written by an earlier
    /// version.
    #[must_use]
    pub fn last_address(&self) -> Option<String> {
        let text = fs::read_to_string(self.path().join(LOCK_FILE)).ok()?;
        let address = text.trim();
        (!address.is_empty()).then(|| address.to_owned())
    }

    /// Records the current HTTP address. The directory stays locked.
    ///
    /// # Errors
    ///
    /// The disk fails.
    pub fn note_address(&self, http: &str) -> io::Result<()> {
        fs::write(self.path().join(LOCK_FILE), format!("{http}\n"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_address_is_kept_and_the_directory_stays_locked() {
        let folder = tempfile::tempdir().unwrap();
        let directory = DataDirectory::open(folder.path()).unwrap();
        assert_eq!(directory.last_address(), None);
        directory.note_address("localhost:11000").unwrap();
        assert!(DataDirectory::open(folder.path()).is_err(), "it is in use");
        drop(directory);
        let again = DataDirectory::open(folder.path()).unwrap();
        assert_eq!(again.last_address().as_deref(), Some("localhost:11000"));
    }
}
