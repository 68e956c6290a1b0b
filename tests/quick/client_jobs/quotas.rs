//! `conclave quota` and `usage`, and writers that meet a full quota.

use std::time::Duration;

use conclave_client::{Conclave, ErrorKind};
use conclave_tests::Cluster;
use conclave_tests::api::key_history::put;
use serde_json::Value;

use super::proxy::RefusingProxy;
use super::{RunningCommand, assert_one_trouble, cells, command};

#[tokio::test]
async fn a_quota_is_set_shown_and_removed() {
    let cluster = Cluster::single().await;
    put(&cluster[0], "t/a/1", "12345").await;
    put(&cluster[0], "t/b/1", "1").await;
    assert_eq!(command(&cluster, "quota set t/ 1MiB", 0).await.stderr, "");
    let below_use = command(&cluster, "quota set t/a/ 10", 0).await;
    assert!(below_use.stderr.contains("already takes"), "{below_use:?}");
    let refusal = command(&cluster, "put t/a/2 x", 74).await;
    assert!(refusal.stderr.contains("t/a/"), "{refusal:?}");

    let expected = [
        ["total", "2", "16", "-", "-", "t/"],
        ["folder", "1", "10", "-", "-", "t/a/"],
        ["folder", "1", "6", "-", "-", "t/b/"],
        ["quota", "-", "656", "1048576", "0%", "t/"],
        ["quota", "-", "330", "10", "3300%", "t/a/"],
    ];
    assert_eq!(cells(&command(&cluster, "usage t/", 0).await), expected);

    command(&cluster, "quota rm t/a/", 0).await;
    command(&cluster, "quota rm t/a/", 1).await;
    command(&cluster, "put t/a/2 x", 0).await;
    let json = command(&cluster, "usage --json", 0).await.stdout;
    let usage: Value = serde_json::from_str(&json).unwrap();
    assert!(
        usage["keys"] == 3 && usage["quotas"][0]["prefix"] == "t/",
        "{usage}"
    );
}

#[tokio::test]
async fn a_slip_sets_no_quota() {
    let cluster = Cluster::single().await;
    // Two spaces enclose an empty word.
    for line in [
        "quota set  1MiB",
        "quota set t/",
        "quota set t/ much",
        "quota rm t/ 1",
    ] {
        command(&cluster, line, 64).await;
    }
    let client = Conclave::new(&cluster[0].http_address()).unwrap();
    assert!(client.quotas("").await.unwrap().is_empty());
    command(&cluster, "quota set  1MiB --all", 0).await;
    assert_eq!(client.quotas("any/").await.unwrap()[0].prefix, "");
}

#[tokio::test]
async fn a_prefix_that_is_probably_a_mistake_gets_a_warning() {
    let cluster = Cluster::single().await;
    for (prefix, advice) in [("team", "`team/`"), ("jobs/*", "not a wildcard")] {
        let set = command(&cluster, &format!("quota set {prefix} 1M"), 0).await;
        assert!(set.stderr.contains(advice), "{set:?}");
    }
    assert_eq!(command(&cluster, "quota set user: 1M", 0).await.stderr, "");
}

#[tokio::test]
async fn a_registration_waits_for_room_in_its_quota() {
    let cluster = Cluster::single().await;
    command(&cluster, "quota set a 0", 0).await;
    let address = cluster[0].http_address();
    let line = format!("hold a mine --keep-running --until-signal -a {address}");
    let hold = RunningCommand::start(cluster.folder(), &line);
    hold.says("still trying").await;
    command(&cluster, "quota rm a", 0).await;
    let mut messages = hold.says("is stored under").await;
    // A slow machine also reports that the start has stopped waiting.
    messages.retain(|it| !it.contains("going on without the key"));
    assert_one_trouble(&messages, "quota");
    assert_eq!(cluster[0].get("/api/keys/a").await.text(), "mine");
}

#[tokio::test]
async fn after_an_unknown_outcome_only_a_refusal_from_the_log_is_final() {
    let cluster = Cluster::single().await;
    let proxy = RefusingProxy::start(&cluster[0]).await;
    for (refusal, kind) in [
        ((507, "quota_exceeded"), ErrorKind::Refused),
        ((409, "format_held_back"), ErrorKind::OutcomeUnknown),
    ] {
        let mut first = Some((504, "outcome_unknown"));
        proxy.refuse(move |_| first.take().or(Some(refusal)));
        let builder = Conclave::builder(&proxy.address).direct();
        let client = builder.timeout(Duration::from_secs(60)).build().unwrap();
        let error = client.increment("n", 1).id("a").send().await.unwrap_err();
        assert_eq!(
            (error.kind(), error.is_retryable()),
            (kind, true),
            "{error}"
        );
    }
}
