//! What a node says about itself: its log, and its status before it belongs to a cluster.

use std::time::Duration;

use serde_json::Value;

use crate::cluster::TestNode;
use crate::wait::wait_for;

/// Time allowed for a node to report what it is waiting for.
const SAID_WITHIN: Duration = Duration::from_secs(30);

impl TestNode {
    /// Returns `/api/cluster/here`, which is also served during startup.
    ///
    /// # Errors
    ///
    /// There is no response.
    pub async fn here(&self) -> Result<Value, String> {
        let response = self.try_get("/api/cluster/here").await;
        response
            .map(|response| response.json())
            .map_err(|failure| failure.to_string())
    }

    /// Waits until the node reports a reason for waiting that contains all of `words`.
    ///
    /// # Panics
    ///
    /// The wait times out.
    pub async fn wait_says(&self, words: &[&str]) {
        let what = format!("{} waits: {words:?}", self.name());
        wait_for(&what, SAID_WITHIN, async || {
            let here = self.here().await?;
            let said = here["waiting_for"].as_str().unwrap_or_default();
            match words.iter().all(|word| said.contains(word)) {
                true => Ok(()),
                false => Err(here.to_string()),
            }
        })
        .await;
    }

    /// Starts the node, which must end with exit code 1 and all of `words` in its last line.
    ///
    /// # Panics
    ///
    /// The node keeps running, or ends otherwise.
    pub async fn assert_start_fails(&mut self, words: &[&str]) {
        self.spawn();
        self.wait_fails(words).await;
    }

    /// Waits until the node has ended with exit code 1 and all of `words` in its last line.
    ///
    /// # Panics
    ///
    /// The node keeps running, or ends otherwise.
    pub async fn wait_fails(&mut self, words: &[&str]) {
        let status = self.wait_exit(SAID_WITHIN).await;
        let log = self.stderr();
        let last = log.lines().last().unwrap_or_default();
        assert!(
            status.code() == Some(1) && words.iter().all(|word| last.contains(word)),
            "expected exit code 1 and {words:?}, got {status}:\n{}",
            self.log_tail()
        );
    }

    /// Waits until a line of the node's log contains all of `words`.
    ///
    /// # Panics
    ///
    /// The wait times out.
    pub async fn wait_logs(&self, words: &[&str]) {
        let what = format!("{} logs {words:?}", self.name());
        wait_for(&what, SAID_WITHIN, async || {
            let log = self.stderr();
            let mut lines = log.lines();
            match lines.any(|line| words.iter().all(|word| line.contains(word))) {
                true => Ok(()),
                false => Err(self.log_tail()),
            }
        })
        .await;
    }
}
