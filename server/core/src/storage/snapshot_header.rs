//! The first record of a snapshot or backup. Its first byte selects the decoder:
//!
//! | byte | data format | fields |
//! |---|---|---|
//! | 3 | 3 | the common ones |
//! | 4 | up to 5 | then [`LeaseFields`], and [`SECURED`] in the backup of a secured cluster |
//! | 6 | 6 | then [`LeaseFields`], [`SharingFields`], and whether the cluster is secured |
//!
//! A node can take a snapshot before its cluster has switched. That state is written with the byte 4.

use std::io;

use conclave_base::util::encoding;
use conclave_shared::api::access::SecurityMode;
use conclave_state::{CLUSTER_FORMAT, FIRST_FORMAT, LEASE_FORMAT, Requests, SHARING_FORMAT, State};
use serde::{Deserialize, Serialize};

use super::codec;
use crate::events::Tail;
use crate::raft::{SnapshotMeta, encoded};

/// The checksum covers this byte. Backups from before 0.9.0 lack it.
const SECURED: u8 = 1;

/// The fields that are not skipped are those that all formats have.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct SnapshotHeader {
    #[serde(with = "encoded")]
    pub(super) meta: SnapshotMeta,
    pub(super) revision: u64,
    log_time_ms: u64,
    pub(super) wall_time_ms: u64,
    pub(super) keys: u64,
    /// Number of request outcomes. The file stores them oldest first.
    pub(super) requests: u64,
    /// Log index of the newest request outcome that was evicted.
    pub(super) forgotten: u64,
    pub(super) locks: u64,
    /// Number of recent change sets, which let watchers resume on a new node. The file stores them
    /// oldest first.
    pub(super) changes: u64,
    /// Every change after this revision is included.
    pub(super) floor: u64,
    /// Digest of the state and the requests.
    pub(super) hash: u64,
    #[serde(skip)]
    pub(super) lease_fields: LeaseFields,
    #[serde(skip)]
    pub(super) sharing_fields: SharingFields,
    #[serde(skip)]
    pub(super) is_secured: bool,
}

/// The fields that format 4 adds.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct LeaseFields {
    format: u8,
    compacted: u64,
    pub(super) leases: u64,
}

/// The fields that format 6 adds.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct SharingFields {
    last_number: u64,
    erased_index: u64,
    erased_revision: u64,
    pub(super) quotas: u64,
}

impl SnapshotHeader {
    pub(super) fn of(
        meta: &SnapshotMeta,
        state: &State,
        requests: &Requests,
        tail: &Tail,
        security: SecurityMode,
    ) -> Self {
        Self {
            meta: meta.clone(),
            revision: state.revision(),
            log_time_ms: state.log_time_ms(),
            wall_time_ms: state.wall_time_ms(),
            keys: state.len() as u64,
            requests: requests.len() as u64,
            forgotten: requests.forgotten(),
            locks: state.locks().len() as u64,
            changes: tail.entries.len() as u64,
            floor: tail.floor,
            hash: state.hash().wrapping_add(requests.hash()),
            lease_fields: LeaseFields {
                format: state.format(),
                compacted: state.compacted(),
                leases: state.leases().len() as u64,
            },
            sharing_fields: SharingFields {
                last_number: state.last_number(),
                erased_index: state.erased_index(),
                erased_revision: state.erased_revision(),
                quotas: state.quotas().len() as u64,
            },
            is_secured: security == SecurityMode::Secured,
        }
    }

    /// Returns the state with all that the header has, and without any record.
    pub(super) fn empty_state(&self) -> State {
        let (lease, sharing) = (&self.lease_fields, &self.sharing_fields);
        let mut state = State::restore(self.revision, self.log_time_ms, self.wall_time_ms);
        state.restore_format(lease.format, lease.compacted);
        state.restore_last_number(sharing.last_number);
        state.restore_erasure(sharing.erased_index, sharing.erased_revision);
        state
    }

    pub(super) fn encode(&self) -> io::Result<Vec<u8>> {
        let (mut record, lease) = (Vec::new(), &self.lease_fields);
        if lease.format < SHARING_FORMAT {
            encoding::append(&(LEASE_FORMAT, self, lease), &mut record)?;
            record.extend(self.is_secured.then_some(SECURED));
        } else {
            let fields = (self, lease, &self.sharing_fields, self.is_secured);
            encoding::append(&(SHARING_FORMAT, fields), &mut record)?;
        }
        Ok(record)
    }

    pub(super) fn decode(record: &[u8]) -> io::Result<Self> {
        let header = match record.split_first() {
            Some((&SHARING_FORMAT, body)) => {
                let ((common, lease_fields, sharing_fields, is_secured), _) = codec::split(body)?;
                Self {
                    lease_fields,
                    sharing_fields,
                    is_secured,
                    ..common
                }
            }
            Some((&LEASE_FORMAT, body)) => {
                let ((common, lease_fields), rest) = codec::split(body)?;
                Self {
                    lease_fields,
                    is_secured: rest.first() == Some(&SECURED),
                    ..common
                }
            }
            Some((&format, _)) if format > CLUSTER_FORMAT => return Err(too_new(format)),
            _ => codec::decode(record)?,
        };
        if header.lease_fields.format > CLUSTER_FORMAT {
            return Err(too_new(header.lease_fields.format));
        }
        Ok(header)
    }
}

fn too_new(format: u8) -> io::Error {
    codec::UnknownFormat::error(format!(
        "the snapshot has format {format}, but this version reads only formats {FIRST_FORMAT} to {CLUSTER_FORMAT}"
    ))
}
