//! Key listing requests.

use super::{Login, http::FetchRequest};
use crate::model::{
    access::ListedNames, address::escape, failure::ApiError, key_id, keys::tree::PageRequest,
};
use conclave_shared::KeyPage;
use leptos::prelude::GetUntracked;

/// Size of a folder's first page: fills any viewport and loads quickly.
const FIRST_ENTRIES: usize = 500;
/// Size of later pages: the node's maximum.
const ENTRIES: usize = 1_000;

/// Reads one page of a folder from the serving node's local state. That state is consistent with
/// the node's event stream and needs no leader.
pub(crate) async fn page(page_request: &PageRequest, delimiter: &str) -> Result<KeyPage, ApiError> {
    Login::of_tab().check_listing(ListedNames::Keys, &page_request.level)?;
    let limit = if page_request.is_first {
        FIRST_ENTRIES
    } else {
        ENTRIES
    };
    let count = if page_request.is_first {
        "&count=true"
    } else {
        ""
    };
    let prefix = escape(&page_request.level);
    let start = key_id::parameter("start", &page_request.start);
    FetchRequest::get(format!(
        "/api/keys?stale&keys=true&prefix={prefix}&delimiter={}&{start}&limit={limit}{count}",
        escape(delimiter)
    ))
    .json()
    .await
}

/// Reads the first keys under a prefix, with or without folders, and the total key count.
pub(crate) async fn first(
    prefix: &str,
    delimiter: &str,
    limit: usize,
) -> Result<KeyPage, ApiError> {
    Login::of_tab().check_listing(ListedNames::Keys, prefix)?;
    FetchRequest::get(format!(
        "/api/keys?stale&keys=true&count=true&prefix={}&delimiter={}&limit={limit}",
        escape(prefix),
        escape(delimiter)
    ))
    .json()
    .await
}

/// Reads a flat page of keys from the leader's state, starting at `start`.
pub(crate) async fn from(prefix: &str, start: &str) -> Result<KeyPage, ApiError> {
    FetchRequest::get(format!(
        "/api/keys?keys=true&prefix={}&{}&limit={ENTRIES}",
        escape(prefix),
        key_id::parameter("start", start)
    ))
    .json()
    .await
}

/// Maximum number of requests of one search. Each compares 100,000 names.
const SEARCH_REQUESTS: usize = 50;
const SEARCH_MS: u32 = 3_000;

/// Returns the ids of the first `most` keys whose name contains `text` in any case, within
/// the token's prefixes.
pub(crate) async fn search(text: &str, most: usize) -> Result<Vec<String>, ApiError> {
    let token = Login::of_tab().token.get_untracked();
    let prefixes = token.map_or_else(|| vec![String::new()], |it| it.prefixes(ListedNames::Keys));
    let mut found = Vec::new();
    for prefix in prefixes {
        let mut start = Some(String::new());
        for _ in 0..SEARCH_REQUESTS {
            let Some(from) = start.filter(|_| found.len() < most) else {
                break;
            };
            let (prefix, from, text) = (
                escape(&prefix),
                key_id::parameter("start", &from),
                escape(text),
            );
            let target = format!(
                "/api/keys?stale&keys=true&contains={text}&prefix={prefix}&{from}&limit={}",
                most - found.len()
            );
            let page: KeyPage = FetchRequest::get(target).timeout(SEARCH_MS).json().await?;
            if page.scanned.is_none() {
                return Err(ApiError::Malformed("its version has no search.".to_owned()));
            }
            found.extend(page.keys.iter().map(key_id::of_record));
            let encoded = page.next_start_base64.as_deref();
            start = page
                .next_start
                .map(|name| key_id::of_fields(&name, encoded));
        }
    }
    Ok(found)
}
