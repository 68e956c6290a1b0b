//! What the history shows about the revision of a known `--id`.
//!
//! A client learns only that revision. After an empty plan or a run in parts, it may be another
//! client's. So a command is judged by the state at that revision, rather than by its changes.

use std::collections::BTreeSet;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use conclave_client::Conclave;
use conclave_shared::{KeyHistory, limits};

use super::reading::differing_keys;
use crate::tool::ToolError;

/// Most keys whose earlier values are read to explain a difference.
pub(super) const MAX_TRACED_KEYS: usize = 20;

pub(super) enum IdVerdict {
    /// At that revision, the keys were as the command leaves them.
    Fits,
    Differs,
    /// They were not, but an earlier run of the same command could explain that.
    Unclear,
}

impl IdVerdict {
    pub(super) const fn fits_if(fits: bool) -> Self {
        if fits { Self::Fits } else { Self::Differs }
    }
}

/// Returns the keys of a prefix that one revision has changed.
pub(super) async fn changed_by(
    cluster: &Conclave,
    prefix: &str,
    revision: u64,
) -> Result<BTreeSet<Vec<u8>>, ToolError> {
    let diff = cluster.diff(prefix, revision.saturating_sub(1));
    Ok(differing_keys(diff.to(revision)).await?.1)
}

/// Returns whether one page of a key's versions before `revision` has a matching value.
pub(super) async fn had_value(
    cluster: &Conclave,
    key: &[u8],
    revision: u64,
    matches: impl Fn(&[u8]) -> bool,
) -> Result<bool, ToolError> {
    let request = cluster
        .request("GET", "/api/keys?history=true&level=consistent")
        .query_key("key", key);
    let request = request
        .query("before", revision)
        .query("limit", limits::PAGE_ENTRIES);
    let history: KeyHistory = request.send().await?.json()?;
    let mut values = history.versions.into_iter().filter_map(|version| {
        let record = version.record?;
        let text = record.value.map(String::into_bytes);
        text.or_else(|| BASE64_STANDARD.decode(record.value_base64?).ok())
    });
    Ok(values.any(|value| matches(&value)))
}
