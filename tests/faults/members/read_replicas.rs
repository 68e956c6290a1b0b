//! Nodes with `-non-voter`: how they join, what they serve, and what happens when they fail.

use std::fs;
use std::time::Duration;

use conclave_tests::api::{locks, watch};
use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::etcd::JsonClient;
use conclave_tests::http::assert_problem;
use conclave_tests::sse::Subscription;
use conclave_tests::tools::run;
use conclave_tests::wait::observe_for;
use conclave_tests::{Cluster, Ports, TestNode, wait_for};
use serde_json::{Value, json};

/// Long enough for several runs of the leader's promotions.
const NOT_PROMOTED_FOR: Duration = Duration::from_secs(1);

/// Returns the entry of `name` in a node's view of the cluster.
async fn member(node: &TestNode, name: &str) -> Value {
    let view = node.get("/api/cluster").await.expect_status(200).json();
    let mut members = view["members"].as_array().into_iter().flatten();
    members
        .rfind(|it| it["node"] == name)
        .cloned()
        .unwrap_or_default()
}

async fn assert_stays_replica(cluster: &Cluster, index: usize) {
    observe_for(NOT_PROMOTED_FOR, async || {
        let entry = member(&cluster[index], cluster[index].name()).await;
        let seen = json!([entry["voter"], entry["role"], entry["read_replica"]]);
        assert_eq!(seen, json!([false, "learner", true]), "{entry}");
    })
    .await;
}

async fn status_text(cluster: &Cluster, index: usize) -> String {
    let args = ["status", "--addr", &cluster[index].http_address()];
    run(cluster.folder(), &args, 0).await.stdout
}

/// Starts a node that must end with `words` in its error.
async fn assert_refused(node: &mut TestNode, words: &str) {
    node.spawn();
    assert_eq!(node.wait_exit(2 * RECOVERED_WITHIN).await.code(), Some(1));
    let log = node.stderr();
    assert!(
        log.lines().last().unwrap_or_default().contains(words),
        "{log}"
    );
}

