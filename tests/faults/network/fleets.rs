//! Many streams on one node, on both APIs. `conclave-bench --growth` has the full size and a time limit.

use conclave_tests::load::fleet_resume::resume_time;

#[tokio::test]
async fn the_streams_of_a_lost_node_resume_far_back_and_miss_nothing() {
    resume_time(300, 10_000).await;
}
