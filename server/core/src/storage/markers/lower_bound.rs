//! A record, outside the log, of how far the log has been synced. A log cannot show by itself that
//! its end is missing.
//!
//! A stale bound is still true, so nothing waits for it. A file that is unreadable, or that names
//! another identity, is ignored.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;

use conclave_base::platform::files;
use conclave_shared::MemberAddress;
use serde::{Deserialize, Serialize};

use crate::raft::{LogId, NodeId, Vote};
use crate::storage::log_facts::LogBounds;
use crate::storage::{Identity, LogStore};

pub(in crate::storage) const FILE: &str = "lower-bound";
/// The file is padded to this size and overwritten in place, which also works on a full disk.
const FILE_BYTES: usize = 4_096;

/// What a node's Raft files must hold at least.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SyncedPosition {
    pub term: u64,
    pub commit_index: u64,
    /// The term of the entry at `commit_index`.
    pub(crate) commit_term: u64,
    /// The last entry if it is of `term`, else 0. Only a leader of a later term can remove it.
    pub last_index: u64,
}

impl SyncedPosition {
    fn of(vote: Vote, bounds: LogBounds) -> Self {
        let term = vote.leader_id.term;
        let committed = bounds.committed.max(bounds.purged);
        let last = bounds.last.filter(|id| id.leader_id.term == term);
        Self {
            term,
            commit_index: committed.map_or(0, |id| id.index()),
            commit_term: committed.map_or(0, |id| id.leader_id.term),
            last_index: last.map_or(0, |id| id.index()),
        }
    }

    /// Describes what is missing from files with a vote of `term` and the last entry `end`.
    pub(in crate::storage) fn shortfall(self, term: u64, end: Option<LogId>) -> Option<String> {
        let (end_term, end_index) = end.map_or((0, 0), |id| (id.leader_id.term, id.index()));
        let (needed_term, needed_index) = if term > self.term || self.last_index == 0 {
            (self.commit_term, self.commit_index)
        } else {
            (self.term, self.commit_index.max(self.last_index))
        };
        // The term counts too: a lost truncation brings a longer tail of an earlier term back.
        if end_index < needed_index || end_term < needed_term {
            return Some(format!(
                "the log ends at entry {end_index} of term {end_term}, but had reached entry \
                 {needed_index} of term {needed_term}"
            ));
        }
        (term < self.term).then(|| format!("the log lacks the vote of term {}", self.term))
    }
}

impl LogStore {
    /// Returns what is durable by now; `None` before the first vote, and in memory.
    #[must_use]
    pub fn synced_position(&self) -> Option<SyncedPosition> {
        let Self::Durable(wal) = self else {
            return None;
        };
        let (vote, bounds) = wal.synced();
        Some(SyncedPosition::of(vote?, bounds))
    }
}

/// The file's contents: the CRC-32 of the JSON in hexadecimal, a space, and the JSON.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LowerBound {
    #[serde(flatten)]
    pub position: SyncedPosition,
    /// The position comes from another member, which has shown that these files are an older copy.
    pub older_copy: bool,
    pub cluster_id: String,
    pub node_id: NodeId,
    /// The members, for a node that can no longer read them from its log. Empty if unknown.
    pub members: Vec<MemberAddress>,
    /// The members that last ran as read replicas, for a start at which they are unreachable.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub read_replicas: Vec<NodeId>,
    /// The members that run with `-inmem`, whose successors may come from another address.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub in_memory: Vec<NodeId>,
    /// The directory is a copy: another process has answered with its id at this address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub original_at: Option<String>,
    /// A leader has shown that the cluster lacks the last committed entry of these files.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ahead: bool,
    /// The node had applied this log index when it found that it has diverged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub diverged_at: Option<u64>,
}

impl LowerBound {
    /// Returns the bound of an identity for which nothing is recorded.
    #[must_use]
    pub fn empty(identity: &Identity) -> Self {
        Self {
            position: SyncedPosition::default(),
            older_copy: false,
            cluster_id: identity.cluster.to_string(),
            node_id: identity.id,
            members: Vec::new(),
            read_replicas: Vec::new(),
            in_memory: Vec::new(),
            original_at: None,
            ahead: false,
            diverged_at: None,
        }
    }

