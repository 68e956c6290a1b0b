//! Requests for leases. Reads use the serving node's local state, so they need no leader.

use conclave_shared::{
    ErrorCode,
    api::lease::{LeaseInfo, LeaseList},
};
use gloo_net::http::Method;

use super::{http::FetchRequest, write::ApiWrite};
use crate::model::{address::escape, failure::ApiError};

const READ_MS: u32 = 3_000;

/// Reads the page that begins with the id `start`, or the first page if that is empty.
pub(crate) async fn page(start: &str, limit: usize) -> Result<LeaseList, ApiError> {
    let start = if start.is_empty() {
        String::new()
    } else {
        format!("&start={}", escape(start))
    };
    let target = format!("/api/leases?level=stale&limit={limit}{start}");
    FetchRequest::get(target).timeout(READ_MS).json().await
}

/// Reads one lease with all its keys; `None` if there is no such lease.
pub(crate) async fn lease(id: &str) -> Result<Option<LeaseInfo>, ApiError> {
    let target = format!("/api/leases/{}?level=stale", escape(id));
    match FetchRequest::get(target).json().await {
        Err(why) if why.code() == Some(ErrorCode::LeaseGone) => Ok(None),
        read => read.map(Some),
    }
}

/// Ends a lease, which deletes its keys, unless their number is no longer `key_count`.
pub(crate) async fn revoke(id: &str, key_count: u64) -> Result<(), ApiError> {
    let target = format!("/api/leases/{}?key_count={key_count}", escape(id));
    let sent = ApiWrite::of(Method::DELETE, target).send(|_| ());
    sent.await.map(drop)
}
