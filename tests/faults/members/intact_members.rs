//! A running member keeps asking its leader who it is. Late or ambiguous answers must not stop it.

use std::time::Duration;

use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::faults::bridge::Bridge;
use conclave_tests::faults::far_host;
use conclave_tests::report::skipped;
use conclave_tests::wait::keep_fault_for;
use conclave_tests::{Cluster, Writers, wait_for};

use super::member_list::{Member, MemberList, ids, listed_in, wait_listed};

/// Shorter than the time for which a node waits for its leader's status.
const QUESTION_DELAY: Duration = Duration::from_millis(250);
/// A node asks four times within 2 s of its start.
const DELAYS: usize = 10;

#[tokio::test]
async fn a_follower_that_acknowledges_entries_during_its_question_is_no_older_copy() {
    let mut cluster = Cluster::builder().links().start().await;
    let (leader, follower) = (cluster.leader().await, cluster.followers().await[0]);
    let addresses = cluster.addresses_of(&[leader]);
    let writers = Writers::start_paced(&addresses, 1, Duration::from_millis(5));
    cluster[follower].kill();
    cluster[follower].start().await;
    for _ in 0..DELAYS {
        // Only the follower's own calls are held back, so its acknowledgements overtake them.
        cluster.links().largest_request(follower, leader, 0);
        keep_fault_for(QUESTION_DELAY).await;
        cluster.links().heal();
        writers.wait_acknowledged(5, RECOVERED_WITHIN).await;
        let log = cluster[follower].stderr();
        let has_given_up = log.contains("an older copy");
        assert!(!has_given_up, "an intact member gave up its id:\n{log}");
    }
    writers.stop().await;
    cluster.assert_converged().await;
}

#[tokio::test]
async fn a_member_whose_old_address_still_leads_to_it_is_no_copy() {
    if let Some(what) = far_host::missing() {
        return skipped(&format!("machines with their own host files need {what}"));
    }
    let bridge = Bridge::create(2);
    let mut cluster = Cluster::builder().nodes(2).prepare().await;
    cluster.form_by_name_on(bridge.hosts()).await;
    let ids = ids(&cluster).await;

    // Both nodes start without a leader, so the follower runs when it first asks at its old address.
    for (node, host) in cluster.nodes_mut().iter_mut().zip(bridge.hosts()) {
        node.kill();
        node.live_on(host);
        node.add_args(["-rlisten", &format!("0.0.0.0:{}", node.ports().raft)]);
    }
    for node in cluster.nodes_mut() {
        node.spawn();
    }
    wait_for("the new addresses", RECOVERED_WITHIN, async || {
        for node in cluster.nodes_mut() {
            let has_ended = node.exited().is_some();
            assert!(!has_ended, "an intact member ended:\n{}", node.log_tail());
        }
        let listed = listed_in(&cluster[0].try_status().await?);
        let nodes = cluster.nodes().iter().zip(&ids);
        let expected: MemberList = nodes.map(|(node, id)| Member::voter(node, *id)).collect();
        (listed == expected)
            .then_some(())
            .ok_or(format!("{listed:?}"))
    })
    .await;
    wait_listed(&cluster, &ids).await;
    cluster.assert_converged().await;
}
