//! The leader can reach only one follower, while the other nodes form a connected majority. They
//! elect a new leader.

use std::time::{Duration, Instant};

use conclave_tests::Cluster;
use conclave_tests::faults::go_on::wait_written;
use conclave_tests::report::measured;

/// Timeout for writes to resume. Covers lease expiry and an election on a busy machine.
const ELECTED_WITHIN: Duration = Duration::from_secs(10);

/// Kills `dead` voters, cuts all but one of the leader's links, and writes
/// through a node that the leader cannot reach.
pub(crate) async fn write_without(voters: usize, dead: usize) {
    let mut cluster = Cluster::builder().nodes(voters).links().start().await;
    let leader = cluster.leader().await;
    let mut followers = cluster.followers().await;
    for node in followers.split_off(followers.len() - dead) {
        cluster[node].kill();
    }
    let links = cluster.links();
    let began = Instant::now();
    links.partition(&[leader], &followers[1..]);
    wait_written(&cluster[followers[1]], ELECTED_WITHIN).await;
    measured(&format!(
        "{voters} voters, {dead} of them dead, wrote again {:.1} s after their leader had lost all links but one",
        began.elapsed().as_secs_f64()
    ));
    // The follower that both sides can reach follows the majority.
    wait_written(&cluster[followers[0]], ELECTED_WITHIN).await;
    links.heal();
    cluster.assert_converged().await;
}

#[tokio::test]
async fn four_voters_replace_a_leader_with_one_link() {
    write_without(4, 0).await;
}
