//! The file that marks a `left-N` folder as left by a healing, and not by a move or a failed join.

use std::path::{Path, PathBuf};
use std::{fs, io};

use conclave_shared::MemberAddress;
use serde::{Deserialize, Serialize};

use crate::raft::NodeId;
use crate::storage::Identity;
use crate::storage::directory::write_durably;
use crate::storage::layout::LEFT;

const FILE: &str = "healing.json";

/// Why and when a node gave up the files in a `left-N` folder.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct HealingRecord {
    #[serde(skip)]
    pub folder: PathBuf,
    pub cluster_id: String,
    pub old_id: NodeId,
    pub new_id: NodeId,
    pub reason: String,
    /// The files were intact, but of another time than the cluster.
    pub older_copy: bool,
    /// The files have committed entries that the cluster lacks.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ahead: bool,
    pub time_ms: u64,
    /// The other members, through which an interrupted join can be finished.
    pub peers: Vec<MemberAddress>,
    /// The old id was a voter, so the new one may vote even with `-non-voter`.
    #[serde(default)]
    pub was_voter: bool,
}

impl HealingRecord {
    /// Returns the readable records of a data directory, oldest first. Blocks.
    #[must_use]
    pub fn all_in(directory: &Path) -> Vec<Self> {
        let read = |folder: PathBuf| {
            let record: Self = serde_json::from_slice(&fs::read(folder.join(FILE)).ok()?).ok()?;
            Some(Self { folder, ..record })
        };
        let entries = fs::read_dir(directory).into_iter().flatten().flatten();
        let folders = entries.filter(|it| it.file_name().to_string_lossy().starts_with(LEFT));
        let mut records: Vec<Self> = folders.filter_map(|it| read(it.path())).collect();
        records.sort_by_key(|record| record.time_ms);
        records
    }

    /// Returns the record of the healing that created this identity. Blocks.
    #[must_use]
    pub fn of(directory: &Path, identity: &Identity) -> Option<Self> {
        let mut records = Self::all_in(directory).into_iter();
        records.find(|it| it.new_id == identity.id && it.cluster_id == identity.cluster.to_string())
    }

    /// Writes the record durably into its folder. Blocks.
    ///
    /// # Errors
    ///
    /// The disk fails.
    pub fn write(&self) -> io::Result<()> {
        write_durably(&self.folder, FILE, self)
    }
}
