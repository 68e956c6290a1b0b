//! Reads the sets of keys from which plans are made.

use conclave_shared::{
    KeyPage,
    api::{
        access::Permission,
        folders::{DiffPage, KeyDiff},
    },
    limits::PAGE_ENTRIES,
    plan::{KeySet, Plan},
};

use crate::{
    api::{
        Login,
        http::FetchRequest,
        keys::read_current_as,
        values::{self, is_leader_gone},
    },
    model::{
        access::ListedNames, address::escape, failure::ApiError, folder::names::shared_start,
        key_id, plan::value_of,
    },
};

/// The most that the page reads for one plan.
const MAX_KEYS: usize = 200_000;
const MAX_BYTES: usize = 64 << 20;
/// Timeout of a read of the history, which may wait 20 s for its turn.
pub(super) const READ_TIMEOUT_MS: u32 = 30_000;

/// The first keys of a prefix, at one revision.
#[derive(Default)]
pub(super) struct ListedKeySet {
    pub(super) keys: KeySet,
    pub(super) revision: u64,
    pub(super) is_whole: bool,
}

impl ListedKeySet {
    fn whole(self) -> Result<Self, ApiError> {
        self.is_whole.then_some(self).ok_or_else(too_large)
    }
}

fn too_large() -> ApiError {
    ApiError::NotAllowed(
        "Too large for the dashboard, which reads at most 200,000 keys or 64 MiB. Use the command line.".to_owned(),
    )
}

/// Reads all keys of a prefix with their values, now or at a revision. Returns the revision too.
///
/// # Errors
///
/// If a request fails, or the folder is too large. The result is never partial.
pub(crate) async fn read_folder(
    prefix: &str,
    revision: Option<u64>,
) -> Result<(KeySet, u64), ApiError> {
    let at = revision
        .map(|it| format!("&revision={it}"))
        .unwrap_or_default();
    let listed = list(prefix, &at).await?.whole()?;
    Ok((listed.keys, listed.revision))
}

/// Reads the keys `ids`, and skips missing ones.
pub(crate) async fn read_keys(ids: &[String]) -> Result<KeySet, ApiError> {
    let (mut keys, mut bytes) = (KeySet::new(), 0);
    for id in ids {
        if let Ok(record) = values::value(id).await? {
            bytes += record.bytes.len();
            keys.insert(key_id::bytes(id).into_owned(), record.plan_value());
        }
        if bytes > MAX_BYTES {
            return Err(too_large());
        }
    }
    Ok(keys)
}

/// Lists a prefix up to the limits. `options` are further query parameters.
pub(super) async fn list(prefix: &str, options: &str) -> Result<ListedKeySet, ApiError> {
    let first = format!("/api/keys?limit={PAGE_ENTRIES}{options}");
    let level = if is_leader_gone() { "&stale" } else { "" };
    let mut target = first.clone() + level;
    let (mut listed, mut bytes) = (ListedKeySet::default(), 0);
    while listed.keys.len() < MAX_KEYS && bytes < MAX_BYTES {
        let prepare = |it: FetchRequest| {
            it.header("accept", "application/json")
                .timeout(READ_TIMEOUT_MS)
        };
        let page: KeyPage = read_current_as(&target, prefix, prepare).await?.json()?;
        let mut last = String::new();
        for record in page.keys {
            last = key_id::of_record(&record);
            let value = value_of(record);
            bytes += last.len() + value.bytes.len();
            listed.keys.insert(key_id::bytes(&last).into_owned(), value);
        }
        listed.revision = page.revision;
        let Some(start) = page.next.and(key_id::after(&last)) else {
            listed.is_whole = true;
            break;
        };
        // A cursor of the present state fails when a proxy chooses another node. A revision does not.
        target = format!("{first}&{}{level}", key_id::parameter("start", &start));
        if !options.contains("&revision=") {
            target += &format!("&revision={}", page.revision);
        }
    }
    Ok(listed)
}

/// Returns the plan that takes back a revision as far as the token may, and the names of the keys
/// that it leaves out because they were written since. `known_newer` has those names, if the node
/// gave them all.
pub(super) async fn undo_except(
    revision: u64,
    known_newer: Option<Vec<String>>,
) -> Result<(Plan, Vec<String>), ApiError> {
    let prefixes = Login::of_tab().read(|token| token.prefixes(ListedNames::Keys));
    let (mut current, mut wanted, mut bytes) = (KeySet::new(), KeySet::new(), 0);
    let is_known = known_newer.is_some();
    let mut newer = known_newer.unwrap_or_default();
    for prefix in prefixes.unwrap_or_else(|| vec![String::new()]) {
        let diffs = writable_changes(&prefix, revision, &mut bytes).await?;
        let present = match (diffs.first(), diffs.last()) {
            (Some(first), Some(last)) if !is_known => {
                // The name of a binary key is only for display.
                let is_binary = first.key_base64.is_some() || last.key_base64.is_some();
                let shared = if is_binary {
                    &prefix
                } else {
                    shared_start(&first.key, &last.key)
                };
                Some(list(shared, "&keys=true").await?.whole()?.keys)
            }
            _ => None,
        };
        for mut diff in diffs {
            let id = key_id::of_fields(&diff.key, diff.key_base64.as_deref());
            let key = key_id::bytes(&id).into_owned();
            let written = diff.after.as_ref().map(|it| it.mod_revision);
            match &present {
                None if newer.contains(&diff.key) => continue,
                Some(present) if present.get(&key).map(|it| it.revision) != written => {
                    newer.push(diff.key);
                    continue;
                }
                _ => {}
            }
            // As in the node's rollback, a TTL that the revision gave to a key is taken back too.
            if let Some(record) = &mut diff.after {
                record.ttl_ms = None;
            }
            for (keys, record) in [(&mut current, diff.after), (&mut wanted, diff.before)] {
                if let Some(record) = record {
                    keys.insert(key.clone(), value_of(record));
                }
            }
        }
    }
    Ok((Plan::between(current, wanted, true), newer))
}

/// Reads what a revision did to the keys of a prefix that the token may write, in the order of
/// their names. Adds the size of the responses to `bytes`.
async fn writable_changes(
    prefix: &str,
    revision: u64,
    bytes: &mut usize,
) -> Result<Vec<KeyDiff>, ApiError> {
    let mut diffs = Vec::new();
    let mut range = Some(format!("from={}&to={revision}", revision - 1));
    while let Some(query) = range {
        let target = format!(
            "/api/diff?prefix={}&limit={PAGE_ENTRIES}&{query}",
            escape(prefix)
        );
        let request = FetchRequest::get(target).header("accept", "application/json");
        let reply = request.timeout(READ_TIMEOUT_MS).send().await?;
        *bytes += reply.body.len();
        if *bytes > MAX_BYTES {
            return Err(too_large());
        }
        let mut page: DiffPage = reply.json()?;
        page.keys
            .retain(|it| Login::of_tab().allows(Permission::Write(&it.key)));
        diffs.append(&mut page.keys);
        range = page.next.map(|next| format!("cursor={}", escape(&next)));
    }
    Ok(diffs)
}
