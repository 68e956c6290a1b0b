//! The data format of a new cluster, and keys with a leading slash.

use conclave_tests::api::leases::{HOUR_MS, all_keys, assert_format, grant_eventually};
use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::{Cluster, Request, TestNode, wait_closely_for};

/// Prepares three nodes that found a cluster together.
async fn founders() -> Cluster {
    let mut cluster = Cluster::builder().prepare().await;
    let list: Vec<_> = cluster.nodes().iter().map(TestNode::http_address).collect();
    for node in cluster.nodes_mut() {
        node.add_args(["-cluster", &list.join(",")]);
    }
    cluster
}

#[tokio::test]
async fn a_node_alone_has_the_newest_format_once_it_is_ready() {
    for flag in ["-inmem=false", "-inmem"] {
        let cluster = Cluster::builder().nodes(1).args(&[flag]).start().await;
        assert_eq!(cluster[0].status_number("format").await, 6, "{flag}");
    }
}

#[tokio::test]
async fn the_first_lease_is_granted_although_a_founder_died_at_the_founding() {
    let mut cluster = founders().await;
    cluster.nodes_mut().iter_mut().for_each(TestNode::spawn);
    // The third founder can get the founding record from either of the first two.
    let dead = wait_closely_for("two founders", RECOVERED_WITHIN, async || {
        let has_identity = |node: &usize| cluster[*node].data_dir().join("node.json").exists();
        (0..3).filter(has_identity).nth(1).ok_or("fewer".to_owned())
    })
    .await;
    cluster[dead].kill();
    let survivor = &mut cluster[(dead + 1) % 3];
    survivor.wait_ready().await;
    grant_eventually(survivor, HOUR_MS).await;
    assert_format(survivor, 6).await;
}

#[tokio::test]
async fn the_first_write_of_founders_has_the_newest_format() {
    let mut cluster = founders().await;
    cluster.nodes_mut().iter_mut().for_each(TestNode::spawn);
    cluster[1].wait_ready().await;
    cluster[1].put("/api/keys/a", "1").await.expect_status(201);
    let listing = cluster[1].get("/api/keys").await.json();
    assert!(listing["keys"][0]["modified_ms"].is_u64(), "{listing}");
}

/// Requests with the key `/a` that work in this order, with their status.
fn native_requests() -> Vec<(Request, u16)> {
    let txn = |body: &str| Request::post("/api/txn", body);
    vec![
        (Request::put("/api/keys?key=/a", "1"), 201),
        (Request::put("/api/keys/%2Fa", "2"), 200),
        (Request::get("/api/keys?key=/a"), 200),
        (Request::get("/api/keys/%2Fa?history=true"), 200),
        (txn(r#"{"if":[{"key":"/a","exists":true}],"then":[]}"#), 200),
        (txn(r#"{"then":[{"op":"get","key":"/a"}]}"#), 200),
        (
            Request::delete("/api/keys/%2Fa?recursive=true&dry_run=true"),
            200,
        ),
        (Request::delete("/api/keys/%2Fa"), 200),
        (
            txn(r#"{"then":[{"op":"delete_prefix","prefix":"/"}]}"#),
            200,
        ),
        (
            txn(r#"{"then":[{"op":"put","key":"/a","value":"3"}]}"#),
            200,
        ),
    ]
}

/// A doubled slash in a path, the compatibility APIs and multi-master keys never take `/a`.
async fn assert_refused_elsewhere(node: &TestNode) {
    let mut wrong = Vec::new();
    for (methods, target, body) in [
        ("GET PUT POST DELETE", "/api/keys//a", "1"),
        ("GET PUT DELETE", "/api/multi/keys/%2Fa", "1"),
        ("GET PUT DELETE", "/api/multi/keys?key=/a", "1"),
        ("GET PUT", "/%2Fa", "1"),
        ("GET DELETE", "/key/%2Fa", ""),
        ("GET DELETE", "/key?key=/a", ""),
        ("POST", "/key", r#"{"/a":"1"}"#),
        ("GET POST DELETE", "/keys/%2Fa", r#"{"Value":"1"}"#),
        ("GET POST DELETE", "/keys?key=/a", r#"{"Value":"1"}"#),
    ] {
        for method in methods.split(' ') {
            let has_body = matches!(method, "PUT" | "POST");
            let request = Request::new(method, target).body(if has_body { body } else { "" });
            let answer = node.send(&request).await;
            if answer.status != 400 || !answer.text().contains("starts with `/`") {
                wrong.push(format!("{request}: {answer:?}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[tokio::test]
async fn a_key_with_a_leading_slash_differs_from_its_twin() {
    let cluster = Cluster::single().await;
    let node = &cluster[0];
    node.put("/api/keys/a", "plain").await.expect_status(201);
    for (request, status) in native_requests() {
        let answer = node.send(&request).await;
        assert_eq!(answer.status, status, "{request}: {answer:?}");
    }
    assert_refused_elsewhere(node).await;
    assert_eq!(all_keys(node).await, ["/a", "a"]);
    assert_eq!(node.get("/api/keys/%2Fa").await.text(), "3");
    assert_eq!(node.get("/api/keys/a").await.text(), "plain");
}
