//! Reads of revisions that the history no longer keeps.

use conclave_tests::api::key_history::{history, put, value_at};
use conclave_tests::http::assert_problem;
use conclave_tests::{Cluster, Request, wait_for};

#[tokio::test]
async fn older_than_what_is_kept_is_410_with_what_is() {
    let args = ["-history-revisions", "200"];
    let cluster = Cluster::builder().nodes(1).args(&args).start().await;
    let node = &cluster[0];
    let first = put(node, "k", "old").await;
    put(node, "untouched", "old").await;
    for i in 0..2_000 {
        put(node, &format!("fill/{}", i % 10), &"x".repeat(500)).await;
    }
    put(node, "k", "new").await;
    let wanted = format!("/api/keys/k?revision={first}");
    let gone = wait_for(
        "old revisions to be compacted",
        std::time::Duration::from_secs(30),
        async || {
            let answer = node.get(&wanted).await;
            if answer.status == 410 {
                Ok(answer)
            } else {
                Err(answer.status.to_string())
            }
        },
    )
    .await;
    assert_problem(&gone, 410, "revision_gone");
    let oldest = gone.json()["oldest"].as_u64().unwrap();
    assert!(oldest > first, "{}", gone.text());
    let restore = Request::post(&format!("/api/keys/k?restore={first}"), "");
    assert_problem(&node.send(&restore).await, 410, "revision_gone");
    let all = history(node, "k").await;
    assert_eq!(all["complete"], false, "{all}");
    assert_eq!(value_at(node, "k", oldest).await.as_deref(), Some("old"));
    // An existing key is found even when none of its history is kept.
    let untouched = history(node, "untouched").await;
    assert_eq!(untouched["versions"].as_array().unwrap().len(), 0);
    assert_eq!(untouched["complete"], false, "{untouched}");
    let never = node.get("/api/keys/never?history=true").await;
    assert_problem(&never, 404, "key_not_found");
}
