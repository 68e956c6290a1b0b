//! Conclave's etcd API under faults, and beside the real etcd.
//!
//! The full tier extends the campaign.

use std::time::{Duration, Instant};

use conclave_tests::Cluster;
use conclave_tests::campaign::{Campaign, System as _};
use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::etcd::ServedCluster;
use conclave_tests::etcd::json::encode;
use conclave_tests::load::crowd;
use conclave_tests::report::measured;
use conclave_tests::settings::{rounds, seed};
use conclave_tests::wait::wait_for;
use serde_json::{Value, json};

use super::etcd::{WATCHED_ANSWERS_A_SECOND, judge_with_watchers};

fn watch_all(more: &str) -> [Value; 1] {
    [json!({"create_request": {"key": "AA==", "range_end": "AA==", more: true}})]
}

#[tokio::test]
async fn the_checkers_of_etcd_find_no_violation_under_kills_pauses_and_cuts() {
    let (seconds, seed) = (rounds(10, 600) as u64, seed());
    let answers = usize::try_from(WATCHED_ANSWERS_A_SECOND * seconds).unwrap();
    let campaign = Campaign::new(seed)
        .length(Duration::from_secs(seconds))
        .answers(answers);
    let builder = Cluster::builder()
        .links()
        .args(&["-history-revisions", "10000000"]);
    let mut served = ServedCluster::start(builder).await;
    let _crowd = crowd::start(&served.cluster.addresses()[..1]);
    let summary = judge_with_watchers(&mut served, campaign, seconds, seed).await;
    measured(&format!("Conclave through the etcd API: {summary}"));
}

#[tokio::test]
async fn a_stream_that_needs_a_leader_ends_on_a_node_that_is_cut_off() {
    let served = ServedCluster::start(Cluster::builder().links()).await;
    let leader = served.leader().await;
    let strict = served
        .client(leader)
        .header("Grpc-Metadata-hasleader", "true");
    let mut strict = strict.stream("watch", &watch_all("prev_kv")).await;
    let mut patient = served
        .client(leader)
        .stream("watch", &watch_all("progress_notify"))
        .await;
    for stream in [&mut strict, &mut patient] {
        assert_eq!(stream.next().await["created"], true);
    }
    let cut = Instant::now();
    served.links().isolate(leader);
    assert_eq!(
        strict.next().await["error"]["message"],
        "etcdserver: no leader"
    );
    assert!(cut.elapsed() >= Duration::from_secs(3));
    let progress = patient.next().await;
    assert!(
        progress["header"].is_object() && progress["events"].is_null(),
        "{progress}"
    );
    let range = json!({"key": "AA=="});
    served
        .client(leader)
        .refused("kv/range", &range, (14, "etcdserver: no leader"))
        .await;
}

#[tokio::test]
async fn stalled_watchers_hold_little_memory_and_lose_nothing() {
    const WATCHERS: u64 = 20;
    const PUTS: usize = 600;
    let served = ServedCluster::single().await;
    let (node, value) = (&served.cluster[0], "x".repeat(32 << 10));
    let write = async || {
        for _ in 0..PUTS {
            node.put("/api/keys/k", &value).await;
        }
    };
    write().await;
    let before = node.resident_bytes();
    let mut streams = Vec::new();
    for _ in 0..WATCHERS {
        let mut stream = served
            .client(0)
            .stream("watch", &watch_all("prev_kv"))
            .await;
        stream.next().await;
        streams.push(stream);
    }
    write().await;
    // Each watcher is 50 MB behind.
    let grown = node.resident_bytes().saturating_sub(before);
    measured(&format!(
        "{WATCHERS} stalled watchers of the etcd API: {} MiB more",
        grown >> 20
    ));
    assert!(grown < WATCHERS * (5 << 20), "{grown} bytes");
    streams.truncate(1);
    let (mut version, encoded) = (PUTS, encode(value.as_bytes()));
    while version < 2 * PUTS {
        for event in streams[0].next().await["events"].as_array().unwrap() {
            version += 1;
            assert!(
                event["kv"]["version"] == version.to_string().as_str()
                    && event["kv"]["value"] == encoded
            );
        }
    }
}

#[tokio::test]
async fn a_renewal_does_not_wait_for_a_frozen_leader() {
    let served = ServedCluster::start(Cluster::builder()).await;
    let (leader, follower) = (served.leader().await, served.cluster.followers().await[0]);
    let mut client = served.client(follower);
    let lease = [json!({"ID": client.ok("lease/grant", &json!({"TTL": 4})).await["ID"]})];
    served.pause_node(leader);
    // The frozen leader's kernel still takes the request, so only a timeout would end the wait.
    let renewed = wait_for("a leader", RECOVERED_WITHIN, async || {
        let answer = client.stream("lease/keepalive", &lease).await.next().await;
        match answer["error"]["message"] == "etcdserver: no leader" {
            true => Err(answer.to_string()),
            false => Ok(answer),
        }
    })
    .await;
    assert_eq!(renewed["TTL"], "4", "{renewed}");
}

#[tokio::test]
async fn a_lock_call_of_unknown_outcome_leaves_no_holder() {
    let mut served = ServedCluster::start(Cluster::builder()).await;
    let (leader, followers) = (
        served.cluster.leader().await,
        served.cluster.followers().await,
    );
    let mut client = served.client(leader);
    client
        .ok("lease/grant", &json!({"ID": 1, "TTL": 3_600}))
        .await;
    served.cluster[followers[0]].kill();
    served.cluster[followers[1]].pause();
    client
        .refused(
            "lock/lock",
            &json!({"name": "am9i", "lease": 1}),
            (14, "etcdserver: "),
        )
        .await;
    served.cluster[followers[1]].resume();
    wait_for("the key is gone", Duration::from_secs(30), async || {
        // A write comes after the lock's put in the log, whenever that is committed.
        let txn = json!({"compare": [{"key": "am9iLzE=", "version": 0}], "success": [{"request_put": {"key": "YQ=="}}]});
        let answer = client.send("kv/txn", &txn).await.json();
        (answer["succeeded"] == true).then_some(()).ok_or(answer.to_string())
    })
    .await;
}
