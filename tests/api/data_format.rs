//! The data format of a new cluster, the switch to format 4, and keys with a leading slash before
//! and after the switch.

use conclave_tests::api::leases::{
    HOUR_MS, all_keys, assert_format, grant_eventually, grant_request,
};
use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::http::assert_problem;
use conclave_tests::{Cluster, Request, TestNode, run_node, wait_closely_for};

const SWITCH: &str = "/api/cluster/format";

async fn in_format_3(nodes: usize) -> Cluster {
    let builder = Cluster::builder().args(&["-initial-format", "3"]);
    builder.nodes(nodes).start().await
}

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
        assert_eq!(cluster[0].status_number("format").await, 5, "{flag}");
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
    assert_eq!(survivor.status_number("format").await, 5);
    grant_eventually(survivor, HOUR_MS).await;
}

#[tokio::test]
async fn one_founder_can_choose_an_older_format() {
    let mut cluster = founders().await;
    cluster[1].set_env(&[("CONCLAVE_INITIAL_FORMAT", "3")]);
    cluster.nodes_mut().iter_mut().for_each(TestNode::spawn);
    cluster.wait_formed(&[0, 1, 2], RECOVERED_WITHIN).await;
    cluster.assert_converged().await;
    for node in cluster.nodes() {
        node.put("/api/keys/%2Fa", "1").await.expect_status(400);
        assert_format(node, 3).await;
    }
}

#[tokio::test]
async fn an_existing_cluster_keeps_its_format() {
    let mut cluster = in_format_3(1).await;
    let node = &mut cluster[0];
    node.kill();
    node.set_args(node.usual_args());
    node.start().await;
    node.put("/api/keys/%2Fa", "1").await.expect_status(400);
    assert_format(node, 3).await;
}

#[tokio::test]
async fn an_unknown_initial_format_is_refused() {
    for format in ["2", "6", "newest"] {
        let exit = run_node(
            &["config", "-initial-format", format],
            &[],
            RECOVERED_WITHIN,
        )
        .await;
        exit.assert_refused(&["initial-format", "from 3 to 5"]);
    }
}

/// Requests with the key `/a` that work after the switch, in this order, with their status.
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
async fn assert_still_refused(node: &TestNode) {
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
async fn a_key_with_a_leading_slash_needs_the_switch_and_does_not_cause_it() {
    let cluster = in_format_3(1).await;
    let node = &cluster[0];
    node.put("/api/keys/a", "plain").await.expect_status(201);
    for (request, _) in native_requests() {
        let refused = node.send(&request).await.expect_status(400);
        assert!(refused.text().contains(SWITCH), "{request}: {refused:?}");
    }
    assert_still_refused(node).await;
    assert_format(node, 3).await;

    node.post(SWITCH, r#"{"format":4}"#)
        .await
        .expect_status(200);
    for (request, status) in native_requests() {
        let answer = node.send(&request).await;
        assert_eq!(answer.status, status, "{request}: {answer:?}");
    }
    assert_still_refused(node).await;
    assert_eq!(all_keys(node).await, ["/a", "a"]);
    assert_eq!(node.get("/api/keys/%2Fa").await.text(), "3");
    assert_eq!(node.get("/api/keys/a").await.text(), "plain");
}

#[tokio::test]
async fn only_a_valid_grant_or_an_explicit_request_switches_the_format() {
    let cluster = in_format_3(1).await;
    let node = &cluster[0];
    for request in [
        Request::put("/api/keys/a?lease=1", "v"),
        Request::get("/api/leases/1"),
        Request::post("/api/leases/1/renew", ""),
        Request::delete("/api/leases/1"),
    ] {
        assert_problem(&node.send(&request).await, 404, "lease_gone");
    }
    assert_eq!(node.get("/api/leases").await.json()["count"], 0);
    node.send(&grant_request(1)).await.expect_status(400);
    for body in [r#"{"format":-1}"#, r#"{"format":6}"#, ""] {
        node.post(SWITCH, body).await.expect_status(400);
    }
    for (requested, format) in [(3, 3), (4, 4), (4, 4), (3, 4)] {
        let answer = node
            .post(SWITCH, &format!(r#"{{"format":{requested}}}"#))
            .await;
        assert_eq!(answer.expect_status(200).json()["format"], format);
        assert_format(node, format).await;
    }
}

#[tokio::test]
async fn the_format_stays_while_a_member_is_down() {
    let mut cluster = in_format_3(3).await;
    let leader = cluster.leader().await;
    let (follower, down) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster[down].kill();
    for (node, request) in [
        (leader, grant_request(HOUR_MS)),
        (follower, Request::post(SWITCH, r#"{"format":4}"#)),
    ] {
        let refused = cluster[node].send(&request).await;
        assert!(
            refused.status >= 400,
            "switched without a member: {refused:?}"
        );
        assert_problem(&refused, 503, "members_too_old");
        let name = format!("`{}` is unreachable", cluster[down].name());
        assert!(refused.text().contains(&name), "{refused:?}");
        assert_format(&cluster[node], 3).await;
    }
    cluster[down].start().await;
    grant_eventually(&cluster[follower], HOUR_MS).await;
    for node in cluster.nodes() {
        assert_format(node, 4).await;
    }
    // Only the switch needs every member.
    cluster.assert_converged().await;
    let down = cluster.followers().await[0];
    cluster[down].kill();
    grant_eventually(&cluster[(down + 1) % 3], HOUR_MS).await;
}
