//! Deleting all keys under a prefix: in one request if within the node's limit, otherwise in
//! batches.

use conclave_shared::Envelope;
use conclave_shared::limits::{OPS_PER_REQUEST, RECURSIVE_DELETE_KEYS};

use crate::model::text::{count, grouped};

/// Maximum number of failures listed; further ones are only counted.
const LISTED: usize = 100;

/// Progress of a prefix deletion.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DeleteProgress {
    pub prefix: String,
    /// Number of keys before the deletion began.
    pub keys: u64,
    pub deleted: u64,
    /// The first `LISTED` failures, as (key, reason).
    pub failures: Vec<(String, String)>,
    pub failed: u64,
    pub is_stopping: bool,
    pub is_over: bool,
}

impl DeleteProgress {
    /// Starts tracking the deletion of `keys` keys under `prefix`.
    #[must_use]
    pub fn of(prefix: &str, keys: u64) -> Self {
        Self {
            prefix: prefix.to_owned(),
            keys,
            ..Self::default()
        }
    }

    /// Records that a key could not be deleted, with the reason.
    pub fn fail(&mut self, key: &str, why: &str) {
        self.failed += 1;
        if self.failures.len() < LISTED {
            self.failures.push((key.to_owned(), why.to_owned()));
        }
    }

    /// Describes the progress or the result.
    #[must_use]
    pub fn sentence(&self) -> String {
        let (deleted, keys) = (grouped(self.deleted), grouped(self.keys));
        let mut text = match (self.is_over, self.is_stopping) {
            (true, true) => format!("Stopped. Deleted {deleted} of {keys} keys"),
            (true, false) => format!("Deleted {}", counted(self.deleted)),
            (false, true) => format!("Stopping. Deleted {deleted} of {keys} keys"),
            (false, false) => format!("Deleted {deleted} of {keys} keys"),
        };
        if self.failed > 0 {
            text.push_str(&format!("; {} not deleted", grouped(self.failed)));
        }
        text.push('.');
        text
    }
}

/// Returns whether the node deletes this many keys in one request.
#[must_use]
pub const fn is_one_request(keys: u64) -> bool {
    keys <= RECURSIVE_DELETE_KEYS as u64
}

/// Formats a key count.
#[must_use]
pub fn counted(keys: u64) -> String {
    count(keys, "key", "keys")
}

/// Splits keys into batches that each fit in one transaction.
pub fn parts(keys: &[Envelope]) -> impl Iterator<Item = &[Envelope]> {
    keys.chunks(OPS_PER_REQUEST)
}

/// Builds a transaction that deletes these keys if none changed since it was listed. The JSON is
/// formatted directly to keep the transaction types out of the wasm bundle.
#[must_use]
pub fn transaction(keys: &[Envelope]) -> String {
    let (mut conditions, mut operations) = (Vec::new(), Vec::new());
    for line in keys {
        let (field, key) = match &line.key_base64 {
            Some(encoded) => ("key_base64", encoded),
            None => ("key", &line.key),
        };
        let key = serde_json::Value::from(key.as_str());
        let revision = line.mod_revision;
        conditions.push(format!(r#"{{"{field}":{key},"revision":{revision}}}"#));
        operations.push(format!(r#"{{"op":"delete","{field}":{key}}}"#));
    }
    let (conditions, operations) = (conditions.join(","), operations.join(","));
    format!(r#"{{"if":[{conditions}],"then":[{operations}]}}"#)
}

#[cfg(test)]
mod tests {
    use conclave_shared::api::txn::{Condition, Operation, Transaction};

    use super::*;

    fn lines(count: usize) -> Vec<Envelope> {
        let line = |at: usize| Envelope {
            key: format!("k{at}"),
            mod_revision: at as u64,
            ..Envelope::default()
        };
        (0..count).map(line).collect()
    }

    #[test]
    fn a_part_is_what_a_transaction_takes_and_depends_on_what_was_listed() {
        let keys = lines(300);
        let sizes: Vec<usize> = parts(&keys).map(<[Envelope]>::len).collect();
        assert_eq!(sizes, [128, 128, 44]);
        let mut keys = keys[..2].to_vec();
        keys[0].key = "\"\\\n🗝\u{1}".to_owned();
        let read: Transaction = serde_json::from_str(&transaction(&keys)).unwrap();
        let condition = |line: &Envelope| Condition {
            key: Some(line.key.clone()),
            revision: Some(line.mod_revision),
            ..Condition::default()
        };
        let delete = |line: &Envelope| Operation::Delete {
            key: line.key.clone(),
            prev: false,
        };
        let meant = Transaction {
            conditions: keys.iter().map(condition).collect(),
            then: keys.iter().map(delete).collect(),
            or_else: None,
        };
        assert_eq!(read, meant);
    }

    #[test]
    fn the_result_names_what_stayed() {
        let mut progress = DeleteProgress::of("a/", 2_000);
        progress.deleted = 1_200;
        assert_eq!(progress.sentence(), "Deleted 1,200 of 2,000 keys.");
        progress.fail("a/1", "Conflict with another write.");
        progress.is_stopping = true;
        progress.is_over = true;
        assert_eq!(
            progress.sentence(),
            "Stopped. Deleted 1,200 of 2,000 keys; 1 not deleted."
        );
    }
}
