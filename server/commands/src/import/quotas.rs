//! Judges a whole import against the quotas, before its first transaction.

use std::fs::File;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use conclave_client::{Conclave, QuotaInfo};
use conclave_shared::api::access::Permission;
use conclave_shared::api::tokens::OwnAccess;
use conclave_shared::plan::{PartRoom, PlanPart};
use conclave_state::quota_plan::{QuotaPlan, take_space};
use serde_json::Value;

use super::{transactions, unchanged};
use crate::tool::{Status, ToolError};

/// The offset and the length of an operation in the file.
pub(super) type LineSpan = (u64, usize);

/// Returns the quotas of all keys that the caller may write. A token may not list more.
pub(super) async fn read(cluster: &Conclave, keys: u64) -> conclave_client::Result<Vec<QuotaInfo>> {
    if keys == 0 {
        return Ok(Vec::new());
    }
    let own: OwnAccess = cluster.request("GET", "/api/whoami").send().await?.json()?;
    let mut quotas = Vec::new();
    for permission in &own.allow {
        match permission {
            Permission::Admin => quotas.extend(cluster.quotas("").await?),
            Permission::Write(prefix) => quotas.extend(cluster.quotas(prefix).await?),
            Permission::Status | Permission::Read(_) | Permission::Lock(_) => {}
        }
    }
    Ok(quotas)
}

/// Fails if the import exceeds a quota. Returns transactions that pass, or `None` if any do.
pub(super) async fn fit(
    cluster: &Conclave,
    quotas: Vec<QuotaInfo>,
    (file, mut room): (&File, PartRoom),
) -> Result<Option<Vec<Vec<LineSpan>>>, ToolError> {
    if quotas.is_empty() || fit_as_new_keys(quotas.clone(), file)? {
        return Ok(None);
    }
    let (mut sized, mut lines, mut offset) = (QuotaPlan::new(quotas), Vec::new(), 0);
    for operations in transactions(file)? {
        let add = |line: &str, put: &Value, record: &Value| {
            let (key, before) = (
                field(put, "key").unwrap_or_default(),
                field(record, "value"),
            );
            let after = field(put, "value");
            sized.add(
                &[(&key, before.as_deref(), after.as_deref())],
                line.len() + 1,
            );
            lines.push((offset, line.len()));
            offset += line.len() as u64 + 1;
        };
        unchanged::with_stored(cluster, &operations?, add).await?;
    }
    if !sized.needs_freed_space() {
        return Ok(None);
    }
    room.bytes = room.bytes.saturating_sub(PlanPart::FRAME_BYTES);
    let parts = sized
        .parts(room, usize::MAX)
        .map_err(|excess| ToolError::new(Status::Disk, excess.to_string()))?;
    let spans = |part: Vec<usize>| part.into_iter().map(|at| lines[at]).collect();
    Ok(Some(parts.into_iter().map(spans).collect()))
}

/// Most imports pass this test, which needs no stored value.
fn fit_as_new_keys(mut quotas: Vec<QuotaInfo>, file: &File) -> Result<bool, ToolError> {
    for operations in transactions(file)? {
        for line in operations? {
            let put = serde_json::from_str(&line).unwrap_or_default();
            let [key, value] = ["key", "value"].map(|name| field(&put, name).unwrap_or_default());
            if !take_space(&mut quotas, &key, &value) {
                return Ok(false);
            }
        }
    }
    Ok(true)
}

/// Returns the bytes of `name`, or of `name_base64`.
fn field(object: &Value, name: &str) -> Option<Vec<u8>> {
    match object[format!("{name}_base64")].as_str() {
        Some(encoded) => BASE64_STANDARD.decode(encoded).ok(),
        None => object[name].as_str().map(Vec::from),
    }
}
