//! Conclave's etcd API under faults, and beside the real etcd.
//!
//! `CONCLAVE_TEST_CAMPAIGN_SECONDS` extends the campaign.

use std::time::{Duration, Instant};

use conclave_tests::Cluster;
use conclave_tests::campaign::{Campaign, System as _};
use conclave_tests::etcd::ServedCluster;
use conclave_tests::etcd::json::encode;
use conclave_tests::report::measured;
use conclave_tests::settings::{CAMPAIGN_SECONDS, number, seed};
use serde_json::{Value, json};

use super::etcd::{WATCHED_ANSWERS_A_SECOND, judge_with_watchers};

fn watch_all(more: &str) -> [Value; 1] {
    [json!({"create_request": {"key": "AA==", "range_end": "AA==", more: true}})]
}

#[tokio::test]
async fn the_checkers_of_etcd_find_no_violation_under_kills_pauses_and_cuts() {
    let (seconds, seed) = (number(CAMPAIGN_SECONDS, 10), seed());
    let answers = usize::try_from(WATCHED_ANSWERS_A_SECOND * seconds).unwrap();
    let campaign = Campaign::new(seed)
        .length(Duration::from_secs(seconds))
        .answers(answers);
    let builder = Cluster::builder()
        .links()
        .args(&["-history-revisions", "10000000"]);
    let mut served = ServedCluster::start(builder).await;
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
