//! The jobs of a node that has no leader.

use conclave_tests::Cluster;

#[tokio::test]
async fn a_search_that_waits_for_frozen_voters_delays_no_report() {
    let mut cluster = Cluster::start().await;
    let followers = cluster.followers().await;
    let (own, frozen) = (followers[0], [followers[1], cluster.leader().await]);
    cluster[own].kill();
    for voter in frozen {
        cluster[voter].pause();
    }
    // The search then waits 40 s for an answer, which is longer than this test waits for the report.
    cluster[own].add_args(["-round-trip", "2s"]);
    cluster[own].spawn();
    let report = "1 of 3 voters are reachable, 2 are needed";
    cluster[own].wait_says(&[report, "(unreachable: "]).await;
}
