//! Switches the data directory to a new identity when the node moves to another cluster
//! (`POST /cluster/join`), or rolls that switch back.
//!
//! A marker file exists from before the first file moves until the new identity is durable. While
//! the marker exists the new identity is unused, so an interrupted move can always be rolled back.
//!
//! A reset moves the same files, but is never rolled back: once its marker exists, it is completed.
//! So a crash leaves the old member or a reset directory, and never an empty one.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use conclave_base::platform::files;
use serde::{Deserialize, Serialize};

use super::{etcd_addresses, rival_cluster, secured_mark};
use crate::storage::ResetRecord;
use crate::storage::directory::{
    DataDirectory, IDENTITY_FILE, SEEKING_FILE, rename_if_there, write_durably,
};

pub(in crate::storage) const MOVING_FILE: &str = "moving.json";
/// The files that belong to one identity. The identity file moves last, in a rollback too.
const OWN: [&str; 5] = [
    "history",
    "snapshots",
    "raft",
    super::lower_bound::FILE,
    IDENTITY_FILE,
];

#[derive(Debug, Serialize, Deserialize)]
struct MoveMarker {
    /// Name of the folder that has the old identity's files.
    left: PathBuf,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    reset: Option<(ResetRecord, MultiFolder)>,
}

/// What a reset does with the folder `multi`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MultiFolder {
    Keep,
    SetAside,
}

/// The storage must be closed before any of these methods is called.
impl DataDirectory {
    /// Moves this identity's files into a new folder, `left-N`, and returns its path.
    ///
    /// # Errors
    ///
    /// The disk fails.
    pub fn set_aside(&self) -> io::Result<PathBuf> {
        let folder = self.begin_move(None)?;
        self.move_into(&folder, &OWN)?;
        Ok(folder)
    }

    /// Sets this identity's files aside for good, and marks the directory as reset. Returns the path
    /// of the new `left-N` folder.
    ///
    /// # Errors
    ///
    /// The disk fails. If any file has moved, [`Self::undo_move`] completes the reset.
    pub fn reset(&self, record: &ResetRecord, multi: MultiFolder) -> io::Result<PathBuf> {
        let folder = self.begin_move(Some((record.clone(), multi)))?;
        self.finish_reset(&folder, record, multi)?;
        Ok(folder)
    }

    /// Marks a directory without Raft files as reset, and drops what it knew of other nodes.
    ///
    /// # Errors
    ///
    /// The disk fails.
    pub fn mark_reset(&self, record: &ResetRecord) -> io::Result<()> {
        record.write(self.path())?;
        // A pledge goes with its directory id, so this directory never counts as that founder.
        for stale in [SEEKING_FILE, rival_cluster::FILE, etcd_addresses::FILE] {
            files::remove(&self.path().join(stale))?;
        }
        self.note_address("")?;
        files::sync_directory(self.path())?;
        self.end_move()
    }

    fn finish_reset(
        &self,
        folder: &Path,
        record: &ResetRecord,
        multi: MultiFolder,
    ) -> io::Result<()> {
        // Without the folder, every file would seem to have moved already.
        fs::create_dir_all(folder)?;
        if multi == MultiFolder::SetAside {
            self.move_into(folder, &["multi"])?;
        }
        self.move_into(folder, &OWN)?;
        self.mark_reset(record)
    }

    fn begin_move(&self, reset: Option<(ResetRecord, MultiFolder)>) -> io::Result<PathBuf> {
        let names = (1_u32..).map(|number| PathBuf::from(format!("left-{number}")));
        let mut free = names.skip_while(|name| self.path().join(name).exists());
        let left = free.next().ok_or(io::ErrorKind::AlreadyExists)?;
        let folder = self.path().join(&left);
        fs::create_dir(&folder)?;
        // The folder may be copied elsewhere and recovered there, without the secret beside it.
        if self.path().join(secured_mark::FILE).exists() {
            secured_mark::write(&folder)?;
        }
        write_durably(self.path(), MOVING_FILE, &MoveMarker { left, reset })?;
        Ok(folder)
    }

    fn move_into(&self, folder: &Path, names: &[&str]) -> io::Result<()> {
        for name in names {
            rename_if_there(&self.path().join(name), &folder.join(name))?;
        }
        files::sync_directory(folder)?;
        files::sync_directory(self.path())
    }

