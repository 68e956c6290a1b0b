//! A firewall forgets the connections of a follower, which keeps sending requests over them.

use std::time::{Duration, Instant};

use conclave_tests::api::locks::{CONNECTION_TTL, assert_held_until, hold};
use conclave_tests::faults::go_on::wait_served_under_load;
use conclave_tests::{Cluster, Request};

const GO_ON_WITHIN: Duration = Duration::from_secs(10);

#[tokio::test]
async fn a_busy_follower_replaces_forgotten_connections_and_keeps_its_lock() {
    let cluster = Cluster::builder().links().start().await;
    let follower = cluster.followers().await[0];
    let address = cluster[follower].http_address();
    let write = Request::put("/api/keys/a", "1");
    let read = Request::get("/api/keys/a?level=consistent");
    let served = async |request| wait_served_under_load(&address, request, GO_ON_WITHIN).await;
    served(&write).await;
    served(&read).await;
    let mut holder = hold(&cluster[follower], "job").await;
    cluster.links().forget_dialled_by(follower);
    let held = assert_held_until(&mut holder, Instant::now() + CONNECTION_TTL);
    tokio::join!(served(&write), served(&read), held);
    cluster.assert_converged().await;
}
