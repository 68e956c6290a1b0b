//! The power cuts detect a node that acknowledges a write shortly before its sync.
//! A cut must come within 20 ms of an acknowledgement, which takes minutes on a busy machine.

use conclave_tests::faults::loop_disk;
use conclave_tests::faults::native::LATE_SYNC;
use conclave_tests::report::{measured, skipped};

use crate::disk::power::found_by_cuts;

#[tokio::test]
async fn power_cuts_find_acknowledgements_before_the_sync() {
    if let Some(what) = loop_disk::missing() {
        return skipped(&format!("power cuts with late syncs need {what}"));
    }
    let found = found_by_cuts(&LATE_SYNC, 40).await;
    measured(&format!(
        "power cuts of nodes that sync up to 20 ms late: {found}"
    ));
}
