//! The record that the cluster keeps of a recorded token, and what a connection has learned of it.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use arc_swap::ArcSwapOption;
use conclave_shared::api::access::{Permission, RECORD_KEYS, TokenClaims};
use conclave_state::{Record, State};
use serde::{Deserialize, Serialize};

/// Returns the key of a token's record.
#[must_use]
pub fn record_key(name: &str) -> String {
    format!("{RECORD_KEYS}{name}")
}

/// Returns the names and records of the recorded tokens.
pub fn token_records(state: &State) -> impl Iterator<Item = (String, TokenRecord)> {
    state.with_prefix(RECORD_KEYS).filter_map(|(key, stored)| {
        let name = key.shown().strip_prefix(RECORD_KEYS)?.to_owned();
        Some((name, TokenRecord::of(stored)?))
    })
}

/// The value of a key below [`RECORD_KEYS`], as JSON.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenRecord {
    pub id: String,
    pub allow: Vec<Permission>,
    /// Seconds since 1970.
    pub expires: Option<u64>,
    pub created_by: String,
    pub created_ms: u64,
    /// How often a permission was taken away. An open stream compares it with the count at its start.
    pub narrowings: u64,
    pub suspended: bool,
}

impl TokenRecord {
    /// Returns `None` for another value, which was written while the cluster was open or older.
    #[must_use]
    pub fn of(stored: &Record) -> Option<Self> {
        serde_json::from_slice(&stored.value).ok()
    }

    #[must_use]
    pub fn to_json(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("a record has only texts, numbers and flags")
    }
}

/// Ties a signed token to its record.
#[derive(Debug, Default)]
pub struct RecordLink {
    pub id: String,
    /// The newest version of the record that this node or its leader has shown.
    pub known: ArcSwapOption<KnownRecord>,
    /// The leader has no record with this id. An id never comes back.
    pub has_ended: AtomicBool,
}

/// One version of a token's record.
#[derive(Debug)]
pub struct KnownRecord {
    /// The cluster's id. A node can move to another cluster, whose revisions are unrelated.
    pub cluster: [u8; 16],
    pub revision: u64,
    pub narrowings: u64,
    pub claims: TokenClaims,
}

impl RecordLink {
    /// Keeps a version, unless a newer one is known.
    pub fn learn(&self, version: KnownRecord) {
        let version = Arc::new(version);
        self.known.rcu(|known| match known {
            Some(known)
                if known.cluster == version.cluster && known.revision > version.revision =>
            {
                Some(known.clone())
            }
            _ => Some(version.clone()),
        });
    }
}
