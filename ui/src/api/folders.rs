//! Reads of the folder pane. They use the serving node's own state, and so need no leader. Only
//! history that this node lacks comes from another member.

use std::{collections::BTreeSet, sync::Arc};

use conclave_shared::{
    KeyPage, KeyVersion,
    api::{
        folders::{DiffPage, Usage},
        history::{ChangePage, RecordedEvent},
        quotas::{QuotaInfo, QuotaList},
    },
};

use super::{
    keys::{read_current, read_current_as},
    values::read_history,
};
use crate::model::{
    address::escape,
    events::row::author,
    failure::ApiError,
    folder::{
        compare::{ChangesSince, PAGE_DIFFERENCES},
        names::folder_of,
        rows::{FolderKey, FolderPage, unread_runs},
        timeline::FolderTimeline,
    },
    key_id,
    value::versions::replaced_version,
};

/// Bars of a chart.
const MAX_BARS: usize = 8;
/// Names that are listed for one page, to find the subfolders among them.
const PAGE_NAMES: usize = 200;
/// Events of a first request to the history, and of the following ones.
const FIRST_PAGE_EVENTS: usize = 200;
const PAGE_EVENTS: usize = 1_000;
/// Most requests for a time line or a diff, and for the authors of a page of keys.
const MAX_REQUESTS: usize = 40;
const MAX_AUTHOR_REQUESTS: usize = 8;
/// Events that such a request asks for, for each key without an author.
const EVENTS_PER_AUTHOR: usize = 4;
/// A diff ends after the response that exceeds this total.
const MAX_DIFF_BYTES: usize = 4 << 20;
/// Largest folder that is exported. The file is held in memory.
const MAX_EXPORT_BYTES: u64 = 64 << 20;
const EXPORT_TIMEOUT_MS: u32 = 120_000;

pub(crate) async fn usage(folder: &str) -> Result<Usage, ApiError> {
    read_current(&format!("/api/usage?stale&limit={MAX_BARS}"), folder)
        .await?
        .json()
}

/// Reads the quotas that can refuse a key of the folder.
pub(crate) async fn quotas(folder: &str) -> Result<Vec<QuotaInfo>, ApiError> {
    let reply = read_current("/api/quotas?stale", folder).await?;
    Ok(reply.json::<QuotaList>()?.quotas)
}

/// Reads the author and time of a key's last write from its record, if that write has `revision`.
pub(crate) async fn last_write(key: &str, revision: u64) -> Result<Option<KeyVersion>, ApiError> {
    let folder = if key_id::is_binary(key) {
        folder_of(key)
    } else {
        key
    };
    let record = list(folder, key, "limit=1&keys=true").await?.keys.pop();
    Ok(record
        .filter(|it| {
            it.mod_revision == revision && it.modified_ms.is_some() && key_id::of_record(it) == key
        })
        .map(|it| replaced_version(revision, it)))
}

async fn list(folder: &str, start: &str, options: &str) -> Result<KeyPage, ApiError> {
    let start = key_id::parameter("start", start);
    read_current(&format!("/api/keys?stale&{options}&{start}"), folder)
        .await?
        .json()
}

/// Reads the children from `start` on, without the subfolders up to `listed`. Only small values and
/// authors that `known` lacks are read.
pub(crate) async fn page(
    folder: &str,
    [delimiter, start, listed]: &[String; 3],
    known: Option<&FolderPage>,
) -> Result<FolderPage, ApiError> {
    let limited = |limit: usize| format!("delimiter={}&limit={limit}", escape(delimiter));
    let listing = list(folder, start, &(limited(PAGE_NAMES) + "&keys=true")).await?;
    let known = known.map_or(&[][..], |it| &it.keys);
    let mut page = FolderPage::of(&listing, listed, known);
    let keys = &mut page.keys;
    for run in unread_runs(keys) {
        // The subfolders between the keys count towards the limit.
        let before = |key: &FolderKey| {
            let folders = &listing.folders;
            folders.partition_point(|it| key_id::order(&it.prefix, &key.id).is_lt())
        };
        let options = limited(run.len() + before(&keys[run.end - 1]) - before(&keys[run.start]));
        for record in list(folder, &keys[run.start].id, &options).await?.keys {
            let read = FolderKey::of(record);
            let is_unread = |it: &&mut FolderKey| it.id == read.id && it.is_unread();
            if let Some(key) = keys.iter_mut().find(is_unread) {
                *key = read;
            }
        }
    }
    let is_new =
        |key: &&FolderKey| key.written.is_none() && known.iter().all(|it| !it.is_same_version(key));
    let missing = keys.iter().filter(is_new).map(|it| it.revision).collect();
    add_authors(folder, keys, missing).await;
    Ok(page)
}

