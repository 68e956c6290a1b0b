//! The file with the members' addresses of the etcd API. It is only a cache: a missing or damaged
//! file is ignored, as is that of another cluster.

use std::collections::BTreeMap;
use std::path::Path;
use std::{fs, io};

use serde::{Deserialize, Serialize};

use crate::raft::NodeId;
use crate::storage::directory::write_durably;

pub(in crate::storage) const FILE: &str = "etcd-addresses.json";

#[derive(Serialize, Deserialize)]
struct EtcdAddressFile {
    cluster: String,
    members: BTreeMap<NodeId, Option<String>>,
}

/// Returns the cached addresses, or `None` if the file is missing, damaged or of another cluster. Blocks.
#[must_use]
pub fn read(directory: &Path, cluster: &str) -> Option<BTreeMap<NodeId, Option<String>>> {
    let file: EtcdAddressFile =
        serde_json::from_slice(&fs::read(directory.join(FILE)).ok()?).ok()?;
    (file.cluster == cluster).then_some(file.members)
}

/// Replaces the cached addresses, and syncs the file. Blocks.
///
/// # Errors
///
/// The disk fails.
pub fn write(
    directory: &Path,
    cluster: String,
    members: BTreeMap<NodeId, Option<String>>,
) -> io::Result<()> {
    write_durably(directory, FILE, &EtcdAddressFile { cluster, members })
}
