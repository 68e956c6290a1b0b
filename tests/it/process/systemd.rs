//! A node notifies systemd when it is ready, what it is waiting for, and when it stops.

use std::os::unix::net::UnixDatagram;
use std::time::Duration;

use conclave_tests::Cluster;

const SAID_WITHIN: Duration = Duration::from_secs(30);

/// Returns the next message that starts with `begin`.
fn next(socket: &UnixDatagram, begin: &str) -> String {
    let mut buffer = [0; 4_096];
    loop {
        let length = socket.recv(&mut buffer);
        let length = length.unwrap_or_else(|error| panic!("no {begin}: {error}"));
        let message = String::from_utf8_lossy(&buffer[..length]);
        if message.starts_with(begin) {
            return message.into_owned();
        }
    }
}

#[tokio::test]
async fn a_service_is_ready_as_soon_as_it_answers_and_says_whom_it_waits_for() {
    let mut cluster = Cluster::builder().nodes(2).prepare().await;
    let path = cluster.folder().join("notify");
    let socket = UnixDatagram::bind(&path).expect("a socket");
    socket.set_read_timeout(Some(SAID_WITHIN)).expect("a limit");
    let all = cluster.addresses_of(&[0, 1]).join(",");
    let path = path.to_str().expect("a readable path");
    cluster[0].set_env(&[("NOTIFY_SOCKET", path)]);
    cluster[0].add_args(["-cluster", &all]);
    cluster[0].spawn();
    next(&socket, "READY=1");
    // The other node is down, so the service is running but has no cluster.
    let missing = cluster[1].http_address();
    while !next(&socket, "STATUS=").contains(&missing) {}
    cluster[1].add_args(["-cluster", &all]);
    cluster[1].spawn();
    while next(&socket, "STATUS=") != "STATUS=running" {}
    cluster[0].stop().await;
    next(&socket, "STOPPING=1");
}
