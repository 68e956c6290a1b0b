//! Enough watchers of all changes to make a node batch its streams and give them turns.

use std::time::Duration;

use tokio::task::JoinSet;

use super::feed::RawFeed;

const WATCHERS_PER_NODE: usize = 16;
const RECONNECT_PAUSE: Duration = Duration::from_millis(200);

/// Watches these nodes, through their restarts, until the result is dropped.
#[must_use]
pub fn start(addresses: &[String]) -> JoinSet<()> {
    let watch = async |address: String| {
        loop {
            if let Ok(mut feed) = RawFeed::open(&address, "/api/events?values=false").await {
                while matches!(feed.read(|_| ()).await, Ok(true)) {}
            }
            tokio::time::sleep(RECONNECT_PAUSE).await;
        }
    };
    let all = (0..WATCHERS_PER_NODE).flat_map(|_| addresses);
    all.cloned().map(watch).collect()
}