#[tokio::test]
async fn a_read_replica_serves_everything_and_votes_only_without_its_flag() {
    let mut cluster = Cluster::start().await;
    let etcd = format!("127.0.0.1:{}", Ports::reserve().http);
    let index = cluster.start_read_replica(&["-etcd-addr", &etcd]).await;
    let replica = &cluster[index];
    let mut events = watch::open(replica, &Subscription::all().prefix("a").request()).await;
    let revision = watch::put(replica, "a", "1").await;
    assert_eq!(watch::changes(&mut events, 1).await[0].2, revision);
    for level in ["consistent", "default", "stale"] {
        let read = replica.get(&format!("/api/keys/a?level={level}")).await;
        assert_eq!(read.expect_status(200).text(), "1");
    }
    let _held = locks::hold(replica, "lock").await;
    assert!(!locks::is_free(&cluster[0], "lock").await);
    let range = JsonClient::new(&etcd)
        .ok("kv/range", &json!({"key": "YQ=="}))
        .await;
    assert_eq!(range["kvs"][0]["value"], "MQ==");
    replica.get("/ui/").await.expect_status(200);

    for (path, body) in [
        ("members/node3/promote", ""),
        ("transfer", r#"{"to": "node3"}"#),
    ] {
        let refusal = cluster[1].post(&format!("/api/cluster/{path}"), body).await;
        assert_problem(&refusal, 409, "membership_conflict");
        assert!(refusal.text().contains("is a read replica"), "{refusal:?}");
    }
    assert_stays_replica(&cluster, index).await;
    let text = status_text(&cluster, 0).await;
    assert!(text.starts_with("Healthy: 3 of 3 voters up"), "{text}");
    assert!(text.contains("read-replica"), "{text}");

    let usual = cluster[index].usual_args();
    cluster[index].kill();
    cluster[index].set_args(usual);
    cluster[index].start().await;
    cluster.wait_voters(4).await;
    cluster.assert_converged().await;
}

#[tokio::test]
async fn a_voter_with_the_flag_stays_one_and_heals_as_one() {
    let mut cluster = Cluster::start().await;
    cluster[2].stop().await;
    cluster[2].add_args(["-non-voter"]);
    cluster[2].start().await;
    let text = status_text(&cluster, 0).await;
    assert!(
        text.contains("To make node2 a read replica, remove it"),
        "{text}"
    );
    let old_id = cluster[2].status_number("id").await;

    cluster[2].stop().await;
    fs::remove_dir_all(cluster[2].data_dir().join("raft")).expect("a log");
    cluster[2].start().await;
    let status = cluster[2].status().await;
    assert_eq!(status["role"], "follower", "{status}");
    assert_eq!(status["healed"]["old_id"], old_id);
    cluster.wait_voters(3).await;
    cluster.assert_converged_after_damage(Some(2)).await;
}

#[tokio::test]
async fn a_read_replica_heals_as_a_read_replica() {
    let mut cluster = Cluster::single().await;
    let index = cluster.start_read_replica(&[]).await;
    cluster[index].stop().await;
    fs::remove_dir_all(cluster[index].data_dir().join("raft")).expect("a log");
    cluster[index].start().await;
    assert!(cluster[index].status().await["healed"].is_object());
    assert_stays_replica(&cluster, index).await;
    cluster.assert_converged_after_damage(Some(index)).await;
}

#[tokio::test]
async fn a_read_replica_founds_no_cluster() {
    let mut cluster = Cluster::builder().nodes(1).prepare().await;
    cluster[0].set_env(&[("CONCLAVE_NON_VOTER", "true")]);
    assert_refused(&mut cluster[0], "a read replica cannot found a cluster").await;
    let own = cluster[0].http_address();
    cluster[0].add_args(["-cluster", &own]);
    assert_refused(&mut cluster[0], "a read replica cannot found a cluster").await;
}

#[tokio::test]
async fn listed_non_voters_join_the_cluster_of_the_other_nodes() {
    let mut cluster = Cluster::builder().nodes(4).prepare().await;
    let mut order = [0, 1, 2, 3];
    order.sort_by_key(|index| cluster[*index].http_address());
    let list = cluster.addresses_of(&order).join(",");
    for node in cluster.nodes_mut() {
        node.add_args(["-cluster", &list]);
    }
    // The first node of the list would otherwise form the cluster.
    let [replica, voters @ ..] = order;
    cluster[replica].add_args(["-non-voter"]);
    cluster[replica].spawn();
    cluster[replica].wait_says(&["runs with -non-voter"]).await;
    for voter in voters {
        cluster[voter].spawn();
    }
    cluster[replica].wait_ready().await;
    cluster.wait_voters(3).await;
    assert_stays_replica(&cluster, replica).await;
    cluster.assert_converged().await;
}

#[tokio::test]
async fn a_cut_off_read_replica_serves_stale_reads_with_their_age() {
    let mut cluster = Cluster::builder().links().start().await;
    let index = cluster.start_read_replica(&[]).await;
    cluster[0].put("/api/keys/a", "1").await.expect_status(201);
    cluster.assert_converged().await;
    cluster.links().isolate(index);
    cluster[0].put("/api/keys/a", "2").await.expect_status(200);
    let (stale, bounded) = (
        "/api/keys/a?level=stale",
        "/api/keys/a?level=stale&max_stale=1h",
    );
    wait_for("an age of 2 s", RECOVERED_WITHIN, async || {
        let read = cluster[index].get(bounded).await.expect_status(200);
        assert_eq!(read.text(), "1");
        let age = read.expect_number("conclave-last-contact");
        (age > 2_000).then_some(()).ok_or(format!("{age} ms"))
    })
    .await;

    cluster[index].stop().await;
    cluster[index].spawn();
    let read = wait_for(
        "a stale read after a restart",
        RECOVERED_WITHIN,
        async || {
            let read = cluster[index]
                .try_get(stale)
                .await
                .map_err(|it| it.to_string())?;
            if read.status == 200 {
                Ok(read)
            } else {
                Err(read.text())
            }
        },
    )
    .await;
    assert_eq!(
        (&*read.text(), read.header("conclave-last-contact")),
        ("1", None)
    );
    assert_problem(&cluster[index].get(bounded).await, 503, "no_leader");

    cluster.links().heal();
    cluster.assert_converged().await;
    assert_eq!(cluster[index].get(stale).await.text(), "2");
}

#[tokio::test]
async fn a_dead_read_replica_is_known_as_one_after_all_voters_restart() {
    let mut cluster = Cluster::start().await;
    let index = cluster.start_read_replica(&[]).await;
    wait_for("each voter's contact", RECOVERED_WITHIN, async || {
        for voter in 0..3 {
            let status = cluster[voter].try_status().await?;
            status["read_replicas"].get(0).ok_or(status.to_string())?;
        }
        Ok(())
    })
    .await;
    cluster[index].kill();
    for voter in 0..3 {
        cluster[voter].stop().await;
        cluster[voter].start().await;
    }
    wait_for("the report", RECOVERED_WITHIN, async || {
        let text = status_text(&cluster, 0).await;
        let expected = "3 of 3 voters up, 1 may fail. Read replica node3 is unreachable.";
        text.starts_with(expected).then_some(()).ok_or(text)
    })
    .await;
    cluster[0]
        .delete("/api/cluster/members/node3")
        .await
        .expect_status(200);
    cluster.assert_converged().await;
}

#[tokio::test]
async fn a_read_replica_with_little_memory_stops_and_limits_no_write() {
    let mut cluster = Cluster::single().await;
    let index = cluster
        .start_read_replica(&["-memory-limit", "64MiB"])
        .await;
    let value = "v".repeat(1_000_000);
    for number in 0..12 {
        let written = cluster[0]
            .put(&format!("/api/keys/k{number}"), &value)
            .await;
        written.expect_status(201);
    }
    let replica = &mut cluster[index];
    assert_eq!(replica.wait_exit(RECOVERED_WITHIN).await.code(), Some(1));
    replica
        .wait_logs(&["-memory-limit of 64 MiB has room for 8 MiB"])
        .await;

    cluster[0]
        .delete("/api/keys/k?recursive=true")
        .await
        .expect_status(200);
    cluster[index].start().await;
    cluster.assert_converged().await;
}

#[tokio::test]
async fn a_secured_read_replica_joins_from_300_ms_away_with_the_default_settings() {
    let mut cluster = Cluster::builder().secured().links().start().await;
    let index = cluster.add_read_replica();
    for voter in 0..3 {
        cluster
            .links()
            .detour(index, voter, Duration::from_millis(300));
    }
    let term = cluster[0].status_number("term").await;
    cluster[index].start().await;
    for value in ["1", "2", "3"] {
        assert!(cluster[0].put("/api/keys/a", value).await.status < 300);
        let read = cluster[index].get("/api/keys/a?level=consistent").await;
        assert_eq!(read.expect_status(200).text(), value);
    }
    cluster[index]
        .put("/api/keys/b", "1")
        .await
        .expect_status(201);
    assert_eq!(cluster[0].status_number("term").await, term);
    cluster.assert_converged().await;
}
