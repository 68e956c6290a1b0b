//! The file that keeps a node's suspension across a restart. A missing or damaged file is ignored.

use std::path::Path;
use std::{fs, io};

use conclave_base::platform::files;
use conclave_shared::MemberAddress;
use serde::{Deserialize, Serialize};

use crate::storage::directory::write_durably;

pub(in crate::storage) const FILE: &str = "suspended.json";

/// A cluster beside which a sole voter must not serve.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RivalCluster {
    /// The cluster of the suspended node.
    pub own_cluster_id: String,
    pub cluster_id: String,
    pub members: Vec<MemberAddress>,
}

impl RivalCluster {
    /// Returns the recorded rival, or `None` if the file is missing, damaged or of another cluster. Blocks.
    #[must_use]
    pub fn read(directory: &Path, own_cluster_id: &str) -> Option<Self> {
        let rival: Self = serde_json::from_slice(&fs::read(directory.join(FILE)).ok()?).ok()?;
        (rival.own_cluster_id == own_cluster_id).then_some(rival)
    }

    /// Writes the file, or deletes it if there is no rival. Blocks.
    ///
    /// # Errors
    ///
    /// The disk fails.
    pub fn store(rival: Option<&Self>, directory: &Path) -> io::Result<()> {
        match rival {
            Some(rival) => write_durably(directory, FILE, rival),
            None => files::remove(&directory.join(FILE)),
        }
    }
}