    /// Reads the bound of any identity. Blocks.
    #[must_use]
    pub fn read(directory: &Path) -> Option<Self> {
        let text = fs::read_to_string(directory.join(FILE)).ok()?;
        let (checksum, json) = text.lines().next()?.split_once(' ')?;
        let is_intact = u32::from_str_radix(checksum, 16) == Ok(crc32fast::hash(json.as_bytes()));
        serde_json::from_str(json).ok().filter(|_| is_intact)
    }

    /// Reads the bound of this identity. Blocks.
    #[must_use]
    pub fn of(directory: &Path, identity: &Identity) -> Option<Self> {
        Self::read(directory)
            .filter(|it| it.node_id == identity.id && it.cluster_id == identity.cluster.to_string())
    }

    /// Writes the bound durably. The log must have synced the position. Blocks.
    ///
    /// # Errors
    ///
    /// The disk fails.
    pub fn write(&self, directory: &Path) -> io::Result<()> {
        let json = serde_json::to_string(self)?;
        let mut bytes = format!("{:08x} {json}\n", crc32fast::hash(json.as_bytes())).into_bytes();
        bytes.resize(bytes.len().next_multiple_of(FILE_BYTES), b' ');
        let mut options = File::options();
        options.write(true).create(true).truncate(false);
        let mut file = options.open(directory.join(FILE))?;
        let old_length = file.metadata()?.len();
        file.write_all(&bytes)?;
        if old_length > bytes.len() as u64 {
            file.set_len(bytes.len() as u64)?;
        }
        file.sync_data()?;
        if old_length == 0 {
            files::sync_directory(directory)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn position(vote_term: u64) -> SyncedPosition {
        let bounds = LogBounds {
            purged: None,
            committed: Some(LogId::new_term_index(3, 10)),
            last: Some(LogId::new_term_index(3, 12)),
        };
        SyncedPosition::of(Vote::new(vote_term, 1), bounds)
    }

    #[test]
    fn only_a_later_leader_may_have_removed_uncommitted_entries() {
        for (recorded_term, term, end, is_complete) in [
            (3, 3, 12, true),
            (3, 3, 11, false),
            (3, 4, 10, true),
            (3, 4, 9, false),
            (4, 4, 10, true),
            (4, 3, 12, false),
        ] {
            let missing =
                position(recorded_term).shortfall(term, Some(LogId::new_term_index(3, end)));
            assert_eq!(
                missing.is_none(),
                is_complete,
                "{recorded_term} {term} {end}"
            );
        }
    }

    #[test]
    fn a_longer_tail_of_an_earlier_term_hides_no_loss() {
        let stale = Some(LogId::new_term_index(2, 100));
        assert!(position(3).shortfall(3, stale).is_some());
    }

    #[test]
    fn a_damaged_file_never_gives_another_bound() {
        let folder = tempfile::tempdir().unwrap();
        let bound = LowerBound {
            position: position(3),
            older_copy: false,
            cluster_id: "c".to_owned(),
            node_id: 8,
            members: Vec::new(),
            read_replicas: Vec::new(),
            in_memory: Vec::new(),
            original_at: None,
            ahead: false,
            diverged_at: None,
        };
        bound.write(folder.path()).unwrap();
        assert_eq!(LowerBound::read(folder.path()).as_ref(), Some(&bound));
        let path = folder.path().join(FILE);
        let text = fs::read_to_string(&path).unwrap();
        let json = r#"{"term":3,"commit_index":10,"commit_term":3,"last_index":12,"older_copy":false,"cluster_id":"c","node_id":8,"members":[]}"#;
        assert_eq!(&text.trim_end()[9..], json, "later versions read this form");
        for at in 0..text.trim_end().len() {
            let mut bytes = text.clone().into_bytes();
            bytes[at] ^= 1;
            fs::write(&path, bytes).unwrap();
            assert_eq!(LowerBound::read(folder.path()), None, "byte {at}");
        }
    }
}
