//! What a data directory says about its node before a reset. Any of its files may be damaged.

use std::fs;
use std::path::Path;

use conclave_shared::MemberAddress;

use super::left_folder::newest_left;
use crate::metrics::Metrics;
use crate::storage::directory::{DataDirectory, DirectoryError, IDENTITY_FILE};
use crate::storage::{Formation, Identity, LowerBound, ResetRecord, Storage, last_known_members};

/// The node of a data directory, as far as the files still show it.
#[derive(Debug, Default)]
pub struct FormerMember {
    pub name: Option<String>,
    /// The bound, if it marks the directory as a copy.
    pub copy_mark: Option<LowerBound>,
    /// The directory is a copy, or was reset as one and has not joined since.
    pub is_copy: bool,
    /// The names under which a copy could replace a healthy member.
    pub taken_names: Vec<String>,
    pub was_sole_voter: bool,
    /// The directory has an identity or Raft data.
    pub has_raft_files: bool,
}

impl FormerMember {
    /// Examines a locked directory that has no unfinished move.
    ///
    /// # Errors
    ///
    /// The identity is unreadable, or the directory has a newer format.
    pub async fn of(directory: &DataDirectory) -> Result<Self, DirectoryError> {
        let path = directory.path();
        let identity = match directory.identity(None) {
            Err(DirectoryError::IdentityDamaged { .. }) => None,
            identity => identity?,
        };
        if let Err(newer @ DirectoryError::OtherFormat { .. }) = directory.seeking() {
            return Err(newer);
        }
        let mut former = Self::in_folder(path, identity.as_ref());
        // A damaged record must not free a copy: the files that it has left still have the mark.
        let record = ResetRecord::read(path).unwrap_or_else(|_damaged| {
            let left = Self::in_folder(&newest_left(path)?, None);
            Some(ResetRecord {
                name: left.name,
                taken_names: left.taken_names,
                original_gone: false,
            })
        });
        if let Some(record) = record {
            former.name = former.name.or(record.name);
            former.is_copy |= !record.taken_names.is_empty();
            former.taken_names.extend(record.taken_names);
        }
        former.has_raft_files = has_raft_files(directory).await;
        Ok(former)
    }

    fn in_folder(path: &Path, identity: Option<&Identity>) -> Self {
        let bound = identity.map_or_else(|| LowerBound::read(path), |it| LowerBound::of(path, it));
        let id = identity.map(|it| it.id);
        let id = id.or(bound.as_ref().map(|it| it.node_id));
        let recorded = bound.as_ref().map(|it| it.members.clone());
        let members = recorded
            .filter(|it| !it.is_empty())
            .unwrap_or_else(|| last_known_members(path).unwrap_or_default());
        let is_own = |member: &&MemberAddress| Some(member.id) == id;
        let name = identity
            .map(|it| it.name.clone())
            .or_else(|| Some(members.iter().find(is_own)?.node.clone()))
            .or_else(|| unverified_name(path));
        let voters: Vec<_> = members.iter().filter(|it| it.voter).collect();
        let founded_alone =
            identity.is_some_and(|it| it.formation == Formation::Formed && it.founding.is_none());
        let is_removed = identity.is_some_and(|it| it.formation == Formation::Removed);
        let was_sole_voter = match voters.as_slice() {
            [] => founded_alone,
            [only] => !is_removed && (id.is_none() || is_own(only)),
            _ => false,
        };
        let copy_mark = bound.filter(|it| it.original_at.is_some());
        let mut taken_names = Vec::new();
        if copy_mark.is_some() {
            taken_names.extend(members.into_iter().map(|it| it.node).chain(name.clone()));
        }
        Self {
            name,
            is_copy: copy_mark.is_some(),
            copy_mark,
            taken_names,
            was_sole_voter,
            has_raft_files: true,
        }
    }
}

/// Returns the name in an identity file whose checksum may not match.
fn unverified_name(path: &Path) -> Option<String> {
    let bytes = fs::read(path.join(IDENTITY_FILE)).ok()?;
    let fields: serde_json::Value = serde_json::from_slice(&bytes).ok()?;
    fields["name"].as_str().map(str::to_owned)
}

/// A node that has only waited for its cluster leaves an unused log, which is not worth a folder.
async fn has_raft_files(directory: &DataDirectory) -> bool {
    let has = |name: &str| directory.path().join(name).exists();
    if has(IDENTITY_FILE) || has(super::lower_bound::FILE) {
        return true;
    }
    if !has("raft") && !has("snapshots") {
        return false;
    }
    let position = crate::storage::SyncedPosition::default();
    let Ok(storage) = Storage::open_verified(directory, position, Metrics::default()) else {
        return true;
    };
    let is_unused = storage.log.is_unused() && storage.last_index().is_ok_and(|it| it == 0);
    storage.log.close().await;
    !is_unused
}
