//! Writes with an `Idempotency-Key`, and the check that a retry returns the original outcome.

use serde_json::Value;

use crate::cluster::TestNode;
use crate::http::{Request, Response, assert_problem};

/// The header that makes a repeated write count once.
const IDEMPOTENCY_KEY: &str = "Idempotency-Key";
/// Headers that must be equal, or absent, in both the original and the replayed response.
const SAME_HEADERS: [&str; 4] = [
    "conclave-revision",
    "etag",
    "conclave-create-revision",
    "conclave-version",
];

/// A write with an idempotency key, and its original response.
#[derive(Debug, Clone)]
pub struct SentWrite {
    pub id: String,
    pub request: Request,
    pub first: Response,
}

/// Adds an idempotency key to a request.
#[must_use]
pub fn under(id: &str, request: Request) -> Request {
    request.header(IDEMPOTENCY_KEY, id)
}

/// Sends one write of every kind through every API, including refused writes, with ids prefixed by
/// `run`. Then changes the keys, so that a retry that is executed instead of replayed would alter
/// the state or get a different response.
///
/// # Panics
///
/// A response has an unexpected status.
pub async fn send_every_kind(node: &TestNode, run: &str) -> Vec<SentWrite> {
    let key = |rest: &str| format!("/api/keys/{run}/{rest}");
    let many = format!(r#"{{"{run}/b/1": "x", "{run}/b/2": "y"}}"#);
    let form = Request::post(&key("form"), "value=wide")
        .header("Content-Type", "application/x-www-form-urlencoded");
    let writes = [
        ("create", 201, Request::put(&key("a"), "1")),
        ("replace", 200, Request::put(&key("a"), "2")),
        ("prev", 200, Request::put(&key("a?prev=true"), "3")),
        ("only-create", 201, Request::put(&key("once?cas=0"), "1")),
        (
            "refused",
            412,
            Request::put(&key("a"), "4").header("If-None-Match", "*"),
        ),
        ("absent", 404, Request::delete(&key("none"))),
        ("post", 201, Request::post(&key("post"), "1")),
        ("form", 201, form),
        ("many", 200, Request::post("/key", many)),
        (
            "many-absent",
            404,
            Request::delete(&format!("/key/{run}/none")),
        ),
        (
            "many-delete",
            200,
            Request::delete(&format!("/key/{run}/b/1")),
        ),
        ("raw", 201, Request::put(&format!("/{run}/raw"), "1")),
        ("delete", 200, Request::delete(&key("a?prev=true"))),
        ("recursive", 200, Request::delete(&key("b/?recursive=true"))),
    ];
    let mut sent = Vec::new();
    for (name, status, request) in writes {
        let id = format!("{run}-{name}");
        let request = under(&id, request);
        let first = node.send(&request).await.expect_status(status);
        assert_eq!(first.header("conclave-replayed"), None, "{first:?}");
        assert_eq!(first.expect_header("conclave-request-id"), id);
        sent.push(SentWrite { id, request, first });
    }
    for (rest, value) in [("none", "now"), ("a", "again"), ("b/3", "later")] {
        node.put(&key(rest), value).await.expect_status(201);
    }
    let once = Request::delete(&key("once"));
    node.send(&once).await.expect_status(200);
    sent
}

/// Retries every request at `node`. Checks that the original outcome is returned, that looking up
/// the id agrees, that reusing the id for another request is refused, and that the state is
/// unchanged.
///
/// # Panics
///
/// A check fails, or the node was not up to date.
pub async fn assert_repeated(node: &TestNode, sent: &[SentWrite]) {
    // A node becomes ready before it has applied its whole log; a `consistent` read waits until it
    // has.
    node.get("/api/keys/none?level=consistent").await;
    let before = node.status().await["state_hash"].clone();
    assert!(before["hash"].is_string(), "{before}");
    for one in sent {
        let again = node.send(&one.request).await;
        assert_same_outcome(one, &again);
        let found = node.get(&format!("/api/requests/{}", one.id)).await;
        assert_looked_up(one, &found.expect_status(200).json());
        let other = under(&one.id, Request::put("/api/keys/other", &*one.id));
        assert_problem(&node.send(&other).await, 422, "idempotency_key_reused");
    }
    let after = node.status().await["state_hash"].clone();
    assert_eq!(after, before, "retries changed the state");
}

/// Compares the response to a retry with the original response.
///
/// # Panics
///
/// The outcome differs, or the response is not marked as a replay.
pub fn assert_same_outcome(one: &SentWrite, again: &Response) {
    let SentWrite { id, first, .. } = one;
    assert_eq!(again.status, first.status, "{first:?}\n{again:?}");
    assert_eq!(again.expect_header("conclave-replayed"), "true");
    assert_eq!(again.expect_header("conclave-request-id"), id);
    if again.status >= 400 {
        // A refusal changed nothing: it has no revision of its own.
        assert_eq!(
            again.header("etag"),
            None,
            "a replay has a record: {again:?}"
        );
    } else {
        for name in SAME_HEADERS {
            let (was, is) = (first.header(name), again.header(name));
            assert_eq!(was, is, "{name}\n{first:?}\n{again:?}");
        }
    }
    assert_eq!(outcome(again), outcome(first), "{first:?}\n{again:?}");
    let body = parsed(again);
    assert!(
        body["previous"].is_null(),
        "a replay has a record: {again:?}"
    );
    assert!(
        body["current"].is_null(),
        "a replay has a record: {again:?}"
    );
}

/// Returns the part of a body that a replay must preserve. It excludes records and error fields
/// about the current state.
fn outcome(response: &Response) -> Value {
    let mut body = parsed(response);
    if let Some(members) = body.as_object_mut() {
        members.remove("previous");
        if response.status >= 400 {
            for name in ["current", "detail", "leader", "revision"] {
                members.remove(name);
            }
        }
    }
    body
}

fn parsed(response: &Response) -> Value {
    let text = || Value::String(response.text());
    serde_json::from_slice(&response.body).unwrap_or_else(|_| text())
}

fn assert_looked_up(one: &SentWrite, found: &Value) {
    let applied = one.first.status < 400;
    let status = if applied { "applied" } else { "not_applied" };
    assert_eq!(found["request_id"], *one.id, "{found}");
    assert_eq!(found["status"], status, "{found}");
    assert_eq!(found["outcome"]["status"], one.first.status, "{found}");
    let revision = &found["outcome"]["revision"];
    if applied {
        assert_eq!(*revision, one.first.expect_number("conclave-revision"));
    } else {
        assert!(revision.is_null(), "{found}");
    }
}
