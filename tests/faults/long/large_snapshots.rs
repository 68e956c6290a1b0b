//! Many kills during snapshot transfers.

use conclave_tests::report::left_out;
use conclave_tests::settings;

use crate::disk::large_snapshots::kill_during_transfers;

#[tokio::test]
async fn two_hundred_kills_leave_no_partial_snapshot() {
    if !settings::is_full() {
        return left_out("cargo xtask reliability");
    }
    let met = kill_during_transfers(80, 200).await;
    assert!(met.under_way >= 100, "too few kills interrupted a transfer");
}
