//! Key listing requests.

use conclave_shared::{ErrorCode, KeyPage};
use leptos::prelude::use_context;

use super::{
    Live, Login,
    http::{FetchRequest, PendingReply},
};
use crate::{
    browser::pause,
    model::{
        access::ListedNames, address::escape, failure::ApiError, key_id, keys::tree::PageRequest,
    },
};

/// Size of a folder's first page: fills any viewport and loads quickly.
const FIRST_PAGE_ENTRIES: usize = 500;
/// Size of later pages: the node's maximum.
const PAGE_ENTRIES: usize = 1_000;
/// Longest wait for the page's first contact with a node, and the interval of the checks, in milliseconds.
const CONTACT_TIMEOUT_MS: u32 = 3_000;
const CHECK_INTERVAL_MS: u32 = 10;
/// Further requests after a node was behind. A load balancer gives each to another node.
const MAX_RETRIES: usize = 2;

/// Reads JSON about a prefix from a state that is not older than the event stream. Behind a load
/// balancer, the answering node may lack changes that the stream will never deliver again.
pub(super) fn read_current(target: &str, prefix: &str) -> PendingReply {
    read_current_as(target, prefix, |request| {
        request.header("accept", "application/json")
    })
}

/// As [`read_current`], with the headers and the timeout that `prepare` sets.
pub(super) fn read_current_as(
    target: &str,
    prefix: &str,
    prepare: fn(FetchRequest) -> FetchRequest,
) -> PendingReply {
    let (target, prefix) = (target.to_owned(), prefix.to_owned());
    Box::pin(async move {
        let revision = stream_revision().await?;
        Login::of_tab().check_listing(ListedNames::Keys, &prefix)?;
        let target = format!(
            "{target}&prefix={}&min_revision={revision}",
            escape(&prefix)
        );
        let send = || prepare(FetchRequest::get(target.clone())).send();
        for _ in 0..MAX_RETRIES {
            match send().await {
                Err(error) if error.code() == Some(ErrorCode::NotCaughtUp) => {}
                result => return result,
            }
        }
        send().await
    })
}

/// Waits for the revision after which the stream delivers every change.
pub(super) async fn stream_revision() -> Result<u64, ApiError> {
    // A resource that is still loading has no context after its screen was left.
    if let Some(live) = use_context::<Live>() {
        for _ in 0..CONTACT_TIMEOUT_MS / CHECK_INTERVAL_MS {
            if let Some(revision) = live.cursor() {
                return Ok(revision);
            }
            pause(CHECK_INTERVAL_MS).await;
        }
    }
    Err(ApiError::TimedOut(CONTACT_TIMEOUT_MS))
}

/// Reads one page of a folder from the serving node's local state, which needs no leader.
pub(crate) async fn page(request: &PageRequest, delimiter: &str) -> Result<KeyPage, ApiError> {
    let (limit, count) = if request.is_first {
        (FIRST_PAGE_ENTRIES, "&count=true")
    } else {
        (PAGE_ENTRIES, "")
    };
    let (delimiter, start) = (
        escape(delimiter),
        key_id::parameter("start", &request.start),
    );
    let target =
        format!("/api/keys?stale&keys=true&delimiter={delimiter}&{start}&limit={limit}{count}");
    read_current(&target, &request.level).await?.json()
}

/// Reads the first keys under a prefix, with or without folders, and the total key count.
pub(crate) async fn first(
    prefix: &str,
    delimiter: &str,
    limit: usize,
) -> Result<KeyPage, ApiError> {
    let target = format!(
        "/api/keys?stale&keys=true&count=true&delimiter={}&limit={limit}",
        escape(delimiter)
    );
    read_current(&target, prefix).await?.json()
}
