//! The first log entries of a new cluster.
//!
//! Each founder writes them before Raft starts, in term 0: the membership, as openraft's
//! `initialize` would, and then one switch for each format. So whichever founder leads first commits
//! the format ahead of all requests, and has to ask no other founder.
//!
//! Raft takes entries with equal term and index to be equal. These entries must therefore be the
//! same on every founder and in every version. A founder may lack the later ones, like any follower.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use conclave_state::{CLUSTER_FORMAT, Command, FIRST_FORMAT, Op, RequestId};
use openraft::RaftLogReader as _;
use openraft::storage::{RaftLogStorage as _, RaftLogStorageExt as _};

use super::Storage;
use crate::raft::{Entry, LogId, Member, NodeId, Payload};

impl Storage {
    /// Writes the first entries durably, or those that a crash has left out. Returns false and
    /// writes nothing if Raft has run on this storage.
    ///
    /// # Errors
    ///
    /// The disk fails.
    pub async fn write_founding_log(&self, founders: BTreeMap<NodeId, Member>) -> io::Result<bool> {
        let mut log = self.log.clone();
        if log.read_vote().await?.is_some() || self.snapshots.current()?.is_some() {
            return Ok(false);
        }
        let last = log.get_log_state().await?.last_log_id;
        let mut missing = entries(founders);
        missing.retain(|entry| Some(entry.log_id) > last);
        if !missing.is_empty() {
            log.blocking_append(missing)
                .await
                .map_err(io::Error::other)?;
        }
        Ok(true)
    }
}

fn entries(founders: BTreeMap<NodeId, Member>) -> Vec<Entry> {
    let switches =
        (FIRST_FORMAT + 1..=CLUSTER_FORMAT).map(|it| Payload::Normal(Arc::new(switch(it))));
    let payloads = std::iter::once(Payload::Membership(founders.into())).chain(switches);
    let entry = |(index, payload)| Entry {
        log_id: LogId::new_term_index(0, index),
        payload,
    };
    (0..).zip(payloads).map(entry).collect()
}

fn switch(format: u8) -> Command {
    Command {
        log_time_ms: 0,
        wall_time_ms: 0,
        request_id: RequestId::of(0, format.into()),
        taken_at: 0,
        origin: "".into(),
        client: None,
        guard: None,
        op: Op::RaiseFormat { format },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::Vote;
    use crate::storage::codec;

    fn founders() -> BTreeMap<NodeId, Member> {
        [(1, Member::default())].into()
    }

    #[test]
    fn the_switch_has_the_same_bytes_in_every_version() {
        let bytes = codec::encode(&switch(4)).unwrap();
        assert_eq!(bytes, b"\x03\0\0\x0f0000000000000-4\0\0\0\0\x0c\x04");
        let bytes = codec::encode(&switch(5)).unwrap();
        assert_eq!(bytes, b"\x03\0\0\x0f0000000000000-5\0\0\0\0\x0c\x05");
        let bytes = codec::encode(&switch(6)).unwrap();
        assert_eq!(bytes, b"\x03\0\0\x0f0000000000000-6\0\0\0\0\x0c\x06");
    }

    #[tokio::test]
    async fn an_interrupted_founding_log_is_completed() {
        for written in 0..=4 {
            let mut storage = Storage::in_memory();
            let before = entries(founders()).into_iter().take(written);
            storage.log.blocking_append(before).await.unwrap();
            assert!(storage.write_founding_log(founders()).await.unwrap());
            let after = storage.log.try_get_log_entries(..).await.unwrap();
            assert_eq!(after, entries(founders()));
        }
    }

    #[tokio::test]
    async fn a_node_that_has_voted_gets_no_founding_log() {
        let mut storage = Storage::in_memory();
        storage.log.save_vote(&Vote::new(1, 1)).await.unwrap();
        assert!(!storage.write_founding_log(founders()).await.unwrap());
        assert_eq!(storage.log.try_get_log_entries(..).await.unwrap(), []);
    }
}
