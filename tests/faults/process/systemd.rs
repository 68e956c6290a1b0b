//! A node notifies systemd when it is ready, what it is waiting for, and when it stops. Its log
//! has the journal's priorities.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::net::UnixDatagram;
use std::time::Duration;

use conclave_tests::Cluster;
use conclave_tests::cluster::conclave;
use conclave_tests::tools::{contents, text};
use tokio::process::Command;
use tokio::time::timeout;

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

/// Returns the socket that the first node notifies from its next start on.
fn manage_first_node(cluster: &mut Cluster) -> UnixDatagram {
    let path = cluster.folder().join("notify");
    let socket = UnixDatagram::bind(&path).expect("a socket");
    socket.set_read_timeout(Some(SAID_WITHIN)).expect("a limit");
    cluster[0].set_env(&[("NOTIFY_SOCKET", &text(&path))]);
    socket
}

#[tokio::test]
async fn a_service_is_ready_without_a_leader_and_says_whom_it_waits_for() {
    let mut cluster = Cluster::builder().nodes(2).prepare().await;
    let socket = manage_first_node(&mut cluster);
    let all = cluster.addresses_of(&[0, 1]).join(",");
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

    cluster[1].kill();
    cluster[0].spawn();
    next(&socket, "EXTEND_TIMEOUT_USEC=");
    next(&socket, "READY=1");
    cluster[0].get("/api/status").await.expect_status(200);
}

#[tokio::test]
async fn a_service_with_a_damaged_snapshot_is_never_ready() {
    let mut cluster = Cluster::builder().nodes(1).start().await;
    cluster[0]
        .put("/api/keys/a", &"x".repeat(100_000))
        .await
        .expect_status(201);
    cluster[0]
        .post("/api/cluster/snapshot", "")
        .await
        .expect_status(200);
    cluster[0].stop().await;
    for (path, mut bytes) in contents(&cluster[0].data_dir().join("snapshots")) {
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
        fs::write(path, bytes).unwrap();
    }
    let socket = manage_first_node(&mut cluster);
    cluster[0].spawn();
    next(&socket, "EXTEND_TIMEOUT_USEC=");
    assert_eq!(cluster[0].wait_exit(SAID_WITHIN).await.code(), Some(1));
    socket.set_nonblocking(true).unwrap();
    let mut buffer = [0; 4_096];
    while let Ok(length) = socket.recv(&mut buffer) {
        assert_ne!(&buffer[..length], b"READY=1");
    }
}

#[tokio::test]
async fn only_the_journal_gets_priorities() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("log");
    for (format, journal, warning, error) in [
        ("text", &*path, "<4>2", "<3>conclave: "),
        ("json", &*path, "<4>{", "<3>{"),
        ("text", folder.path(), "2", "conclave: "),
    ] {
        let log = File::create(&path).unwrap();
        let journal = fs::metadata(journal).unwrap();
        // The unknown level causes a warning, and a file as the data directory ends the node.
        let mut node = Command::new(conclave());
        node.args(["-log", "warn,loud", "-log-format", format, &text(&path)])
            .env(
                "JOURNAL_STREAM",
                format!("{}:{}", journal.dev(), journal.ino()),
            )
            .stderr(log)
            .kill_on_drop(true);
        timeout(SAID_WITHIN, node.status()).await.unwrap().unwrap();
        let log = fs::read_to_string(&path).unwrap();
        assert!(log.starts_with(warning), "{log}");
        assert!(log.lines().last().unwrap().starts_with(error), "{log}");
    }
}
