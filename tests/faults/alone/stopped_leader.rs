//! A leader that is asked to stop hands over, so that writes hardly pause.

use std::time::Duration;

use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::{Cluster, Writers};

#[tokio::test]
async fn a_leader_that_is_asked_to_stop_hands_over_first() {
    let mut cluster = Cluster::builder().alone().start().await;
    let leader = cluster.leader().await;
    let others = cluster.followers().await;
    let addresses = cluster.addresses_of(&others);
    let writers = Writers::start(&addresses, 4);
    writers.wait_acknowledged(200, RECOVERED_WITHIN).await;
    let status = cluster[leader].stop().await;
    assert_eq!(status.code(), Some(0), "{}", cluster[leader].log_tail());
    writers.wait_acknowledged(200, RECOVERED_WITHIN).await;
    let history = writers.stop().await;
    let pause = history.longest_pause();
    assert!(
        pause < Duration::from_secs(1),
        "writes paused for {pause:?}"
    );

    cluster[leader].start().await;
    cluster.assert_converged().await;
    history.assert_kept(&cluster[leader], "stale").await;
}
