//! The outcome of each request id: the table that deduplicates retried writes.
//!
//! The table is replicated state: every replica evicts the same ids at the same log index (Raft
//! dissertation §6.3). The newest [`MIN_KEPT_IDS`] ids are always retained. Older ids are retained for up
//! to [`MAX_ID_AGE_MS`] of log time, while the table is smaller than [`MAX_TABLE_BYTES`].
//!
//! Eviction is safe for in-flight writes (invariant 13). Each command carries an index that was
//! committed when its origin received it. If a later outcome was evicted, the command might be a duplicate,
//! and is refused.

use hashbrown::HashTable;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::shared_queue::SharedQueue;
use super::{Command, Op, Outcome, Rejection, RequestId, StoredOutcome};

/// Number of ids retained regardless of age.
const MIN_KEPT_IDS: usize = 100_000;
/// Maximum age of ids beyond [`MIN_KEPT_IDS`], milliseconds of log time.
const MAX_ID_AGE_MS: u64 = 10 * 60 * 1_000;
/// Once the table reaches this size, at most [`MIN_KEPT_IDS`] ids are retained.
const MAX_TABLE_BYTES: u64 = 16 << 20;
/// Size of the buffer for hashing an entry: three `u64`s and an encoded outcome. An outcome is a
/// variant tag and up to four numbers, at most ten bytes each.
const HASHED_BYTES: usize = 3 * 8 + 5 * 10;
/// Bytes counted for each entry in addition to the length of its id.
const ENTRY_BYTES: u64 = 96;

/// A request id and its final outcome.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SettledRequest {
    pub id: RequestId,
    /// Log index of the entry that settled the request.
    pub index: u64,
    log_time_ms: u64,
    /// Digest of the request, to distinguish a retry from a different request with the same id.
    fingerprint: u64,
    pub settled: StoredOutcome,
}

impl SettledRequest {
    /// Returns true when this request had the given operation and guard.
    #[must_use]
    pub fn is_for(&self, op: &Op, guard: Option<&super::Guard>) -> bool {
        self.fingerprint == fingerprint(op, guard)
    }
}

/// The table of request outcomes, oldest first.
#[derive(Debug, Clone, Default)]
pub struct Requests {
    entries: SharedQueue<SettledRequest>,
    /// Maps a request id's hash to its entry's sequence number. `entries[0]` has the number
    /// `first`.
    index: HashTable<u32>,
    first: u32,
    bytes: u64,
    hash: u64,
    /// Log index of the newest entry that was evicted.
    forgotten: u64,
}

impl Requests {
    /// An outcome stays for at least this many later log entries.
    pub const MIN_KEPT_ENTRIES: u64 = MIN_KEPT_IDS as u64;

    /// Returns the outcome for a command that must not be applied, such as a retry.
    pub(super) fn refuse(&self, command: &Command) -> Option<Outcome> {
        match self.get(&command.request_id) {
            Some(known) if known.settled == StoredOutcome::Withdrawn => {
                Some(known.settled.replay(known.index))
            }
            Some(known)
                if known.fingerprint == fingerprint(&command.op, command.guard.as_ref()) =>
            {
                Some(known.settled.replay(known.index))
            }
            Some(_) => Some(Outcome::Rejected(Rejection::KeyReused)),
            None if command.taken_at < self.forgotten => {
                Some(Outcome::Rejected(Rejection::Forgotten {
                    requested: self.forgotten,
                }))
            }
            None => None,
        }
    }

    /// Stores an applied command's outcome under its request id.
    pub(super) fn keep(&mut self, index: u64, log_time_ms: u64, command: &Command, new: &Outcome) {
        // These commands are safe to repeat and need no entry.
        if command.op.is_renewal() || matches!(command.op, Op::Tick) {
            return;
        }
        if let Some(settled) = StoredOutcome::of(new) {
            self.push(SettledRequest {
                id: command.request_id.clone(),
                index,
                log_time_ms,
                fingerprint: fingerprint(&command.op, command.guard.as_ref()),
                settled,
            });
            self.forget(log_time_ms);
        }
    }

