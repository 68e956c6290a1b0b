//! Finding changes and keys: `GET /api/history`, and `contains=` of a listing.

use conclave_tests::api::watch::put;
use conclave_tests::{Cluster, Request, TestNode};
use serde_json::{Value, json};

async fn page(node: &TestNode, target: &str) -> Value {
    let answer = node.get(target).await;
    assert_eq!(answer.status, 200, "{answer:?}");
    answer.json()
}

/// Follows `next` to the end, and returns the events as `type name`.
async fn history(node: &TestNode, query: &str) -> Vec<String> {
    let (mut events, mut before) = (Vec::new(), String::new());
    loop {
        let page = page(node, &format!("/api/history?stale&{query}{before}")).await;
        for event in page["events"].as_array().expect("events") {
            assert!(event.get("record").is_none(), "{event}");
            let name = event["key"].as_str().or_else(|| event["lock"].as_str());
            let kind = event["type"].as_str().expect("a type");
            events.push(format!("{kind} {}", name.unwrap_or_default()));
        }
        match page["next"].as_str() {
            Some(next) => before = format!("&before={next}"),
            None => return events,
        }
    }
}

#[tokio::test]
async fn the_history_has_each_change_once_and_needs_no_leader() {
    let mut cluster = Cluster::start().await;
    let first = put(&cluster[0], "a/first", "1").await;
    // Enough bytes for several stored pages, with pages of the answer that end inside a revision.
    let mut wanted = vec!["put a/first".to_owned()];
    for batch in 0..4 {
        let keys: Vec<_> = (0..100).map(|n| format!("a/{batch}/{n:02}")).collect();
        let op = |key| json!({"op": "put", "key": key, "value": "x".repeat(100)});
        let body = json!({"then": keys.iter().map(op).collect::<Vec<_>>()});
        let request = Request::new("POST", "/api/txn").body(body.to_string());
        assert_eq!(cluster[0].send(&request).await.status, 200);
        wanted.extend(keys.iter().map(|key| format!("put {key}")));
    }
    let delete = Request::new("DELETE", "/api/keys/a/first").header("Conclave-Client", "deploy-7");
    assert_eq!(cluster[0].send(&delete).await.status, 200);
    let lock = Request::new("POST", "/api/locks/b").body(r#"{"owner":"job","ttl_ms":60000}"#);
    assert_eq!(cluster[0].send(&lock).await.status, 200);
    let newest = put(&cluster[0], "b", "2").await;
    cluster.wait_applied(newest).await;
    cluster[1].kill();
    cluster[2].kill();

    let node = &cluster[0];
    wanted.push("delete a/first".to_owned());
    wanted.reverse();
    let in_a = "prefix=a/&types=put,delete";
    for limit in [37, 100, 1_000] {
        assert_eq!(
            history(node, &format!("{in_a}&limit={limit}")).await,
            wanted
        );
    }
    assert_eq!(
        history(node, "types=lock,delete").await,
        ["lock b", "delete a/first"]
    );
    assert_eq!(history(node, "client=deploy").await, ["delete a/first"]);
    assert_eq!(history(node, "client=DEPLOY").await, ["delete a/first"]);
    assert_eq!(history(node, "client=job").await, ["lock b"]);
    let early = format!("{in_a}&before={}", first + 1);
    assert_eq!(history(node, &early).await, ["put a/first"]);
    let always = format!("{in_a}&from=2020-01-01T00:00:00Z&to=2200-01-01T00:00:00Z");
    assert_eq!(history(node, &always).await, wanted);
    for never in ["to=2020-01-01T00:00:00Z", "from=2200-01-01T00:00:00Z"] {
        assert_eq!(history(node, &format!("{in_a}&{never}")).await, [""; 0]);
    }
    let last = page(node, "/api/history?stale&limit=1").await;
    assert_eq!(last["revision"], newest);
    let oldest = last["oldest_wall_time_ms"].as_u64().unwrap();
    assert!((1..=last["events"][0]["wall_time_ms"].as_u64().unwrap()).contains(&oldest));
    for wrong in [
        "before=x",
        "before=1.",
        "limit=1001",
        "from=today",
        "types=all",
    ] {
        let answer = node.get(&format!("/api/history?{wrong}")).await;
        assert_eq!(answer.status, 400, "{wrong}");
    }
}

#[tokio::test]
async fn a_search_finds_any_part_of_a_name_in_any_case() {
    let cluster = Cluster::start().await;
    let node = &cluster[0];
    for key in [
        "config/prod/Payments/database",
        "config/mail",
        "payments",
        "z",
    ] {
        put(node, key, "v").await;
    }
    let first = page(node, "/api/keys?contains=PAYM&limit=1").await;
    assert_eq!(first["keys"][0]["key"], "config/prod/Payments/database");
    assert_eq!(
        (&first["scanned"], &first["next_start"]),
        (&json!(2), &json!("payments"))
    );
    let second = page(node, "/api/keys?contains=PAYM&limit=1&start=payments").await;
    assert_eq!(second["keys"][0]["key"], "payments");
    assert!(second.get("next_start").is_none(), "{second}");
    let within = page(node, "/api/keys?contains=paym&prefix=config/&keys=true").await;
    assert_eq!(within["keys"].as_array().unwrap().len(), 1);
    assert_eq!(
        node.get("/api/keys?contains=a&delimiter=/").await.status,
        400
    );
}
