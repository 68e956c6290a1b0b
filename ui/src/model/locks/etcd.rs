//! etcd's locks and elections, which are ordinary keys.
//!
//! Each client puts `NAME/LEASE` under its lease, with the id in hexadecimal. The oldest key below
//! `NAME/` is first, whoever wrote it. A lock's keys are empty, and an election's have the proposal.

use conclave_shared::{Envelope, api::lease::LeaseInfo};

use crate::model::{folder::rows::FolderKey, key_id};

/// Waiters that are listed for one queue.
const MAX_WAITERS: usize = 100;

/// Returns the id of the folder `NAME/`, if the key `id` under `lease` is a place in a queue.
#[must_use]
pub fn queue_of(id: &str, lease: &str) -> Option<String> {
    let lease = lease.parse::<u64>().ok()?.cast_signed();
    let sign = if lease < 0 { "-" } else { "" };
    let (key, suffix) = (
        key_id::bytes(id),
        format!("{sign}{:x}", lease.unsigned_abs()),
    );
    let folder = key.strip_suffix(suffix.as_bytes())?;
    folder.ends_with(b"/").then(|| key_id::of(folder))
}

/// Returns the name of the queue in `folder`, as its clients write it.
fn name_of(folder: &str) -> String {
    let folder = key_id::bytes(folder);
    let name = folder.strip_suffix(b"/").filter(|it| !it.is_empty());
    key_id::label(&key_id::of(name.unwrap_or(&folder)))
}

/// Names the locks and elections that a lease holds or waits for; empty if there are none.
#[must_use]
pub fn held_by(lease: &LeaseInfo) -> String {
    const MAX_NAMED_KEYS: usize = 10;
    let keys = key_id::of_lease(lease);
    let mut folders = keys.iter().filter_map(|id| queue_of(id, &lease.id));
    let mut names: Vec<String> = folders
        .by_ref()
        .take(MAX_NAMED_KEYS)
        .map(|it| name_of(&it))
        .collect();
    names.extend(folders.next().map(|_| "and more".to_owned()));
    names.join(", ")
}

/// The result of a search for queues.
#[derive(Debug, Default)]
pub struct EtcdQueues {
    pub queues: Vec<EtcdQueue>,
    /// The search has reached a limit, so there may be more.
    pub is_cut: bool,
    pub requests: u32,
    /// The number of leases and keys that were read.
    pub entries: usize,
}

impl EtcdQueues {
    /// The time until the next search. It grows with the work, which bounds the load on the node.
    #[must_use]
    pub fn interval_ms(&self) -> u32 {
        let entries = u32::try_from(self.entries).unwrap_or(u32::MAX);
        entries.max(self.requests * 100).clamp(1_000, 30_000)
    }
}

/// A lock or an election.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EtcdQueue {
    /// The id of `NAME/`.
    pub folder: String,
    pub is_election: bool,
    /// The holder and the first waiters. Empty if the folder has too many keys to find the oldest.
    pub contenders: Vec<EtcdContender>,
    pub waiting: usize,
}

/// One key of a queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EtcdContender {
    pub id: String,
    pub create_revision: u64,
    pub lease: Option<String>,
    /// The start of the value.
    pub proposal: String,
    /// Says why the key does not belong in the queue; empty if it does.
    pub warning: &'static str,
}

impl EtcdQueue {
    /// Orders all keys of a folder as etcd's clients do.
    #[must_use]
    pub fn of(folder: String, records: Vec<Envelope>) -> Self {
        let (mut contenders, mut is_election) = (Vec::<EtcdContender>::new(), false);
        let waiting = records.len().saturating_sub(1);
        for record in records {
            let (create_revision, lease) = (record.create_revision, record.lease.clone());
            let (has_ttl, unread_bytes) = (record.ttl_ms.is_some(), record.value_bytes);
            let FolderKey {
                id, start, bytes, ..
            } = FolderKey::of(record);
            let warning = match &lease {
                Some(lease) if queue_of(&id, lease).as_ref() == Some(&folder) => "",
                None if !has_ttl => {
                    "This key has no lease. It blocks all later clients until you delete it."
                }
                _ => "This key is in the same folder, so later clients wait for it too.",
            };
            is_election |= warning.is_empty() && unread_bytes.unwrap_or(bytes) > 0;
            let proposal = start.unwrap_or_default();
            let at = contenders.partition_point(|it| it.create_revision <= create_revision);
            contenders.insert(
                at,
                EtcdContender {
                    id,
                    create_revision,
                    lease,
                    proposal,
                    warning,
                },
            );
            contenders.truncate(MAX_WAITERS + 1);
        }
        Self {
            folder,
            is_election,
            contenders,
            waiting,
        }
    }

    /// The name as its clients write it.
    #[must_use]
    pub fn name(&self) -> String {
        name_of(&self.folder)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(key: &str, lease: Option<u64>, create_revision: u64, value: &str) -> Envelope {
        Envelope {
            key: key.to_owned(),
            lease: lease.map(|it| it.to_string()),
            create_revision,
            value: Some(value.to_owned()),
            ..Envelope::default()
        }
    }

    #[test]
    fn a_key_of_a_queue_ends_with_its_own_lease() {
        assert_eq!(queue_of("/a//ff", "255").unwrap(), "/a//");
        assert_eq!(queue_of("a/-1", &u64::MAX.to_string()).unwrap(), "a/");
        assert_eq!(
            queue_of(&key_id::of(b"\x80/ff"), "255"),
            Some(key_id::of(b"\x80/"))
        );
        for other in ["a/fe", "a/0ff", "a/255", "ff"] {
            assert_eq!(queue_of(other, "255"), None, "{other}");
        }
    }

    #[test]
    fn the_oldest_key_is_first_whoever_wrote_it() {
        let records = vec![
            record("a/1", Some(1), 9, ""),
            record("a/b/2", Some(2), 8, ""),
            record("a/c", None, 7, "x"),
        ];
        let queue = EtcdQueue::of("a/".to_owned(), records);
        let order: Vec<_> = queue
            .contenders
            .iter()
            .map(|it| (&*it.id, it.warning.is_empty()))
            .collect();
        assert_eq!(order, [("a/c", false), ("a/b/2", false), ("a/1", true)]);
        assert!(!queue.is_election);
    }

    #[test]
    fn a_long_queue_keeps_its_oldest_keys() {
        let records = (1..=300).map(|it| record(&format!("a/{it:x}"), Some(it), 301 - it, "me"));
        let queue = EtcdQueue::of("a/".to_owned(), records.collect());
        assert_eq!(
            (queue.waiting, queue.contenders.len()),
            (299, MAX_WAITERS + 1)
        );
        assert_eq!(queue.contenders[0].create_revision, 1);
        assert!(queue.is_election);
    }

    #[test]
    fn a_lease_names_the_locks_that_end_with_it() {
        let lease = serde_json::json!({
            "id": "255", "ttl_ms": 1, "granted_ttl_ms": 1, "key_count": 3,
            "keys": ["job/ff", "primary/ff", "workers/a"],
        });
        assert_eq!(
            held_by(&serde_json::from_value(lease).unwrap()),
            "job, primary"
        );
    }
}
