//! A leader that is removed or leaves hands over, so that writes hardly pause.

use std::time::Duration;

use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::{Cluster, Writers, report};

use crate::members::changes::{member, wait_removed};

/// Longest write pause that a membership or leader change may cause.
const LONGEST_PAUSE: Duration = Duration::from_secs(1);

#[tokio::test]
async fn a_leader_that_is_removed_or_leaves_hands_over_first() {
    let mut cluster = Cluster::builder().nodes(4).alone().start().await;
    for round in 0..2 {
        let old = cluster.leader().await;
        let others = cluster.followers().await;
        let writers = Writers::start(&cluster.addresses_of(&others), 4);
        writers.wait_acknowledged(100, RECOVERED_WITHIN).await;
        if round == 0 {
            let target = member(&cluster[old], "");
            let plan = cluster[others[0]]
                .delete(&target)
                .await
                .expect_status(200)
                .json();
            assert_eq!(plan["after"]["voters"], 3, "{plan}");
        } else {
            let left = cluster[old]
                .post("/cluster/leave", "")
                .await
                .expect_status(200)
                .json();
            assert_eq!(
                (&left["Status"], &left["Error"]),
                (&"ok".into(), &"".into()),
                "{left}"
            );
            assert_eq!(left["Data"]["node"], cluster[old].name(), "{left}");
            assert_eq!(cluster[old].status().await["role"], "removed");
        }
        writers.wait_acknowledged(100, RECOVERED_WITHIN).await;
        let log = writers.stop().await;
        let pause = log.longest_pause();
        report::measured(&format!(
            "a leader goes, round {round}: writes pause for {pause:?}"
        ));
        assert!(pause < LONGEST_PAUSE, "writes paused for {pause:?}");
        wait_removed(&cluster[old]).await;
        cluster[old].kill();
        cluster.wait_voters(3 - round).await;
        log.assert_kept(&cluster[others[0]], "consistent").await;
    }
    cluster.assert_converged().await;
}
