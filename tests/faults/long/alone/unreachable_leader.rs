//! A one-way firewall that refuses connections to the leader.

use conclave_tests::Cluster;
use conclave_tests::faults::links::DialRule;

use crate::alone::unreachable_leader::write_through_followers;

#[tokio::test]
async fn writes_through_followers_go_on_when_the_leader_refuses_their_connections() {
    let cluster = Cluster::builder().links().alone().start().await;
    write_through_followers(cluster, DialRule::Refused).await;
}
