//! Reads keys from the cluster, in the form that plans compare.

use std::collections::BTreeSet;

use conclave_client::{Conclave, Diff, Get, Record};
use conclave_shared::plan::{KeySet, PlanValue};

use crate::cli::tool::ToolError;

/// Returns a revision, and all keys of a prefix at that revision.
pub(in crate::cli::client) async fn read_folder(
    cluster: &Conclave,
    prefix: &str,
) -> Result<(u64, KeySet), ToolError> {
    let (mut listing, mut keys, mut first) = (cluster.list(prefix), KeySet::new(), None);
    while let Some(page) = listing.next_page().await? {
        if *first.get_or_insert(page.revision) != page.revision {
            // The listing was interrupted. Any node can continue one that names its revision.
            drop(keys);
            return Ok((
                page.revision,
                read_folder_at(cluster, prefix, page.revision).await?,
            ));
        }
        keys.extend(page.records.into_iter().map(key_and_value));
    }
    Ok((first.unwrap_or_default(), keys))
}

pub(in crate::cli::client) async fn read_folder_at(
    cluster: &Conclave,
    prefix: &str,
    revision: u64,
) -> Result<KeySet, ToolError> {
    let mut keys = KeySet::new();
    if revision > 0 {
        let mut listing = cluster.list(prefix).revision(revision);
        while let Some(page) = listing.next_page().await? {
            keys.extend(page.records.into_iter().map(key_and_value));
        }
    }
    Ok(keys)
}

/// Returns a set with this key, or an empty set.
pub(super) async fn read_key(get: Get) -> Result<KeySet, ToolError> {
    Ok(get.await?.into_iter().map(key_and_value).collect())
}

/// Returns the revision that a diff starts from, and its keys that a plan would write.
pub(super) async fn differing_keys(mut diff: Diff) -> Result<(u64, BTreeSet<Vec<u8>>), ToolError> {
    let (mut from, mut keys) = (0, BTreeSet::new());
    while let Some(page) = diff.next_page().await? {
        from = page.from;
        let planned = page.keys.into_iter().filter(|it| !it.is_skipped);
        keys.extend(planned.filter_map(|it| Some(it.after.or(it.before)?.key_bytes().to_vec())));
    }
    Ok((from, keys))
}

pub(super) fn key_and_value(record: Record) -> (Vec<u8>, PlanValue) {
    let key = record.key_bytes().to_vec();
    let value = PlanValue {
        bytes: record.value.into(),
        content_type: record.content_type,
        revision: record.mod_revision,
        is_temporary: record.ttl.is_some() || record.lease.is_some(),
    };
    (key, value)
}