    /// Completes the move. The new identity must already be durable.
    ///
    /// # Errors
    ///
    /// The disk fails; then the new identity must not be used.
    pub fn end_move(&self) -> io::Result<()> {
        match files::retry_long(|| fs::remove_file(self.path().join(MOVING_FILE))) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            Err(error) => Err(error),
            Ok(()) => files::sync_directory(self.path()),
        }
    }

    /// Restores the identity in `folder`, and deletes the new identity's files.
    ///
    /// # Errors
    ///
    /// The disk fails. Another call resumes the rollback.
    pub fn bring_back(&self, folder: &Path) -> io::Result<()> {
        let name = folder.file_name().ok_or(io::ErrorKind::InvalidInput)?;
        let left = PathBuf::from(name);
        write_durably(self.path(), MOVING_FILE, &MoveMarker { left, reset: None })?;
        for name in OWN {
            let (here, there) = (self.path().join(name), folder.join(name));
            // A missing file was never moved, or is already restored.
            if there.exists() {
                files::retry_long(|| files::remove_once(&here))?;
                files::retry_long(|| fs::rename(&there, &here))?;
            }
        }
        files::sync_directory(self.path())?;
        files::discard([folder]);
        self.end_move()
    }

    /// Rolls back an interrupted move. Returns whether there was one. An interrupted reset is
    /// completed instead, and does not count.
    ///
    /// # Errors
    ///
    /// The disk fails, or the marker file is damaged.
    pub fn undo_move(&self) -> io::Result<bool> {
        let mark = match fs::read(self.path().join(MOVING_FILE)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
            read => read?,
        };
        let MoveMarker { left, reset } = serde_json::from_slice(&mark)?;
        let folder = self.path().join(left);
        if let Some((record, multi)) = reset {
            return self.finish_reset(&folder, &record, multi).map(|()| false);
        }
        match folder.exists() {
            true => self.bring_back(&folder)?,
            false => self.end_move()?,
        }
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn own(folder: &Path) -> Vec<Option<String>> {
        let file = |name: &str| match name {
            IDENTITY_FILE => folder.join(name),
            _ => folder.join(name).join("f"),
        };
        OWN.iter()
            .map(|name| fs::read_to_string(file(name)).ok())
            .collect()
    }

    fn fill(folder: &Path, whose: &str) {
        for name in OWN {
            match name {
                IDENTITY_FILE => fs::write(folder.join(name), whose).unwrap(),
                _ => {
                    fs::create_dir(folder.join(name)).unwrap();
                    fs::write(folder.join(name).join("f"), whose).unwrap();
                }
            }
        }
    }

    #[test]
    fn a_move_that_is_cut_off_anywhere_goes_back() {
        let old = vec![Some("old".to_owned()); OWN.len()];
        // Interrupt the move after each file, and then the rollback too.
        for moved in 0..=OWN.len() {
            for back in 0..=moved {
                for has_new in [false, true] {
                    let folder = tempfile::tempdir().unwrap();
                    let data = DataDirectory::open(folder.path()).unwrap();
                    fill(folder.path(), "old");
                    let left = data.set_aside().unwrap();
                    for name in &OWN[moved..] {
                        fs::rename(left.join(name), folder.path().join(name)).unwrap();
                    }
                    if has_new && moved == OWN.len() {
                        fill(folder.path(), "new");
                    }
                    for name in &OWN[..back] {
                        files::remove(&folder.path().join(name)).unwrap();
                        fs::rename(left.join(name), folder.path().join(name)).unwrap();
                    }
                    drop(data);
                    let data = DataDirectory::open(folder.path()).unwrap();
                    assert!(data.undo_move().unwrap());
                    assert_eq!(own(folder.path()), old, "{moved} {back} {has_new}");
                    assert!(!left.exists() && !data.undo_move().unwrap());
                }
            }
        }
    }

    #[test]
    fn a_reset_that_is_cut_off_anywhere_is_completed() {
        let record = ResetRecord::named(Some("new".to_owned()));
        for moved in 0..=OWN.len() {
            let folder = tempfile::tempdir().unwrap();
            let data = DataDirectory::open(folder.path()).unwrap();
            fill(folder.path(), "old");
            let reset = (record.clone(), MultiFolder::Keep);
            let left = data.begin_move(Some(reset)).unwrap();
            data.move_into(&left, &OWN[..moved]).unwrap();
            assert!(!data.undo_move().unwrap());
            assert_eq!(own(folder.path()), vec![None; OWN.len()]);
            assert_eq!(own(&left), vec![Some("old".to_owned()); OWN.len()]);
            assert_eq!(ResetRecord::read(folder.path()).unwrap().unwrap(), record);
            assert!(!folder.path().join(MOVING_FILE).exists());
        }
    }

    #[test]
    fn an_ended_move_stays() {
        let folder = tempfile::tempdir().unwrap();
        let data = DataDirectory::open(folder.path()).unwrap();
        fill(folder.path(), "old");
        let left = data.set_aside().unwrap();
        fill(folder.path(), "new");
        data.end_move().unwrap();
        assert!(!data.undo_move().unwrap());
        assert_eq!(own(folder.path()), vec![Some("new".to_owned()); OWN.len()]);
        assert_eq!(own(&left), vec![Some("old".to_owned()); OWN.len()]);
        // Even a completed move can be rolled back explicitly, in case the join does not finish.
        data.bring_back(&left).unwrap();
        assert_eq!(own(folder.path()), vec![Some("old".to_owned()); OWN.len()]);
    }
}
