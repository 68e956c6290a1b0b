//! A listing with `revision=` or `at=` equals the listing that was read then.

use std::time::Duration;

use conclave_tests::api::watch::put;
use conclave_tests::http::assert_problem;
use conclave_tests::{Cluster, Request, TestNode, wait_for};
use serde_json::Value;

/// Returns all pages of each form of listing. `later` serves the pages after the first.
async fn listings(node: &TestNode, later: &TestNode, point: &str) -> Vec<Value> {
    let mut pages = Vec::new();
    for query in [
        "prefix=app/&limit=2",
        "prefix=app/&delimiter=/&count=true&limit=3",
        "keys=true&start=app/b",
        "contains=DB",
    ] {
        let mut response = node.get(&format!("/api/keys?{query}{point}")).await;
        loop {
            let mut page = response.expect_status(200).json();
            let next = page["next"].take();
            pages.push(page);
            let Some(cursor) = next.as_str() else { break };
            response = later
                .get(&format!("/api/keys?{query}&cursor={cursor}"))
                .await;
        }
    }
    let lines = Request::get(&format!("/api/keys?prefix=app/{point}"))
        .header("Accept", "application/x-ndjson");
    let lines = node.send(&lines).await.expect_status(200);
    pages.extend([
        lines.text().into(),
        lines.expect_header("Conclave-Revision").into(),
    ]);
    pages
}

#[tokio::test]
async fn pages_folders_searches_and_lines_show_the_past_on_any_node() {
    let cluster = Cluster::builder().nodes(2).start().await;
    let (node, mut past) = (&cluster[0], 0);
    for key in [
        "app/a",
        "app/b",
        "app/db/host",
        "app/db/port",
        "app/gone/x",
        "app/z",
        "apple",
    ] {
        past = put(node, key, &key.repeat(5_000)).await;
    }
    let time = jiff::Timestamp::now();
    let then = listings(node, node, "").await;
    for key in ["app/b", "app/gone/x", "app/db/port"] {
        node.delete(&format!("/api/keys/{key}"))
            .await
            .expect_status(200);
    }
    for key in ["app/a", "app/a", "app/b", "app/db/user", "app/new/x"] {
        put(node, key, "new").await;
    }
    for point in [format!("&revision={past}"), format!("&at={time}")] {
        assert!(listings(node, &cluster[1], &point).await == then, "{point}");
    }
    let page = node
        .get(&format!("/api/keys?limit=1&revision={past}"))
        .await
        .json();
    let other = format!(
        "/api/keys?revision=2&cursor={}",
        page["next"].as_str().unwrap()
    );
    node.get(&other).await.expect_status(400);
}

#[tokio::test]
async fn a_revision_before_the_history_is_gone() {
    let cluster = Cluster::builder()
        .nodes(1)
        .args(&["-history-revisions", "1"])
        .start()
        .await;
    let node = &cluster[0];
    let request = Request::get(&format!("/api/keys?revision={}", put(node, "a", "1").await));
    let gone = wait_for("trimmed history", Duration::from_secs(30), async || {
        put(node, "b", &"x".repeat(1 << 20)).await;
        Some(node.send(&request).await)
            .filter(|it| it.status != 200)
            .ok_or("kept".to_owned())
    })
    .await;
    assert_problem(&gone, 410, "revision_gone");
    let lines = request.header("Accept", "application/x-ndjson");
    assert_problem(&node.send(&lines).await, 410, "revision_gone");
}
