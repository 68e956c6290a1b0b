//! Half-open connections of vanished peers look healthy forever. They must not prevent those peers
//! from reconnecting.

use std::time::Duration;

use conclave_tests::cluster::usage::open_connections;
use conclave_tests::secured::{NodeStream, connect_as_peer};
use conclave_tests::{Cluster, TestNode, wait_for};
use serde_json::Value;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::timeout;

/// Number of half-open connections. Exceeds a node's connection limit.
const CONNECTIONS: usize = 700;
/// Timeout for a node's response on one connection.
const ANSWERED_WITHIN: Duration = Duration::from_secs(5);

/// Upper bound on the connections left open: the limit for one peer plus those of the other peers.
const KEPT: usize = 40;

#[derive(Clone, Copy)]
enum LinkPurpose {
    Append = 0,
    Control = 1,
}

/// Builds the peer protocol's handshake frame. Its layout never changes, so it is hard-coded here.
fn hello(purpose: LinkPurpose, from: &Value, to: &Value) -> Vec<u8> {
    let id = |status: &Value| {
        let id = status["id"].as_u64().and_then(|id| u8::try_from(id).ok());
        id.filter(|id| *id < 128).expect("an id of one byte")
    };
    let text = |field: &str| from[field].as_str().expect("a text").to_owned();
    let (name, cluster) = (text("node"), text("cluster_id"));
    let cluster = u128::from_str_radix(&cluster, 16).expect("hex");
    let mut frame = b"CNCL\x03".to_vec();
    frame.push(purpose as u8);
    frame.extend(cluster.to_be_bytes());
    frame.push(id(from));
    frame.push(u8::try_from(name.len()).expect("a short name"));
    frame.extend(name.bytes());
    frame.push(id(to));
    let length = u32::try_from(frame.len()).expect("a short frame");
    [&length.to_be_bytes()[..], &frame].concat()
}

/// Opens a connection and completes the handshake.
async fn connect(from: &TestNode, address: &str, hello: &[u8]) -> anyhow::Result<NodeStream> {
    let mut stream = connect_as_peer(from, address).await?;
    stream.write_all(hello).await?;
    stream.flush().await?;
    let mut welcome = [0; 5];
    stream.read_exact(&mut welcome).await?;
    assert_eq!(welcome, [0, 0, 0, 1, 0], "length and `Welcome`");
    Ok(stream)
}

#[tokio::test]
async fn connections_of_a_peer_that_vanished_do_not_keep_it_out() {
    // The handshake names no data format, so it counts as format 3.
    let builder = Cluster::builder().args(&["-initial-format", "3"]);
    let mut cluster = builder.start().await;
    let leader = cluster.leader().await;
    let node = cluster.followers().await[0];
    let (from, to) = (cluster[leader].status().await, cluster[node].status().await);
    let members = to["members"].as_array().expect("members");
    let member = members.iter().find(|member| member["node"] == to["node"]);
    let address = member.and_then(|member| member["raft"].as_str());
    let address = address.expect("an address");
    let hellos =
        [LinkPurpose::Append, LinkPurpose::Control].map(|purpose| hello(purpose, &from, &to));
    let mut connections = Vec::new();
    for hello in hellos.iter().cycle().take(CONNECTIONS) {
        let connected = timeout(ANSWERED_WITHIN, connect(&cluster[leader], address, hello)).await;
        connections.push(connected.expect("a welcome in time").expect("a welcome"));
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