    /// Settles an id permanently: returns its outcome, or withdraws the id if it has none.
    pub(super) fn settle(&mut self, index: u64, log_time_ms: u64, id: &RequestId) -> Outcome {
        if let Some(known) = self.get(id) {
            return Outcome::Settlement(known.clone());
        }
        let mark = SettledRequest {
            id: id.clone(),
            index,
            log_time_ms,
            fingerprint: 0,
            settled: StoredOutcome::Withdrawn,
        };
        self.push(mark.clone());
        self.forget(log_time_ms);
        Outcome::Settlement(mark)
    }

    fn push(&mut self, entry: SettledRequest) {
        let number = self
            .first
            .wrapping_add(u32::try_from(self.entries.len()).unwrap_or(u32::MAX));
        let id_hashed = id_hash(&entry.id);
        self.bytes += size(&entry);
        self.hash = self.hash.wrapping_add(hash(&entry, id_hashed));
        let (entries, first) = (&self.entries, self.first);
        self.index.insert_unique(id_hashed, number, |number| {
            id_hash(&entries[offset(first, *number)].id)
        });
        self.entries.push_back(entry);
    }

    fn forget(&mut self, now_ms: u64) {
        while self.entries.len() > MIN_KEPT_IDS {
            let Some(oldest) = self.entries.front() else {
                return;
            };
            if self.bytes <= MAX_TABLE_BYTES
                && now_ms.saturating_sub(oldest.log_time_ms) <= MAX_ID_AGE_MS
            {
                return;
            }
            let id_hashed = id_hash(&oldest.id);
            self.bytes -= size(oldest);
            self.hash = self.hash.wrapping_sub(hash(oldest, id_hashed));
            self.forgotten = oldest.index;
            let first = self.first;
            if let Ok(found) = self.index.find_entry(id_hashed, |number| *number == first) {
                found.remove();
            }
            self.entries.pop_front();
            self.first = first.wrapping_add(1);
        }
    }
}

impl Requests {
    /// Returns an id's outcome; `None` if the id is unknown or was evicted. Ids of different tokens
    /// never meet. An id without a name meets every name, and then the oldest outcome counts.
    #[must_use]
    pub fn get(&self, id: &RequestId) -> Option<&SettledRequest> {
        let candidates = self.index.iter_hash(id_hash(id));
        let offsets = candidates.map(|number| offset(self.first, *number));
        let oldest = offsets
            .filter(|at| self.entries[*at].id.matches(id))
            .min()?;
        Some(&self.entries[oldest])
    }

    /// Returns the ids from the oldest to the newest.
    pub fn iter(&self) -> impl Iterator<Item = &SettledRequest> {
        self.entries.iter()
    }

    /// Returns the number of ids.
    #[must_use]
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns true when no id is kept.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.entries.len() == 0
    }

    /// Returns a digest of all entries, maintained incrementally like the key digest.
    #[must_use]
    pub const fn hash(&self) -> u64 {
        self.hash
    }

    /// Returns the log index of the newest evicted outcome, or 0 if none was evicted.
    #[must_use]
    pub const fn forgotten(&self) -> u64 {
        self.forgotten
    }

    /// Returns the log index of the oldest outcome that is kept.
    #[must_use]
    pub fn oldest(&self) -> Option<u64> {
        self.entries.front().map(|entry| entry.index)
    }
}

/// Rebuilding from a snapshot.
impl Requests {
    /// Returns an empty table in which outcomes up to log index `forgotten` count as evicted. It has
    /// room for the `expected` entries.
    #[must_use]
    pub fn restore(forgotten: u64, expected: u64) -> Self {
        Self {
            index: HashTable::with_capacity(expected.min(MAX_TABLE_BYTES / ENTRY_BYTES) as usize),
            forgotten,
            ..Self::default()
        }
    }

    /// Restores one entry from a snapshot. Entries must be restored oldest first.
    pub fn restore_entry(&mut self, entry: SettledRequest) {
        self.push(entry);
    }
}

fn offset(first: u32, number: u32) -> usize {
    number.wrapping_sub(first) as usize
}

fn id_hash(id: &RequestId) -> u64 {
    xxh3_64(id.as_str().as_bytes())
}

fn size(entry: &SettledRequest) -> u64 {
    ENTRY_BYTES + entry.id.as_str().len() as u64
}

