//! `conclave incr` and `increment`, and the authors of keys.

use std::time::Duration;

use conclave_client::Conclave;
use conclave_tests::Cluster;
use futures::future::join_all;
use serde_json::Value;

use super::{cells, command};

#[tokio::test]
async fn the_command_prints_each_sum_and_refuses_other_values() {
    let cluster = Cluster::single().await;
    for (line, sum) in [
        ("incr n --ttl 1h", "1\n"),
        ("incr n --by -3 --id once", "-2\n"),
        ("incr n --by 12", "10\n"),
        ("incr n --by -3 --id once", "-2\n"),
    ] {
        assert_eq!(command(&cluster, line, 0).await.stdout, sum, "{line}");
    }
    let json = command(&cluster, "incr n --by 0 --json", 0).await.stdout;
    assert_eq!(serde_json::from_str::<Value>(&json).unwrap()["value"], 10);
    command(&cluster, &format!("incr n --by {}", i64::MAX), 1).await;
    command(&cluster, "incr n --by 1.5", 64).await;
    command(&cluster, "incr n --guard l;token=1", 1).await;
    let record = cluster[0].get("/api/keys/n?format=json").await.json();
    assert!(
        record["value"] == "10" && record["ttl_ms"].is_u64(),
        "{record}"
    );

    command(&cluster, "put text hello", 0).await;
    command(&cluster, "incr text", 1).await;
    assert_eq!(command(&cluster, "get text", 0).await.stdout, "hello");
}

#[tokio::test]
async fn concurrent_calls_get_each_number_once() {
    let cluster = Cluster::single().await;
    let client = Conclave::new(&cluster[0].http_address()).unwrap();
    let add = || client.increment("n", 1).ttl(Duration::from_secs(3_600));
    let sums = join_all((0..20).map(|_| add().send())).await;
    let mut sums: Vec<_> = sums.into_iter().map(Result::unwrap).collect();
    sums.sort_by_key(|it| it.revision);
    let seen = Vec::from_iter(sums.iter().map(|it| (it.value, it.created)));
    assert_eq!(seen, Vec::from_iter((1..=20).map(|it| (it, it == 1))));
}

#[tokio::test]
async fn every_surrounding_lock_fences_an_increment() {
    let cluster = Cluster::single().await;
    let client = Conclave::new(&cluster[0].http_address()).unwrap();
    let outer = client.lock("outer").acquire().await.unwrap();
    let inner = outer.fenced().lock("inner").acquire().await.unwrap();
    let add = || inner.fenced().increment("n", 2).send();
    assert_eq!(add().await.unwrap().value, 2);
    client.break_lock("outer").send().await.unwrap();
    assert_eq!(add().await.unwrap_err().code(), Some("lock_not_held"));
    assert_eq!(client.get("n").await.unwrap().unwrap().value, "2");
}

#[tokio::test]
async fn a_long_listing_has_the_time_and_author_after_the_name() {
    let cluster = Cluster::single().await;
    command(&cluster, "put d/a 1 --client ada", 0).await;
    command(&cluster, "incr d/a --client bob", 0).await;
    command(&cluster, "put d/e/f 1", 0).await;
    let history = command(&cluster, "history d/a", 0).await;
    let last = &cells(&history)[0];
    let listing = command(&cluster, "ls -l d/", 0).await;
    let expected = [
        [last[0], "1", "-", "a", last[1], "bob"],
        ["-", "-", "-", "e/", "-", "-"],
    ];
    assert_eq!(cells(&listing), expected);
}
