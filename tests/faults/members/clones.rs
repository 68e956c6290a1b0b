//! An unchanged clone, whose host name leads to itself, ends because the other members find its
//! original. The original never ends because of a clone.

use std::fs;

use conclave_tests::cluster::{Builder, RECOVERED_WITHIN};
use conclave_tests::faults::bridge::{Bridge, Host, OWN_NAME_ADDRESS};
use conclave_tests::faults::far_host;
use conclave_tests::report::skipped;
use conclave_tests::{Cluster, TestNode, wait_for};

/// Returns five hosts, or `None` if the test must be skipped.
fn bridge() -> Option<Bridge> {
    if let Some(what) = far_host::missing() {
        skipped(&format!("machines with their own host files need {what}"));
        return None;
    }
    Some(Bridge::create(5))
}

async fn cluster_on(hosts: &[Host], builder: Builder) -> Cluster {
    // A probe that is late proves nothing, so a slow machine needs more than the default time.
    let mut cluster = builder.args(&["-round-trip", "100ms"]).prepare().await;
    cluster.form_by_name_on(hosts).await;
    cluster
}

async fn assert_is_copy(clone: &mut TestNode) {
    clone.spawn();
    let original = clone.listed_http_address();
    clone.wait_fails(&["is a copy", &original]).await;
    let log = clone.stderr();
    assert!(!log.contains("is up"), "it has started Raft:\n{log}");
}

#[tokio::test]
async fn clones_of_a_leader_a_follower_and_a_damaged_directory_end_on_a_secured_cluster() {
    let Some(bridge) = bridge() else { return };
    let hosts = bridge.hosts();
    let cluster = cluster_on(hosts, Cluster::builder().secured()).await;
    let (leader, follower) = (cluster.leader().await, cluster.followers().await[0]);
    for original in [leader, follower] {
        assert_is_copy(&mut cluster.unchanged_clone_of(original, &hosts[3]).await).await;
    }

    // This clone would otherwise wait to heal, and replace its original at that node's next reboot.
    let mut damaged = cluster.unchanged_clone_of(follower, &hosts[3]).await;
    fs::remove_dir_all(damaged.data_dir().join("raft")).expect("a log");
    assert_is_copy(&mut damaged).await;
    cluster.assert_converged().await;
}

#[tokio::test]
async fn a_fellow_clone_does_not_hide_the_original() {
    let Some(bridge) = bridge() else { return };
    let hosts = bridge.hosts();
    let cluster = cluster_on(hosts, Cluster::builder()).await;
    let mut first = cluster.unchanged_clone_of(1, &hosts[3]).await;
    let mut second = cluster.unchanged_clone_of(2, &hosts[4]).await;
    second.resolve_names_to(&[&first, &second]);

    // The first clone reaches no production node, so it runs.
    let leads_to = [OWN_NAME_ADDRESS, OWN_NAME_ADDRESS, hosts[4].address()];
    let names: Vec<_> = hosts.iter().map(Host::host_name).zip(leads_to).collect();
    hosts[3].write_host_file(&names);
    first.spawn();
    first.wait_logs(&["is up"]).await;

    assert_is_copy(&mut second).await;
    let finder = format!("`{}` has reached another process", cluster[0].name());
    second.wait_logs(&[&finder]).await;
    cluster.assert_converged().await;
}

#[tokio::test]
async fn the_original_is_no_copy_of_a_clone_that_the_members_reach_at_its_source_address() {
    let Some(bridge) = bridge() else { return };
    let hosts = bridge.hosts();
    let mut cluster = cluster_on(hosts, Cluster::builder()).await;
    let original = cluster.followers().await[0];
    let mut clone = cluster.unchanged_clone_of(original, &hosts[3]).await;
    cluster[original].kill();
    clone.start().await;

    // The leader may know of entries that only the clone has. The original then waits to heal.
    let node = &mut cluster[original];
    node.spawn();
    wait_for("the original goes on", RECOVERED_WITHIN, async || {
        assert_eq!(node.exited(), None, "{}", node.log_tail());
        if node.stderr().contains("waiting to heal") {
            return Ok(());
        }
        node.try_status().await.map(drop)
    })
    .await;
}