/// Digest of a request's stored encoding, which never changes for a given operation. A named owner is
/// left out, because only the attempts after the switch to format 6 have one.
fn fingerprint(op: &Op, guard: Option<&super::Guard>) -> u64 {
    /// Room for the encoding of a put, beside its key, value and content type.
    const FRAMING_BYTES: usize = 64;
    let buffer = Vec::with_capacity(op.bytes() + FRAMING_BYTES);
    // Serialisation cannot fail: the operation was already encoded in its log entry.
    xxh3_64(&postcard::to_io(&(&*op.without_owner(), guard), buffer).unwrap_or_default())
}

fn hash(entry: &SettledRequest, id_hash: u64) -> u64 {
    let numbers = [entry.index, entry.log_time_ms, entry.fingerprint];
    let mut bytes = [0; HASHED_BYTES];
    for (chunk, number) in bytes.chunks_exact_mut(8).zip(numbers) {
        chunk.copy_from_slice(&number.to_le_bytes());
    }
    // What is left of the buffer is enough for any outcome.
    let written = postcard::to_slice(&entry.settled, &mut bytes[3 * 8..]).map_or(0, |s| s.len());
    let digest = xxh3_64_with_seed(&bytes[..3 * 8 + written], id_hash);
    let caller = entry.id.caller();
    caller.map_or(digest, |name| xxh3_64_with_seed(name.as_bytes(), digest))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Key, KeyCondition, Put, State, apply};

    struct RequestMachine {
        state: State,
        requests: Requests,
        index: u64,
    }

    impl RequestMachine {
        fn new() -> Self {
            Self {
                state: State::default(),
                requests: Requests::default(),
                index: 0,
            }
        }

        fn apply(&mut self, id: &str, taken_at: u64, log_time_ms: u64, op: Op) -> Outcome {
            self.index += 1;
            let command = Command {
                log_time_ms,
                wall_time_ms: 0,
                request_id: RequestId::new(id).unwrap(),
                taken_at,
                origin: "node0".into(),
                client: None,
                guard: None,
                op,
            };
            apply(&mut self.state, &mut self.requests, self.index, &command).outcome
        }

        fn put(&mut self, id: &str, value: &str) -> Outcome {
            self.apply(id, self.index, 0, put(value, KeyCondition::default()))
        }
    }

    fn put(value: &str, condition: KeyCondition) -> Op {
        Op::Put {
            put: Put {
                key: Key::try_from("k").unwrap(),
                value: bytes::Bytes::copy_from_slice(value.as_bytes()),
                content_type: "text/plain".into(),
                lifetime: crate::Lifetime::Forever,
            },
            condition,
            return_previous: false,
        }
    }

    fn withdraw(id: &str) -> Op {
        Op::SettleRequest {
            id: RequestId::new(id).unwrap(),
        }
    }

    #[test]
    fn a_repeated_id_gets_the_first_outcome_and_changes_nothing() {
        let mut machine = RequestMachine::new();
        let first = machine.put("r", "1");
        machine.put("other", "2");
        let again = machine.put("r", "1");
        assert_eq!(again, Outcome::Replayed(Box::new(first)));
        assert_eq!(machine.state.get("k").unwrap().shared_value(), "2");
        assert_eq!(machine.state.revision(), 2);
    }

    #[test]
    fn a_refusal_is_an_outcome_that_is_repeated_too() {
        let mut machine = RequestMachine::new();
        let absent = KeyCondition {
            exists: Some(true),
            ..KeyCondition::default()
        };
        machine.apply("r", 0, 0, put("1", absent.clone()));
        machine.put("other", "2");
        let again = machine.apply("r", 0, 0, put("1", absent));
        let refused = Outcome::Rejected(Rejection::PreconditionFailed { current: None });
        assert_eq!(again, Outcome::Replayed(Box::new(refused)));
    }

    #[test]
    fn another_request_under_a_used_id_is_refused() {
        let mut machine = RequestMachine::new();
        machine.put("r", "1");
        let other = machine.put("r", "2");
        assert_eq!(other, Outcome::Rejected(Rejection::KeyReused));
        assert_eq!(machine.state.get("k").unwrap().shared_value(), "1");
    }

    #[test]
    fn a_withdrawn_id_can_never_be_applied() {
        let mut machine = RequestMachine::new();
        let Outcome::Settlement(mark) = machine.apply("x", 0, 0, withdraw("r")) else {
            panic!("no settlement");
        };
        assert_eq!(mark.settled, StoredOutcome::Withdrawn);
        let late = machine.put("r", "1");
        assert_eq!(late, Outcome::Rejected(Rejection::Withdrawn));
        assert!(machine.state.is_empty());
        // Settling the id again returns the same outcome.
        let again = machine.apply("y", 0, 0, withdraw("r"));
        assert_eq!(again, Outcome::Settlement(mark));
    }

    #[test]
    fn an_applied_id_cannot_be_withdrawn() {
        let mut machine = RequestMachine::new();
        machine.put("r", "1");
        let Outcome::Settlement(known) = machine.apply("x", 0, 0, withdraw("r")) else {
            panic!("no settlement");
        };
        assert!(matches!(known.settled, StoredOutcome::Put(stamps) if stamps.mod_revision == 1));
    }

    #[test]
    fn the_last_100_000_ids_stay_and_older_ones_go_by_age() {
        let mut machine = RequestMachine::new();
        for number in 0..MIN_KEPT_IDS as u64 {
            machine.apply(
                &format!("r{number}"),
                u64::MAX,
                0,
                withdraw(&format!("w{number}")),
            );
        }
        assert_eq!(machine.requests.len(), MIN_KEPT_IDS);
        let young = machine.apply("y", u64::MAX, MAX_ID_AGE_MS, withdraw("young"));
        assert!(matches!(young, Outcome::Settlement(_)));
        assert_eq!(
            machine.requests.len(),
            MIN_KEPT_IDS + 1,
            "nothing is evicted within the age and size limits"
        );
        machine.apply("z", u64::MAX, MAX_ID_AGE_MS + 1, withdraw("old"));
        assert_eq!(machine.requests.len(), MIN_KEPT_IDS);
        assert_eq!(machine.requests.forgotten(), 2);
        let id = |text: &str| RequestId::new(text).unwrap();
        assert!(machine.requests.get(&id("w1")).is_none());
        assert_eq!(machine.requests.get(&id("w2")).unwrap().index, 3);
        assert_eq!(
            machine.requests.get(&id("old")).unwrap().index,
            MIN_KEPT_IDS as u64 + 2
        );
    }

    #[test]
    fn more_than_100_000_ids_stay_only_while_the_table_is_small() {
        let mut requests = Requests::default();
        let id = |number: u64| RequestId::new(&format!("{number:064}")).unwrap();
        for number in 0..200_000 {
            requests.settle(number + 1, 0, &id(number));
        }
        let most = MAX_TABLE_BYTES / (ENTRY_BYTES + 64);
        assert_eq!(requests.len() as u64, most);
        assert_eq!(requests.forgotten(), 200_000 - most);
        assert!(requests.get(&id(199_999)).is_some());
    }

    #[test]
    fn a_command_older_than_what_was_forgotten_is_refused() {
        let mut machine = RequestMachine::new();
        for number in 0..=MIN_KEPT_IDS {
            machine.apply(
                "r",
                u64::MAX,
                number as u64 * MAX_ID_AGE_MS,
                withdraw(&format!("w{number}")),
            );
        }
        let forgotten = machine.requests.forgotten();
        assert!(forgotten > 0);
        let op = || put("1", KeyCondition::default());
        let late = machine.apply("late", forgotten - 1, 0, op());
        let refused = Rejection::Forgotten {
            requested: forgotten,
        };
        assert_eq!(late, Outcome::Rejected(refused));
        let in_time = machine.apply("late", forgotten, 0, op());
        assert!(
            matches!(in_time, Outcome::Put { .. }),
            "a `Forgotten` rejection leaves the request id unused"
        );
    }

    #[test]
    fn the_hash_depends_on_what_is_kept() {
        let (mut one, mut other) = (RequestMachine::new(), RequestMachine::new());
        for machine in [&mut one, &mut other] {
            machine.put("a", "1");
            machine.put("b", "2");
        }
        assert_eq!(one.requests.hash(), other.requests.hash());
        let mut restored = Requests::restore(one.requests.forgotten(), 0);
        for entry in one.requests.iter() {
            restored.restore_entry(entry.clone());
        }
        assert_eq!(restored.hash(), one.requests.hash());
        assert!(restored.get(&RequestId::new("b").unwrap()).is_some());
        other.put("c", "3");
        assert_ne!(one.requests.hash(), other.requests.hash());
    }
}
