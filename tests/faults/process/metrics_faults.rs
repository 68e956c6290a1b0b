//! Metrics and their series while a node is paused or dead.

use std::time::{Duration, Instant};

use conclave_tests::api::metrics::{SOON, assert_shape, points, scrape, series};
use conclave_tests::{Cluster, wait_for};
use serde_json::Value;

#[tokio::test]
async fn the_leader_counts_the_voters_that_are_dead_to_it() {
    const DEAD: &str = "conclave_dead_voters";
    const DEAD_WITHIN: Duration = Duration::from_secs(20);
    let mut cluster = Cluster::start().await;
    let followers = cluster.followers().await;
    let leader = cluster.leader().await;
    assert_eq!(scrape(&cluster[leader]).await.value(DEAD), 0.0);
    let page = scrape(&cluster[followers[1]]).await;
    assert!(page.samples().all(|sample| sample != DEAD));
    cluster[followers[0]].kill();
    let counts = async |cluster: &Cluster, wanted: f64| {
        wait_for("the number of dead voters", DEAD_WITHIN, async || {
            let dead = scrape(&cluster[leader]).await.value(DEAD);
            (dead == wanted).then_some(()).ok_or(dead.to_string())
        })
        .await;
    };
    counts(&cluster, 1.0).await;
    cluster[followers[0]].spawn();
    counts(&cluster, 0.0).await;
}

#[tokio::test]
async fn a_paused_node_has_a_gap_in_its_series() {
    let cluster = Cluster::single().await;
    let node = &cluster[0];
    wait_for("a sample", SOON, async || {
        let keys = points(&series(node, "range=5s").await, "keys");
        let sampled = keys.iter().any(Option::is_some);
        sampled.then_some(()).ok_or(format!("{keys:?}"))
    })
    .await;
    for number in 0..20 {
        node.put("/api/keys/a", &format!("value {number}")).await;
    }
    wait_for("writes in the series", SOON, async || {
        let series = series(node, "range=20s").await;
        let sum = |name| -> f64 { points(&series, name).into_iter().flatten().sum() };
        let (writes, syncs) = (sum("writes_per_s"), sum("fsync_p99_ms"));
        let seen = format!("{writes} writes, {syncs} ms");
        (writes > 0.0 && syncs > 0.0).then_some(()).ok_or(seen)
    })
    .await;

    node.pause();
    let paused = Instant::now();
    let long = Duration::from_secs(3) + Duration::from_millis(500);
    wait_for("3 seconds", SOON, async || {
        let left = long.saturating_sub(paused.elapsed());
        left.is_zero().then_some(()).ok_or(format!("{left:?}"))
    })
    .await;
    node.resume();
    let series = wait_for("a sample after the pause", SOON, async || {
        let series = series(node, "range=60s").await;
        let keys = points(&series, "keys");
        let tail = keys.iter().rev().take(3).all(Option::is_some);
        tail.then_some(series).ok_or(format!("{keys:?}"))
    })
    .await;

    assert_shape(&series, 60, 1_000);
    let keys = points(&series, "keys");
    let first = keys.iter().position(Option::is_some).expect("a sample");
    let gap: Vec<_> = (first..60).filter(|at| keys[*at].is_none()).collect();
    // The gap can be shorter than the pause: the second in which the pause ends has a sample.
    assert!((2..=5).contains(&gap.len()), "gap {gap:?} in {keys:?}");
    for name in series["series"].as_object().expect("series").keys() {
        let points = points(&series, name);
        assert!(gap.iter().all(|at| points[*at].is_none()), "{name}");
    }
    // The first sample after the gap has no rate, because the requests' timing is unknown.
    let after = gap.last().expect("a gap") + 1;
    assert_eq!(points(&series, "requests_per_s")[after], None);
    assert_eq!(keys[after], Some(1.0));
    let marks = series["marks"].as_array().expect("marks");
    let elected = |mark: &Value| {
        let text = mark["text"].as_str().unwrap_or_default();
        mark["kind"] == "leader"
            && text.starts_with("node0 became leader (term ")
            && text.ends_with(')')
    };
    assert!(marks.iter().any(elected), "{marks:?}");
    let member = |mark: &Value| mark["kind"] == "member" && mark["text"] == "node0 is a voter";
    assert!(marks.iter().any(member), "{marks:?}");
}
