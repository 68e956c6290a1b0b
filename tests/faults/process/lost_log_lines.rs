//! When log output is not read or its disk is full, nodes drop log lines and keep working.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use conclave_tests::cluster::{RECOVERED_WITHIN, conclave};
use conclave_tests::faults::go_on::wait_written;
use conclave_tests::{Cluster, wait_for};

/// Starts three nodes with trace logging, each through `script`, which redirects the log output.
async fn logging_to(script: &str) -> Cluster {
    let mut cluster = Cluster::builder().prepare().await;
    let program = conclave().display();
    let first = cluster[0].http_address();
    for (index, node) in cluster.nodes_mut().iter_mut().enumerate() {
        let path = node.working_dir().join("start.sh");
        fs::write(
            &path,
            format!("#!/bin/bash\nCONCLAVE={program}\n{script}\n"),
        )
        .expect("a script");
        fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).expect("a program");
        node.set_binary(Some(&path));
        node.add_args(["-log", "trace"]);
        if index > 0 {
            node.add_args(["-join", &first]);
        }
        node.start().await;
    }
    cluster.wait_voters(3).await;
    cluster
}

/// Stops the leader and expects writes to continue. Returns the cluster and the old leader's index.
async fn goes_on_without_its_log(script: &str) -> (Cluster, usize) {
    let mut cluster = logging_to(script).await;
    let leader = cluster.leader().await;
    cluster[leader].stop().await;
    for (index, node) in cluster.nodes().iter().enumerate() {
        if index != leader {
            wait_written(node, RECOVERED_WITHIN).await;
        }
    }
    (cluster, leader)
}

async fn counts_lost_lines((cluster, leader): (Cluster, usize)) {
    let node = &cluster[(leader + 1) % 3];
    wait_for("a count of lost lines", RECOVERED_WITHIN, async || {
        let page = node.get("/metrics").await.text();
        let name = "conclave_log_lines_lost_total ";
        match page.lines().find_map(|line| line.strip_prefix(name)) {
            Some(count) if count != "0" => Ok(()),
            count => Err(format!("{count:?}")),
        }
    })
    .await;
}

#[tokio::test]
async fn a_log_on_a_full_disk_stops_no_node() {
    counts_lost_lines(goes_on_without_its_log("exec $CONCLAVE \"$@\" 2>/dev/full").await).await;
}

#[tokio::test]
async fn a_log_whose_reader_has_gone_stops_no_node() {
    let script = "exec $CONCLAVE \"$@\" 2> >(exec true)";
    counts_lost_lines(goes_on_without_its_log(script).await).await;
}

#[tokio::test]
async fn a_log_that_nobody_reads_stops_no_node() {
    goes_on_without_its_log("mkfifo log; exec $CONCLAVE \"$@\" 2<>log").await;
}
