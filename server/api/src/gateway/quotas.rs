//! What both APIs and the metrics show of quotas. `apply` enforces them.

use conclave_shared::api::quotas::QuotaInfo;
use conclave_state::Quota;

use super::Gateway;

/// Stands for a prefix that the caller may not read. No quota below `conclave/` can be set.
const HIDDEN_PREFIX: &str = "conclave/hidden";

impl Gateway {
    /// Returns the quotas for the metrics. Of those that the caller may not read, it has only the
    /// fullest, without its prefix, so that the alert works with every token. A starting node has none.
    pub(crate) fn quotas(&self) -> Vec<QuotaInfo> {
        let quotas = self.unchecked_node().map(|node| node.quotas());
        let quotas = quotas.iter().flatten().map(quota_info);
        let (mut shown, hidden): (Vec<_>, Vec<_>) =
            quotas.partition(|it| self.may_see_names(&it.prefix));
        let fullness =
            |it: &QuotaInfo| (u128::from(it.used_bytes) << 64) / u128::from(it.limit_bytes.max(1));
        shown.extend(hidden.into_iter().max_by_key(fullness).map(|it| QuotaInfo {
            prefix: HIDDEN_PREFIX.to_owned(),
            ..it
        }));
        shown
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
