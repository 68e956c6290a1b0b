//! A majority restarts at new, unannounced addresses.

use conclave_tests::cluster::Ports;

use crate::members::moved_addresses::go_on_after_moving;

#[tokio::test]
async fn two_of_three_nodes_move() {
    go_on_after_moving(|_| (1..3).map(|node| (node, Ports::reserve())).collect()).await;
}
