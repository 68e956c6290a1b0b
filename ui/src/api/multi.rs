//! Requests for multi-master keys. These have no request ids, so a write is sent only once.

use conclave_shared::{ErrorCode, api::multi::MultiKey};
use gloo_net::http::Method;
use leptos::prelude::*;

use super::{Live, Login, http::FetchRequest};
use crate::model::{access::ListedNames, address::escape, failure::ApiError};

/// Keys of one page.
const PAGE_KEYS: usize = 200;

/// Reads the keys after the key `after`, and whether more follow.
pub(crate) async fn page(
    prefix: &str,
    after: &str,
    only_conflicts: bool,
) -> Result<(Vec<MultiKey>, bool), ApiError> {
    Login::of_tab().check_listing(ListedNames::Keys, prefix)?;
    let (prefix, after) = (escape(prefix), escape(after));
    let target = format!(
        "/api/multi/keys?prefix={prefix}&after={after}&limit={PAGE_KEYS}&conflicts={only_conflicts}"
    );
    let answer = FetchRequest::get(target).send().await?;
    Ok((answer.json()?, answer.header("link").is_some()))
}

/// Returns whether the key exists. Unlike a read, a listing logs no error if it does not.
pub(crate) async fn exists(key: &str) -> Result<bool, ApiError> {
    Login::of_tab().check_listing(ListedNames::Keys, key)?;
    let request = FetchRequest::get(format!("/api/multi/keys?prefix={}&limit=1", escape(key)));
    let keys: Vec<MultiKey> = request.send().await?.json()?;
    Ok(keys.first().is_some_and(|first| first.key == key))
}

/// Returns a hash that changes with the node's multi-master keys, which have no events; `None` while
/// there are none.
pub(crate) fn hash() -> Memo<Option<String>> {
    let live = Live::from_context();
    Memo::new(move |_| {
        let summary = live.status.get()?.multi.clone()?;
        (summary.keys > 0).then_some(summary.hash)
    })
}

fn target(key: &str) -> String {
    format!("/api/multi/keys?key={}", escape(key))
}

/// Reads all values of a key. An absent key has none.
pub(crate) async fn key(key: &str) -> Result<MultiKey, ApiError> {
    match FetchRequest::get(target(key) + "&format=json").json().await {
        Err(why) if why.code() == Some(ErrorCode::KeyNotFound) => Ok(MultiKey {
            key: key.to_owned(),
            context: "none".to_owned(),
            values: Vec::new(),
        }),
        other => other,
    }
}

/// Replaces the values that `context` names by a value and its content type, or deletes them.
/// Returns the context that names only the new value.
pub(crate) async fn write(
    key: &str,
    context: String,
    content: Option<(Vec<u8>, String)>,
) -> Result<String, ApiError> {
    let request = match content {
        Some((bytes, content_type)) => FetchRequest::new(Method::PUT, target(key))
            .header("content-type", content_type)
            .body(js_sys::Uint8Array::from(&bytes[..]).into()),
        None => FetchRequest::new(Method::DELETE, target(key)),
    };
    let answer = request.header("conclave-context", context).send().await?;
    let written = answer.header("conclave-context");
    Ok(written.unwrap_or_else(|| "none".to_owned()))
}
