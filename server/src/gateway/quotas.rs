//! What both APIs and the metrics show of quotas. `apply` enforces them.

use conclave_shared::api::quotas::QuotaInfo;

use super::Gateway;
use crate::state::Quota;

impl Gateway {
    /// Returns all quotas, for the metrics. A node that is starting has none.
    pub(crate) fn quotas(&self) -> Vec<QuotaInfo> {
        let quotas = self.unchecked_node().map(|node| node.quotas());
        quotas.iter().flatten().map(quota_info).collect()
    }
}

pub(crate) fn quota_info(quota: &Quota) -> QuotaInfo {
    QuotaInfo {
        prefix: quota.prefix.to_string(),
        limit_bytes: quota.limit_bytes,
        used_bytes: quota.used_bytes,
    }
}

/// Returns the message for a write that a quota has refused. The answer to a retry has no `quota`.
pub(crate) fn quota_refusal(quota: Option<&Quota>) -> String {
    match quota {
        Some(Quota {
            prefix,
            limit_bytes,
            ..
        }) => format!(
            "the write would take the prefix `{prefix}` above its quota of {limit_bytes} bytes; \
             delete keys there, or have the quota raised"
        ),
        None => "a quota refused the first request with this id; send the write under a new id"
            .to_owned(),
    }
}
