//! Many kills during snapshot transfers.

use crate::disk::large_snapshots::kill_during_transfers;

#[tokio::test]
#[ignore = "runs in `cargo xtask reliability`"]
async fn two_hundred_kills_leave_no_partial_snapshot() {
    let met = kill_during_transfers(80, 200).await;
    assert!(met.under_way >= 100, "too few kills interrupted a transfer");
}
