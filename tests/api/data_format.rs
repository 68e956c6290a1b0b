//! The switch to data format 4, and keys with a leading slash before and after it.

use conclave_tests::api::leases::{
    HOUR_MS, all_keys, assert_format, grant_eventually, grant_request,
};
use conclave_tests::http::assert_problem;
use conclave_tests::{Cluster, Request, TestNode};

const SWITCH: &str = "/api/cluster/format";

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
    let cluster = Cluster::single().await;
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
    let cluster = Cluster::single().await;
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
    for body in [r#"{"format":3}"#, r#"{"format":5}"#, ""] {
        node.post(SWITCH, body).await.expect_status(400);
    }
    assert_format(node, 3).await;
    for _ in 0..2 {
        let switched = node.post(SWITCH, r#"{"format":4}"#).await;
        assert_eq!(switched.expect_status(200).json()["format"], 4);
        assert_format(node, 4).await;
    }
}

#[tokio::test]
async fn the_format_stays_while_a_member_is_down() {
    let mut cluster = Cluster::start().await;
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
