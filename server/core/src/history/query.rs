//! History queries: the versions of a key, and the revision at a given time.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use conclave_state::{ChangeSet, Record};
use serde::{Deserialize, Serialize};

use super::walk::Walk;
use super::{History, HistoryInner};
use crate::events::{ChangeKind, MissingChanges};

/// Maximum total size of the values in one response. A single version may exceed it.
pub(super) const ANSWER_BYTES: usize = 8 << 20;
/// Maximum pages read by one query. With the default retention limits, history has fewer pages.
pub(super) const MAX_QUERY_PAGES: u32 = 512 << 10;
/// A value that is more pages back in its key's chain is looked up in the name index.
pub(super) const MAX_CHAIN_PAGES: u32 = 4;

/// Why a history query failed.
#[derive(Debug, thiserror::Error)]
pub enum HistoryError {
    /// The requested revision is no longer kept.
    #[error("history starts at revision {oldest}")]
    Gone { oldest: u64 },
    /// The current record is not archived yet: see [`History::reached`].
    #[error("history has only reached revision {taken}")]
    Behind { taken: u64 },
    /// The query reached its page limit.
    #[error("the query would read more than {pages} pages of history")]
    TooFar { pages: u32 },
    /// History was already disabled, or this error has disabled it.
    #[error("history cannot be read: {0}")]
    Failed(#[from] io::Error),
}

/// One change of a key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Version {
    pub revision: u64,
    pub log_time_ms: u64,
    pub wall_time_ms: u64,
    /// Name of the node that received the write from the client.
    pub origin: Arc<str>,
    /// The name that the client gave for itself, if any.
    pub client: Option<Arc<str>>,
    /// Put, delete or expire.
    pub kind: ChangeKind,
    /// The record after the change; `None` after a deletion or expiry.
    pub record: Option<Arc<Record>>,
}

impl Version {
    pub(super) fn of(set: &ChangeSet, kind: ChangeKind, record: Option<Arc<Record>>) -> Self {
        Self {
            revision: set.revision,
            log_time_ms: set.log_time_ms,
            wall_time_ms: set.wall_time_ms,
            origin: set.origin.clone(),
            client: set.client.clone(),
            kind,
            record,
        }
    }
}

/// Changes of a key, newest first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Versions {
    pub versions: Vec<Version>,
    /// Older versions remain: query again with the last revision as `before`.
    pub more: bool,
    /// The first revision that is kept. If it is above 1, older versions may have been trimmed. The
    /// last version can be an older one, which was kept for undo.
    pub oldest: u64,
}

impl Versions {
    /// Appends the versions that follow, as far as one response has room for their values.
    pub fn append(&mut self, older: Self) {
        let size = |version: &Version| version.record.as_ref().map_or(0, |it| it.value.len());
        let mut bytes: usize = self.versions.iter().map(size).sum();
        (self.more, self.oldest) = (older.more, older.oldest.min(self.oldest));
        for version in older.versions {
            bytes += size(&version);
            if bytes > ANSWER_BYTES {
                self.more = true;
                break;
            }
            self.versions.push(version);
        }
    }
}

/// Queries for client requests.
impl History {
    /// Returns a key's changes, newest first, limited to `most` versions, 8 MiB of values and the
    /// page limit. `current` is the key's record at an archived revision. `before` selects only
    /// older changes. Blocks.
    ///
    /// # Errors
    ///
    /// `Behind`, `TooFar` if the page limit is reached before any version is found, or `Failed`.
    pub fn versions(
        &self,
        key: &[u8],
        current: Option<&Arc<Record>>,
        before: Option<u64>,
        most: usize,
    ) -> Result<Versions, HistoryError> {
        let ask = |walk: &mut Walk<'_>| walk.versions(current, before, most);
        self.0.walk((key, MAX_QUERY_PAGES), ask)
    }

    /// Returns a key's record as of `revision`. `current` is its record at that or a later archived
    /// revision. Blocks.
    ///
    /// # Errors
    ///
    /// `Gone`, `Behind`, or `Failed`.
    pub(crate) fn value_at(
        &self,
        key: &[u8],
        current: Option<&Arc<Record>>,
        revision: u64,
    ) -> Result<Option<Arc<Record>>, HistoryError> {
        let ask = |walk: &mut Walk<'_>| walk.value_at(current, revision);
        match self.0.walk((key, MAX_CHAIN_PAGES), ask) {
            Err(HistoryError::TooFar { .. }) => {
                self.0
                    .replaced_value(key, revision)
                    .map_err(|missing| match missing {
                        MissingChanges::Gone { oldest } => HistoryError::Gone { oldest },
                        MissingChanges::Failed(error) => error.into(),
                    })
            }
            value => value,
        }
    }

    /// Returns the newest revision written at or before `wall_ms`, or 0 if there is none. Leaders'
    /// clocks can go backwards, so earlier revisions may have later times. Blocks.
    ///
    /// # Errors
    ///
    /// `Gone`, `TooFar`, or `Failed`.
    pub(crate) fn revision_at(&self, wall_ms: u64) -> Result<u64, HistoryError> {
        self.0
            .walk((&[], MAX_QUERY_PAGES), |walk| walk.revision_at(wall_ms))
    }
}

impl HistoryInner {
    pub(super) fn gone(&self) -> HistoryError {
        let oldest = self.query_floor() + 1;
        HistoryError::Gone { oldest }
    }

    pub(super) fn taken(&self) -> u64 {
        self.taken.load(Ordering::Acquire)
    }

    /// Runs a backward query over a key's changes, reading at most `pages` pages.
    pub(super) fn walk<T>(
        &self,
        (key, pages): (&[u8], u32),
        ask: impl FnOnce(&mut Walk<'_>) -> Result<T, HistoryError>,
    ) -> Result<T, HistoryError> {
        let open = self.open.read().clone();
        let mut refused = None;
        let answer = self.using(|store| {
            let mut walk = Walk::new(self, store, (key, pages), open);
            match ask(&mut walk) {
                Ok(answer) => Ok(Some(answer)),
                Err(HistoryError::Failed(error)) => Err(error),
                Err(other) => {
                    refused = Some(other);
                    Ok(None)
                }
            }
        })?;
        answer.ok_or_else(|| refused.unwrap_or_else(|| self.gone()))
    }
}
