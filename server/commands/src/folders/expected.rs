//! The state in which `apply` must leave a folder. It has digests, so that no source is held twice.

use std::collections::{BTreeMap, BTreeSet};

use conclave_client::{Conclave, Listing};
use conclave_shared::plan::{KeySet, PlanValue, is_reserved, join_by_key};
use xxhash_rust::xxh3::xxh3_64;

use super::known_id::{IdVerdict, MAX_TRACED_KEYS, changed_by, had_value};
use super::reading::key_and_value;
use crate::tool::ToolError;

#[derive(Clone, Copy, PartialEq, Eq)]
struct ValueDigest {
    bytes: u64,
    content_type: u64,
}

impl ValueDigest {
    fn of(value: &PlanValue) -> Self {
        Self {
            bytes: xxh3_64(&value.bytes),
            content_type: xxh3_64(value.content_type.as_bytes()),
        }
    }
}

pub(super) struct ExpectedFolder<'a> {
    folder: &'a str,
    prunes: bool,
    /// `None` for a key that the plan skips.
    keys: BTreeMap<Vec<u8>, Option<ValueDigest>>,
}

impl<'a> ExpectedFolder<'a> {
    pub(super) fn new(folder: &'a str, current: &KeySet, wanted: &KeySet, prunes: bool) -> Self {
        let keys = join_by_key(current, wanted).filter_map(|(key, (before, after))| {
            let is_skipped = before.into_iter().chain(after).any(|it| it.is_temporary);
            let digest = if is_skipped {
                None
            } else {
                Some(ValueDigest::of(after?))
            };
            Some((key.clone(), digest))
        });
        Self {
            folder,
            prunes,
            keys: keys.collect(),
        }
    }

    /// Returns a key that differs, unless the folder is as expected now or was so at `revision`.
    pub(super) async fn differing_key(
        &self,
        cluster: &Conclave,
        revision: u64,
    ) -> Result<Option<Vec<u8>>, ToolError> {
        // The present comes first, because it needs no history.
        let now = self
            .compare(cluster.list(self.folder), ValueDigest::eq)
            .await?;
        if now.is_empty() {
            return Ok(None);
        }
        let then = self
            .compare(
                cluster.list(self.folder).revision(revision),
                ValueDigest::eq,
            )
            .await;
        Ok(then.unwrap_or(now).pop_first())
    }

    pub(super) async fn judge_id(
        &self,
        cluster: &Conclave,
        revision: u64,
    ) -> Result<IdVerdict, ToolError> {
        // The expected types may come from keys that were written since.
        let listing = cluster.list(self.folder).revision(revision);
        let differing = self
            .compare(listing, |one, other| one.bytes == other.bytes)
            .await?;
        if differing.is_empty() || self.prunes {
            return Ok(IdVerdict::fits_if(differing.is_empty()));
        }
        // Without `--prune`, a run succeeds although others change keys that it has found equal.
        let written = changed_by(cluster, self.folder, revision).await?;
        let is_foreign = |key| differing.contains(key) || !self.keys.contains_key(key);
        if written.is_empty() || written.iter().any(is_foreign) {
            return Ok(IdVerdict::Differs);
        }
        for key in differing.iter().take(MAX_TRACED_KEYS) {
            let expected = self.keys.get(key).copied().flatten().map(|it| it.bytes);
            if !had_value(cluster, key, revision, |it| Some(xxh3_64(it)) == expected).await? {
                return Ok(IdVerdict::Differs);
            }
        }
        Ok(IdVerdict::Unclear)
    }

    /// Returns the keys that are not as expected.
    async fn compare(
        &self,
        mut listing: Listing,
        is_equal: fn(&ValueDigest, &ValueDigest) -> bool,
    ) -> Result<BTreeSet<Vec<u8>>, ToolError> {
        let required = self.keys.iter().filter(|(_, digest)| digest.is_some());
        let mut missing: BTreeSet<_> = required.map(|(key, _)| key).collect();
        let mut differing = BTreeSet::new();
        while let Some(page) = listing.next_page().await? {
            for (key, value) in page.records.into_iter().map(key_and_value) {
                missing.remove(&key);
                let differs = match self.keys.get(&key) {
                    Some(Some(it)) => value.is_temporary || !is_equal(it, &ValueDigest::of(&value)),
                    Some(None) => false,
                    None => self.prunes && !value.is_temporary,
                };
                if differs && !is_reserved(&key) {
                    differing.insert(key);
                }
            }
        }
        differing.extend(missing.into_iter().cloned());
        Ok(differing)
    }
}
