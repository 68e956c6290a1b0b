//! The job `register`: a key that is stored under a lease while the program runs.

use serde_json::Value;

use super::cell::{CellResult, ClientCell, require};

impl ClientCell {
    /// Returns the registered key, or the error for an absent one.
    pub(super) async fn record(&self) -> Value {
        let target = format!("/api/keys/{}?format=json", self.name);
        self.site.read(&target).await
    }

    pub(super) async fn wait_serving(&self) -> CellResult {
        self.until("the program starts", async || {
            let silent = self.active().find(|it| it.said("serving").is_empty());
            silent.map_or(Ok(()), |it| Err(it.error()))
        })
        .await
    }

    /// Waits until the key has the value of the newest service, and returns the key's lease.
    pub(super) async fn wait_registered(&self) -> CellResult<String> {
        self.wait_serving().await?;
        let newest = self.active().last().expect("a service").id.to_string();
        self.until("the key is stored", async || {
            let record = self.record().await;
            let lease = record["lease"].as_str().map(str::to_owned);
            let own = lease.filter(|_| record["value"] == newest);
            own.ok_or_else(|| record.to_string())
        })
        .await
    }

    pub(super) async fn check_never_gone(&self) -> CellResult {
        let events = self.site.events(&self.name).await;
        let gap = events.iter().find(|it| it["type"] != "put");
        require(gap.is_none(), || format!("the key was gone: {gap:?}"))
    }
}
