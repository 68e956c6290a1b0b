//! Half-open connections of vanished peers look healthy forever. They must not prevent those peers
//! from reconnecting.

use std::time::Duration;

use conclave_tests::cluster::usage::open_connections;
use conclave_tests::{Cluster, wait_for};
use tokio::time::timeout;

use super::handshakes::{LinkPurpose, WELCOME, greet, hello, introduction, raft_address};

/// Number of half-open connections. Exceeds a node's connection limit.
const CONNECTIONS: usize = 700;
/// Timeout for a node's response on one connection.
const ANSWERED_WITHIN: Duration = Duration::from_secs(5);

/// Upper bound on the connections left open: the limit for one peer plus those of the other peers.
const KEPT: usize = 40;

#[tokio::test]
async fn connections_of_a_peer_that_vanished_do_not_keep_it_out() {
    let mut cluster = Cluster::start().await;
    let leader = cluster.leader().await;
    let node = cluster.followers().await[0];
    let (from, to) = (cluster[leader].status().await, cluster[node].status().await);
    let address = raft_address(&to);
    let hellos = [LinkPurpose::Append, LinkPurpose::Control]
        .map(|purpose| [hello(purpose, &from, &to), introduction(&from)].concat());
    let mut connections = Vec::new();
    for hello in hellos.iter().cycle().take(CONNECTIONS) {
        let greeted = timeout(ANSWERED_WITHIN, greet(&cluster[leader], address, hello)).await;
        let (connection, answer) = greeted.expect("an answer in time").expect("an answer");
        assert_eq!(answer[0], WELCOME, "{}", String::from_utf8_lossy(&answer));
        connections.push(connection);
    }
    let port = address
        .rsplit_once(':')
        .and_then(|(_, port)| port.parse().ok());
    let port = port.expect("a port");
    wait_for("few open connections", ANSWERED_WITHIN, async || {
        let open = open_connections(port).len();
        if open <= KEPT {
            Ok(())
        } else {
            Err(format!("{open} are open"))
        }
    })
    .await;

    // The node's peers must be able to open new connections to it.
    cluster[leader].kill();
    cluster[leader].start().await;
    cluster.assert_converged().await;
    for n in [leader, node] {
        let put = cluster[n].put("/api/keys/half-open", "value").await;
        assert!([200, 201].contains(&put.status), "{put:?}");
    }
    drop(connections);
}