/// Looks up who wrote the `missing` revisions, whose records do not say.
/// Rows that get no author here look it up one by one.
async fn add_authors(folder: &str, keys: &mut [FolderKey], mut missing: Vec<u64>) {
    for _ in 0..MAX_AUTHOR_REQUESTS {
        let Some(&newest) = missing.iter().max() else {
            break;
        };
        let (before, limit) = ((newest + 1).to_string(), missing.len() * EVENTS_PER_AUTHOR);
        let Ok(changes) = history(folder, Some(&before), limit).await else {
            break;
        };
        missing.retain(|it| (changes.oldest..newest).contains(it));
        for event in changes.events {
            let RecordedEvent::Put(change) = event else {
                continue;
            };
            missing.retain(|it| *it != change.revision);
            for key in keys.iter_mut().filter(|it| it.revision == change.revision) {
                key.written = Some((change.wall_time_ms, author(change.client.as_deref())));
            }
        }
    }
}

async fn history(folder: &str, before: Option<&str>, limit: usize) -> Result<ChangePage, ApiError> {
    let before = before
        .map(|it| format!("&before={}", escape(it)))
        .unwrap_or_default();
    let target = &format!("/api/history?types=put,delete,expire&limit={limit}{before}");
    let read = |level| async move {
        let reply = read_current(&format!("{target}{level}"), folder).await?;
        reply.json::<ChangePage>()
    };
    // Every page shows how far back the history reaches.
    read_history(read, |page: &ChangePage| page.oldest > 1).await
}

/// Reads the revisions before `before`, or the newest. Those in `known` are not read again.
pub(crate) async fn timeline(
    folder: &str,
    before: Option<String>,
    folds: bool,
    known: Option<&FolderTimeline>,
) -> Result<FolderTimeline, ApiError> {
    let mut timeline = FolderTimeline {
        next: before,
        folds,
        ..FolderTimeline::default()
    };
    for request in 0..MAX_REQUESTS {
        let limit = if request == 0 {
            FIRST_PAGE_EVENTS
        } else {
            PAGE_EVENTS
        };
        let page = history(folder, timeline.next.as_deref(), limit).await?;
        if timeline.add(page, known) {
            return Ok(timeline);
        }
    }
    timeline.cut_off();
    Ok(timeline)
}

/// Reads the first keys that have changed after a revision or a time, up to `to` or now.
pub(crate) async fn changes_since(
    folder: &str,
    point: &str,
    to: Option<u64>,
) -> Result<ChangesSince, ApiError> {
    let (mut changes, mut cursor, mut bytes) = (ChangesSince::default(), String::new(), 0);
    let to = to.map(|it| format!("&to={it}")).unwrap_or_default();
    for _ in 0..MAX_REQUESTS {
        let target = format!(
            "/api/diff?from={}{to}&limit={}{cursor}",
            escape(point),
            PAGE_DIFFERENCES - changes.keys.len()
        );
        let read = |level| read_current(&format!("{target}{level}"), folder);
        let reply = read_history(read, |_| false).await?;
        let page: DiffPage = reply.json()?;
        bytes += reply.body.len();
        (changes.from, changes.to, changes.is_partial) = (page.from, page.to, page.next.is_some());
        changes
            .keys
            .extend(page.keys.into_iter().map(|it| Arc::new(it.into())));
        let Some(next) = page
            .next
            .filter(|_| changes.keys.len() < PAGE_DIFFERENCES && bytes < MAX_DIFF_BYTES)
        else {
            break;
        };
        cursor = format!("&cursor={}", escape(&next));
    }
    Ok(changes)
}

/// Returns the folder at one revision, as `conclave export` prints it. If keys are `chosen`, only those.
pub(crate) async fn export(folder: &str, chosen: &BTreeSet<String>) -> Result<Vec<u8>, ApiError> {
    if usage(folder).await?.bytes > MAX_EXPORT_BYTES {
        return Err(ApiError::NotAllowed(
            "The dashboard exports at most 64 MiB. Use the command conclave export.".to_owned(),
        ));
    }
    let reply = read_current_as("/api/keys?stale", folder, |request| {
        request
            .header("accept", "application/x-ndjson")
            .timeout(EXPORT_TIMEOUT_MS)
    });
    let is_wanted = |line: &&[u8]| {
        chosen.is_empty()
            || serde_json::from_slice(line).is_ok_and(|it| chosen.contains(&key_id::of_record(&it)))
    };
    Ok(Vec::from_iter(
        reply
            .await?
            .body
            .split_inclusive(|byte| *byte == b'\n')
            .filter(is_wanted),
    )
    .concat())
}
