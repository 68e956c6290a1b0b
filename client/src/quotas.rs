//! Quotas: limits on the space that the keys of a prefix may take.

use conclave_shared::api::quotas::{QuotaList, SetQuota};
use serde_json::json;

use crate::{Conclave, QuotaInfo, Request, Result, WriteRequest};

impl Conclave {
    /// Returns the quotas that can refuse a key of `prefix`: those around it, and those within it.
    ///
    /// # Errors
    ///
    /// The request fails.
    pub async fn quotas(&self, prefix: &str) -> Result<Vec<QuotaInfo>> {
        let request = self.quota_request("GET", prefix);
        let response = request.at_level(self.shared.level, 0).send().await?;
        Ok(response.json::<QuotaList>()?.quotas)
    }

    /// Limits the keys that start with `prefix`. A write beyond the limit is the error
    /// `quota_exceeded`. Needs `admin`.
    ///
    /// # Errors
    ///
    /// As [`WriteRequest::send`].
    pub async fn set_quota(&self, prefix: &str, limit_bytes: u64) -> Result<()> {
        let request = self
            .quota_request("PUT", prefix)
            .header("content-type", "application/json")
            .body(json!(SetQuota { limit_bytes }).to_string());
        WriteRequest::of(request).respond().await.map(drop)
    }

    /// Removes the quota of exactly this prefix. Needs `admin`.
    ///
    /// # Errors
    ///
    /// There is none (`quota_not_found`), or as [`WriteRequest::send`].
    pub async fn remove_quota(&self, prefix: &str) -> Result<()> {
        let request = self.quota_request("DELETE", prefix);
        WriteRequest::of(request).respond().await.map(drop)
    }

    fn quota_request(&self, method: &str, prefix: &str) -> Request {
        self.request(method, "/api/quotas").query("prefix", prefix)
    }
}
