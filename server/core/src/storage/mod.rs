//! Everything a node keeps: the log, snapshots, its identity, and the adapter that applies
//! committed entries to [`conclave_state`].
//!
//! ```text
//! DIR/LOCK                  held while a process uses the directory
//! DIR/node.json             format, cluster id, Raft id, node name (invariant 10), a checksum
//! DIR/formation.json        cluster formation state, until node.json exists (see `formation`)
//! DIR/raft/                 the log: entries, vote, committed index
//! DIR/lower-bound           how far the log has been synced, and the members
//! DIR/suspended.json        the cluster that claims this node, while it is suspended
//! DIR/reset.json            exists from `conclave reset` until the node is a member again
//! DIR/snapshots/N.snap      one complete snapshot; N is the log index after its last entry
//! DIR/snapshots/*.tmp       unfinished ones, deleted at start
//! DIR/left-N/               the files of an earlier identity
//! DIR/moving.json           exists while a move to another cluster may still be undone, and during a reset
//! DIR/history*              see `history`; nothing here reads it
//! DIR/multi                 see `multi`; kept when the node moves to another cluster
//! ```

mod backup_pins;
mod backup_stream;
mod codec;
mod damage;
mod directory;
mod disk_space;
mod erasure;
mod extra_log;
mod founding_log;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
#[cfg(test)]
mod golden_tests;
mod high_water;
mod layout;
mod log;
mod log_facts;
mod log_store;
mod markers;
mod memory_log;
mod offline;
mod ownership;
mod published;
mod recent_hashes;
mod snapshot_builder;
mod snapshot_file;
mod snapshot_header;
mod snapshots;
mod start_cost;
mod state_machine;
mod stopped_node;
mod sync_monitor;
#[cfg(test)]
mod tests;
pub mod torn_tail;

use std::io;

use crate::metrics::Metrics;
use crate::raft::TypeConfig;

pub(crate) use backup_stream::{BackupStream, PinnedState};
pub use codec::UnknownFormat;
pub use damage::OpenError;
pub use directory::make_durably;
pub use directory::{
    DataDirectory, DirectoryError, Formation, IDENTITY_FILE, Identity, write_seeking,
};
pub use disk_space::{DiskSpace, Reservation, WriterRole};
pub(crate) use erasure::ErasableFiles;
pub(crate) use extra_log::ExtraLog;
pub use layout::UNFINISHED_RESTORE;
pub use layout::has_node_files;
pub use log_facts::{encoded_size, must_sync_vote};
pub use log_store::LogStore;
pub use markers::cut_marker;
pub use markers::former_member::FormerMember;
pub use markers::healing_record::HealingRecord;
pub use markers::left_folder::{DeletionError, directory_of_left};
pub use markers::lower_bound::LowerBound;
pub(crate) use markers::lower_bound::SyncedPosition;
pub use markers::moving::MultiFolder;
pub use markers::reset_record::{
    ResetRecord, delete_command, is_bound_to_name, reset_advice, reset_command,
};
pub use markers::rival_cluster::RivalCluster;
pub use markers::{etcd_addresses, secured_mark};
pub(crate) use offline::LogPosition;
pub use offline::{FullState, StateSummary, last_known_members};
pub use ownership::refuse_root;
pub(crate) use published::PublishedState;
pub use snapshot_file::SnapshotFile;
pub use snapshots::{IncomingSnapshot, Snapshots};
pub use state_machine::StateMachine;
pub use stopped_node::StoppedNode;
pub use stopped_node::copy_with_holes;
pub use sync_monitor::{SyncMonitor, SyncReport};

use log::Wal;
use memory_log::MemoryLog;

/// The openraft handle, for this state machine.
pub type Raft = openraft::Raft<TypeConfig, StateMachine>;

/// A complete snapshot with its log position.
pub type Snapshot = openraft::alias::SnapshotOf<TypeConfig, SnapshotFile>;

/// The opened storage of one node; clones share it.
#[derive(Debug, Clone)]
pub struct Storage {
    pub log: LogStore,
    pub snapshots: Snapshots,
}

impl Storage {
    /// Opens the durable storage below a data directory. Blocks while the log is replayed.
    ///
    /// # Errors
    ///
    /// A file is damaged (the text names it) or cannot be read or written.
    pub fn open(directory: &DataDirectory, metrics: Metrics) -> io::Result<Self> {
        Ok(Self {
            log: LogStore::Durable(Wal::open(&directory.path().join("raft"), metrics)?),
            snapshots: Snapshots::open(&directory.path().join("snapshots"))?,
        })
    }

    /// Returns the index of the last entry in the log or the snapshot, or 0.
    ///
    /// # Errors
    ///
    /// The snapshot is damaged, or cannot be read.
    pub fn last_index(&self) -> io::Result<u64> {
        let snapshot = self
            .snapshots
            .current()?
            .and_then(|(meta, _)| meta.last_log_id);
        // Ids compare by term first, and a log's uncommitted end can have the higher term.
        let ends = snapshot.into_iter().chain(self.log.bounds().last);
        Ok(ends.map(|id| id.index()).max().unwrap_or(0))
    }

    /// Returns in-memory storage, which is lost when the process exits.
    #[must_use]
    pub fn in_memory() -> Self {
        Self {
            log: LogStore::Memory(MemoryLog::default()),
            snapshots: Snapshots::in_memory(),
        }
    }
}
