//! Links whose latency is the default `-round-trip`.

use std::time::Duration;

use crate::network::distance::form_and_write;

#[tokio::test]
async fn nodes_50_ms_apart_form_a_cluster_and_write() {
    form_and_write(Duration::from_millis(50), &[]).await;
}
