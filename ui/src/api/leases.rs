//! Requests for leases. Reads use the serving node's local state, so they need no leader.

use conclave_shared::{
    ErrorCode, KeyPage,
    api::lease::{LeaseInfo, LeaseList},
};
use gloo_net::http::Method;
use leptos::prelude::GetUntracked;

use super::{Login, http::FetchRequest, keys::read_current, write::ApiWrite};
use crate::model::{access::ListedNames, address::escape, failure::ApiError, key_id};

const READ_TIMEOUT_MS: u32 = 3_000;

/// Reads the page that begins with the id `start`, or the first page if that is empty.
pub(crate) async fn page(start: &str, limit: usize) -> Result<LeaseList, ApiError> {
    let start = if start.is_empty() {
        String::new()
    } else {
        format!("&start={}", escape(start))
    };
    let target = format!("/api/leases?level=stale&limit={limit}{start}");
    FetchRequest::get(target)
        .timeout(READ_TIMEOUT_MS)
        .json()
        .await
}

/// Reads one lease with all its keys; `None` if there is no such lease.
pub(crate) async fn lease(id: &str) -> Result<Option<LeaseInfo>, ApiError> {
    let target = format!("/api/leases/{}?level=stale", escape(id));
    match FetchRequest::get(target).json().await {
        Err(why) if why.code() == Some(ErrorCode::LeaseGone) => Ok(None),
        read => read.map(Some),
    }
}

/// The keys under leases that a search has found.
#[derive(Default)]
pub(crate) struct LeasedKeys {
    /// The id of each key, and that of its lease.
    pub(crate) keys: Vec<(String, String)>,
    /// More keys may match.
    pub(crate) is_cut: bool,
}

/// Finds keys under leases that have `text` in their names, with one request for each prefix of the token.
pub(crate) async fn find_keys(text: &str) -> Result<LeasedKeys, ApiError> {
    const MAX_LISTED: usize = 100;
    let token = Login::of_tab().token.get_untracked();
    let prefixes = token.map_or_else(|| vec![String::new()], |it| it.prefixes(ListedNames::Keys));
    let target = format!(
        "/api/keys?stale&keys=true&limit=1000&contains={}",
        escape(text)
    );
    let mut found = LeasedKeys::default();
    for prefix in prefixes {
        let page: KeyPage = read_current(&target, &prefix).await?.json()?;
        let leased = page
            .keys
            .iter()
            .filter_map(|it| Some((key_id::of_record(it), it.lease.clone()?)));
        found.keys.extend(leased);
        found.is_cut |= page.next_start.is_some() || found.keys.len() > MAX_LISTED;
        found.keys.truncate(MAX_LISTED);
    }
    Ok(found)
}

/// Ends a lease, which deletes its keys, unless their number is no longer `key_count`.
pub(crate) async fn revoke(id: &str, key_count: u64) -> Result<(), ApiError> {
    let target = format!("/api/leases/{}?key_count={key_count}", escape(id));
    let sent = ApiWrite::of(Method::DELETE, target).send(|_| ());
    sent.await.map(drop)
}
