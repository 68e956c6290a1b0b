//! How a paused leader responds just after it resumes, before it detects that a new leader was
//! elected.

use std::time::{Duration, Instant};

use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::settings::rounds;
use conclave_tests::wait::before_retry;
use conclave_tests::{Client, Cluster, Request, wait_for};

/// Number of clients reading from a paused leader when it resumes.
const READERS: usize = 6;

/// Waits until one of these nodes is the leader, and returns its index.
async fn leader_of(cluster: &Cluster, nodes: &[usize]) -> usize {
    let mut found = None;
    wait_for("another leader", RECOVERED_WITHIN, async || {
        for &index in nodes {
            if cluster[index].try_status().await?["role"] == "leader" {
                found = Some(index);
                return Ok(());
            }
        }
        Err("none yet".to_owned())
    })
    .await;
    found.expect("a leader")
}

#[tokio::test]
async fn a_member_that_a_frozen_leader_has_missed_is_removed_through_it() {
    let mut cluster = Cluster::start().await;
    let added = cluster.add_node();
    for _ in 0..rounds(3, 20) {
        let (frozen, others) = (cluster.leader().await, cluster.followers().await);
        cluster[frozen].pause();
        let leader = leader_of(&cluster, &others).await;
        let through = cluster.addresses_of(&[leader]);
        cluster.wipe(added, &through);
        cluster[added].start().await;
        let id = cluster[added].status_number("id").await;

        let target = format!("/api/cluster/members/{}", cluster[added].name());
        // The request is already queued when the paused node resumes.
        let (removed, ()) = tokio::join!(cluster[frozen].delete(&target), async {
            before_retry().await;
            cluster[frozen].resume();
        });
        let removed = removed.expect_status(200);
        assert_eq!(removed.json()["id"], id, "{removed:?}");
        cluster[added].kill();
    }
    cluster.assert_converged().await;
}

#[tokio::test]
async fn a_node_whose_name_a_frozen_leader_takes_for_a_members_joins_through_it() {
    let mut cluster = Cluster::builder().nodes(4).start().await;
    for _ in 0..rounds(2, 20) {
        let (frozen, others) = (cluster.leader().await, cluster.followers().await);
        cluster[frozen].pause();
        let leader = leader_of(&cluster, &others).await;
        let moved = *others
            .iter()
            .find(|one| **one != leader)
            .expect("a follower");
        let target = format!("/api/cluster/members/{}", cluster[moved].name());
        wait_for("the member's removal", RECOVERED_WITHIN, async || {
            let removed = cluster[leader].delete(&target).await;
            match removed.status {
                200 => Ok(()),
                _ => Err(format!("{removed:?}")),
            }
        })
        .await;

        let through = cluster.addresses_of(&[frozen]);
        cluster.wipe(moved, &through);
        cluster[moved].spawn();
        wait_for("the joining node is up", RECOVERED_WITHIN, async || {
            let mut client = Client::new(cluster[moved].http_address());
            match client.send(&Request::get("/api/cluster/here")).await {
                Ok(here) if here.status == 200 => Ok(()),
                other => Err(format!("{other:?}")),
            }
        })
        .await;
        before_retry().await;
        cluster[frozen].resume();
        cluster[moved].wait_ready().await;
        wait_voters(&cluster, 4).await;
    }
    cluster.assert_converged().await;
}

#[tokio::test]
async fn a_leader_that_thaws_says_how_old_its_values_are() {
    let cluster = Cluster::start().await;
    let key = "/api/keys/replaced";
    let mut old_answers = 0;
    for round in 0..rounds(4, 40) {
        let (frozen, others) = (cluster.leader().await, cluster.followers().await);
        let value = format!("old-{round}");
        let written = cluster[frozen].put(key, &value).await;
        assert!(written.status < 300, "{written:?}");
        cluster[frozen].pause();
        let leader = leader_of(&cluster, &others).await;
        cluster[leader].put(key, "new").await.expect_status(200);
        let replaced = Instant::now();

        // The readers' first requests are already queued when the node resumes.
        let reader = |_| tokio::spawn(read_until_new(cluster[frozen].client(), key, replaced));
        let readers: Vec<_> = (0..READERS).map(reader).collect();
        before_retry().await;
        cluster[frozen].resume();
        for reader in readers {
            old_answers += reader.await.expect("the reader's checks pass");
        }
    }
    assert!(old_answers > 0, "nobody has read an old value: no coverage");
    cluster.assert_converged().await;
}

/// Reads until the new value appears, and returns the number of outdated reads. Each outdated read
/// must report an age of at least the time since the value was replaced.
async fn read_until_new(mut client: Client, key: &str, replaced: Instant) -> usize {
    let request = Request::get(&format!("{key}?level=stale"));
    let mut old = 0;
    loop {
        let least = replaced.elapsed();
        let answer = client.send(&request).await.expect("an answer");
        if answer.text() == "new" {
            return old;
        }
        old += 1;
        let age = Duration::from_millis(answer.expect_number("conclave-last-contact"));
        // The age is reported in whole milliseconds.
        let bound = age + Duration::from_millis(1);
        assert!(bound >= least, "{bound:?} for {least:?}: {answer:?}");
        assert!(replaced.elapsed() < RECOVERED_WITHIN, "still {answer:?}");
    }
}

/// Waits until the cluster has `count` voters.
async fn wait_voters(cluster: &Cluster, count: u64) {
    wait_for("all nodes are voters", RECOVERED_WITHIN, async || {
        let view = cluster[0].get("/api/cluster").await.json();
        match view["quorum"]["voters"].as_u64() {
            Some(voters) if voters == count => Ok(()),
            _ => Err(view.to_string()),
        }
    })
    .await;
}
