//! Reads keys from the cluster, in the form that plans compare.

use std::collections::BTreeSet;

use conclave_client::{Conclave, Diff, Get, Record};
use conclave_shared::plan::{KeySet, PlanValue};

use crate::list::MAX_LISTINGS;
use crate::tool::{Status, ToolError};

/// Returns a revision, and all keys of a prefix at that revision.
pub(crate) async fn read_folder(
    cluster: &Conclave,
    prefix: &str,
) -> Result<(u64, KeySet), ToolError> {
    let (revision, mut folders) = read_folders(cluster, &[prefix.to_owned()]).await?;
    Ok((revision, folders.pop().unwrap_or_default()))
}

/// Returns a revision, and the keys of each prefix at that revision. Starts over if that revision
/// leaves the history meanwhile.
pub(crate) async fn read_folders(
    cluster: &Conclave,
    prefixes: &[String],
) -> Result<(u64, Vec<KeySet>), ToolError> {
    for _ in 0..MAX_LISTINGS {
        match read_at_one_revision(cluster, prefixes).await {
            Ok(Some(read)) => return Ok(read),
            Err(error) if error.code() != Some("revision_gone") => return Err(error.into()),
            Ok(None) | Err(_) => {}
        }
    }
    let text = "the keys cannot be listed at one revision: the nodes keep too little history";
    Err(ToolError::new(Status::Unavailable, text))
}

/// Returns `None` if a listing could not keep its revision.
async fn read_at_one_revision(
    cluster: &Conclave,
    prefixes: &[String],
) -> conclave_client::Result<Option<(u64, Vec<KeySet>)>> {
    let (mut first, mut folders) = (None, Vec::new());
    for prefix in prefixes {
        let (mut listing, mut keys, mut own) = (cluster.list(prefix), KeySet::new(), None);
        while let Some(page) = listing.next_page().await? {
            if *own.get_or_insert(page.revision) != page.revision {
                return Ok(None);
            }
            // One transaction may change several of the folders.
            let revision = *first.get_or_insert(page.revision);
            if revision != page.revision {
                keys = keys_at(cluster, prefix, revision).await?;
                break;
            }
            keys.extend(page.records.into_iter().map(key_and_value));
        }
        folders.push(keys);
    }
    Ok(Some((first.unwrap_or_default(), folders)))
}

pub(super) async fn read_folder_at(
    cluster: &Conclave,
    prefix: &str,
    revision: u64,
) -> Result<KeySet, ToolError> {
    Ok(keys_at(cluster, prefix, revision).await?)
}

async fn keys_at(
    cluster: &Conclave,
    prefix: &str,
    revision: u64,
) -> conclave_client::Result<KeySet> {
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
