//! `--multi`: multi-master keys. Their writes have no idempotency key, so they are not retried
//! after an unknown outcome. A lock cannot guard them.

use bytes::Bytes;
use conclave_client::Conclave;
use conclave_shared::limits;
use serde_json::value::RawValue;

use super::CommandResult;
use super::connection::WriteFlags;
use super::terminal::print_line;
use crate::tool::{Status, ToolError};

const KEYS: &str = "/api/multi/keys";

pub(crate) async fn get(
    cluster: &Conclave,
    key: &str,
    is_json: bool,
) -> Result<Option<Bytes>, ToolError> {
    let request = cluster.request("GET", KEYS).query("key", key);
    match request
        .query("format", if is_json { "json" } else { "raw" })
        .send()
        .await
    {
        Ok(response) => Ok(Some(response.body().clone())),
        Err(error) if error.code() == Some("key_not_found") => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Stores a value with its type, or deletes the key.
pub(crate) async fn write(
    flags: &WriteFlags,
    key: &str,
    content: Option<(Vec<u8>, Option<&str>)>,
) -> CommandResult {
    if flags.guard.guard().is_some() {
        let text = "a lock cannot guard multi-master keys; add --unguarded to write anyway";
        return Err(ToolError::new(Status::Usage, text));
    }
    let cluster = flags.open()?;
    let request = match content {
        None => cluster.request("DELETE", KEYS),
        Some((value, None)) => cluster.request("PUT", KEYS).body(value),
        Some((value, Some(kind))) => cluster
            .request("PUT", KEYS)
            .body(value)
            .header("content-type", kind),
    };
    let response = request.query("key", key).send().await?;
    if flags.json {
        print_line(&String::from_utf8_lossy(response.body()))?;
    }
    Ok(0)
}

/// Returns the keys after `after` as the API's JSON, and whether more follow.
pub(crate) async fn page(
    cluster: &Conclave,
    prefix: &str,
    after: &str,
) -> Result<(Vec<Box<RawValue>>, bool), ToolError> {
    let request = cluster
        .request("GET", KEYS)
        .query("prefix", prefix)
        .query("after", after);
    let response = request.query("limit", limits::PAGE_ENTRIES).send().await?;
    Ok((response.json()?, response.header("link").is_some()))
}
