//! The data format of a new cluster, the switch to the newest one, and keys with a leading slash.

use conclave_tests::api::leases::{HOUR_MS, all_keys, assert_format, grant_eventually};
use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::http::assert_problem;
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

    // The dead founder may have run the previous release, so only its return allows the switch.
    cluster[dead].start().await;
    assert_format(&cluster[dead], 6).await;
}

#[tokio::test]
async fn one_member_holds_the_switch_back_until_it_runs_without_its_flag() {
    let mut cluster = founders().await;
    cluster[2].set_env(&[("CONCLAVE_KEEP_FORMAT", "true")]);
    start_all(&mut cluster).await;
    cluster[0].put("/api/keys/a", "1").await.expect_status(201);
    assert_refusals_name(&cluster, 3, "`node2` (runs with -keep-format)").await;

    cluster[2].kill();
    cluster.leader().await;
    assert_refusals_name(&cluster, 2, "`node2` (is unreachable)").await;

    cluster[2].set_env(&[]);
    cluster[2].start().await;
    cluster[2].put("/api/keys/a", "2").await.expect_status(200);
    let switch = &cluster[2].status().await["format_switch"];
    assert!(
        switch["due_in_ms"].as_u64() > Some(23 * HOUR_MS),
        "{switch}"
    );

    let follower = &cluster[cluster.followers().await[0]];
    let counted = follower.post("/api/keys/a?add=1", "").await;
    assert_eq!(counted.expect_status(200).json()["value"], 3);
    for node in cluster.nodes() {
        assert_format(node, 6).await;
    }
    assert!(cluster[0].status().await["format_switch"].is_null());
}

/// The others may have switched without it, and applied an earlier attempt of the request.
#[tokio::test]
async fn a_leader_without_a_quorum_does_not_say_that_the_switch_is_held_back() {
    let mut cluster = Cluster::builder().args(&["-keep-format"]).start().await;
    let leader = cluster.leader().await;
    for follower in cluster.followers().await {
        cluster[follower].kill();
    }
    let answer = cluster[leader].post("/api/keys/a?add=1", "").await;
    assert_problem(&answer, 503, "no_leader");
}

#[tokio::test]
async fn founders_switch_before_the_first_write() {
    let mut cluster = founders().await;
    start_all(&mut cluster).await;
    cluster[1].put("/api/keys/a", "1").await.expect_status(201);
    let listing = cluster[1].get("/api/keys").await.json();
    assert!(listing["keys"][0]["modified_ms"].is_u64(), "{listing}");
}

async fn start_all(cluster: &mut Cluster) {
    cluster.nodes_mut().iter_mut().for_each(TestNode::spawn);
    for node in cluster.nodes_mut() {
        node.wait_ready().await;
    }
}

/// Checks that the first `nodes` nodes refuse a counter, and keep their format.
async fn assert_refusals_name(cluster: &Cluster, nodes: usize, holder: &str) {
    for node in &cluster.nodes()[..nodes] {
        let refusal = node.post("/api/keys/a?add=1", "").await;
        assert_problem(&refusal, 409, "format_held_back");
        assert!(refusal.text().contains(holder), "{refusal:?}");
        assert_format(node, 5).await;
    }
}

#[tokio::test]
async fn a_request_for_format_6_names_the_member_that_holds_it_back() {
    let cluster = Cluster::builder()
        .nodes(1)
        .args(&["-keep-format"])
        .start()
        .await;
    let node = &cluster[0];
    for request in [
        Request::post("/api/keys/n?add=1", ""),
        Request::post("/api/locks/l", r#"{"limit":2}"#),
        Request::get("/api/locks/l?limit=2"),
        Request::put("/api/quotas/a", r#"{"limit_bytes":1}"#),
        Request::post("/api/history/erase", ""),
    ] {
        let answer = node.send(&request).await;
        assert_problem(&answer, 409, "format_held_back");
        assert!(answer.text().contains(node.name()), "{answer:?}");
    }
    node.post("/api/locks/l", r#"{"limit":1}"#)
        .await
        .expect_status(200);
    assert_eq!(node.status_number("format").await, 5);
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
