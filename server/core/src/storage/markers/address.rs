//! The HTTP address at which a data directory was last started, stored in its lock file. A node
//! started from a copy of the directory uses the address to find the original node.
//!
//! Windows allows reads and writes only through the handle that holds the lock.

use std::io::{self, Seek as _, Write as _};

use crate::storage::DataDirectory;
use crate::storage::directory::LOCK_FILE;

impl DataDirectory {
    /// Returns the last recorded HTTP address; `None` for a directory written by an earlier
    /// version.
    #[must_use]
    pub fn last_address(&self) -> Option<String> {
        let mut file = self.lock.as_ref()?;
        let text = file.rewind().and_then(|()| io::read_to_string(file)).ok()?;
        let address = text.trim();
        (!address.is_empty()).then(|| address.to_owned())
    }

    /// Returns the recorded HTTP address while another process holds the lock; `None` on Windows.
    #[must_use]
    pub fn address_of_holder(&self) -> Option<String> {
        let text = std::fs::read_to_string(self.path().join(LOCK_FILE)).ok()?;
        Some(text.trim().to_owned())
    }

    /// Records the current HTTP address. The directory stays locked.
    ///
    /// # Errors
    ///
    /// The disk fails.
    pub fn note_address(&self, http: &str) -> io::Result<()> {
        let mut file = self.lock.as_ref().ok_or(io::ErrorKind::PermissionDenied)?;
        file.set_len(0)?;
        file.rewind()?;
        file.write_all(format!("{http}\n").as_bytes())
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
