//! Every single-node route, each with at least one valid and one invalid request.

use conclave_tests::{Cluster, Response, TestNode};

use crate::answers::{Answers, RequestSpec};
use crate::folder_routes::FOLDERS;
use crate::recording::RecordedFacts;
use crate::sharing_routes::SHARING;
use crate::{conditions, metrics};

const FORM: &str = "Content-Type: application/x-www-form-urlencoded";
const JSON: &str = "Accept: application/json";
const STREAM: &str = "Accept: text/event-stream";

/// Exercises every route on a new node.
pub(crate) async fn facts() -> RecordedFacts {
    let cluster = Cluster::single().await;
    let node = &cluster[0];
    let mut answers = Answers::default();
    answers.know(node);
    answers.ask_all(node, OF_THE_NODE).await;
    keys(node, &mut answers).await;
    versions(node, &mut answers).await;
    listings(node, &mut answers).await;
    requests(node, &mut answers).await;
    answers.ask_all(node, TRANSACTIONS).await;
    locks(node, &mut answers).await;
    streams(node, &mut answers).await;
    answers.ask_all(node, OF_OTHERS).await;
    for target in ["GET /api/keys/hello", "GET /mykey", "GET /key/foo"] {
        answers.read(node, (target, "", "")).await;
    }
    multi_master(node, &mut answers).await;
    answers.ask_all(node, HISTORY).await;
    answers.ask_all(node, LEASES).await;
    answers.ask_all(node, FOLDERS).await;
    conditions::ask(node, &mut answers).await;
    answers.ask_all(node, WRONG_METHODS).await;
    answers.ask_all(node, REFUSED_CHANGES).await;
    let series = ("GET /api/metrics/series?range=15m&step=1s", "", "");
    answers.ask_until(node, series, has_samples).await;
    answers.note("metrics of one node", metrics::of(&[node]).await);
    answers.ask_all(node, SHARING).await;
    answers.into_facts()
}

/// Returns whether the node has sampled its metrics since its first commit.
fn has_samples(response: &Response) -> bool {
    let latencies = response.json()["series"]["commit_p99_ms"].clone();
    let latencies = latencies.as_array().cloned().unwrap_or_default();
    latencies.iter().any(|latency| !latency.is_null())
}

const OF_THE_NODE: &[RequestSpec] = &[
    ("GET /", "", ""),
    ("GET /", "Accept: text/html", ""),
    ("GET /livez", "", ""),
    ("GET /livez?verbose=maybe", "", ""),
    ("GET /readyz", "", ""),
    ("GET /readyz?verbose", "", ""),
    ("GET /readyz?verbose=maybe", "", ""),
    ("GET /readyz?level=stale", "", ""),
    ("OPTIONS /", "", ""),
    ("OPTIONS /livez", "", ""),
    ("OPTIONS /readyz", "", ""),
    ("GET /metrics", "", ""),
    ("GET /api/status", "", ""),
    ("GET /api/status", "Origin: http://{node0}", ""),
    (
        "OPTIONS /api/status",
        "Origin: http://{node0}\nAccess-Control-Request-Method: GET",
        "",
    ),
    ("GET /api/cluster", "", ""),
    ("GET /api/cluster/here", "", ""),
    ("HEAD /api/cluster/changes", "", ""),
    ("GET /api/info", "", ""),
    ("GET /api/metrics/series?range=5h", "", ""),
    ("POST /api/cluster/snapshot", "", ""),
    ("POST /api/cluster/snapshot?when=now", "", ""),
    ("GET /api/cluster/snapshot", "", ""),
    ("HEAD /api/cluster/snapshot?level=stale", "", ""),
    ("GET /api/cluster/snapshot?level=fresh", "", ""),
    ("GET /api/nothing", "", ""),
    ("GET /v1/nothing", "", ""),
    ("GET /ui", "", ""),
    ("GET /ui/", "", ""),
    ("GET /ui/absent.js", "", ""),
];

async fn keys(node: &TestNode, answers: &mut Answers) {
    let created = answers.ask(node, ("PUT /api/keys/a", "", "first")).await;
    answers.keep("first", &created.json()["revision"]);
    answers.ask_all(node, KEYS).await;
    let replaced = answers.ask(node, ("PUT /api/keys/a", "", "second")).await;
    answers.keep("second", &replaced.json()["revision"]);
    answers.ask_all(node, READS).await;
}

const KEYS: &[RequestSpec] = &[
    ("POST /api/keys/f", FORM, "value=world"),
    (
        "PUT /api/keys/?key=dir/b",
        "Content-Type: application/json",
        "{}",
    ),
    ("PUT /api/keys/dir/sub/c?ttl=1h", "", "expires"),
    ("PUT /api/keys/dir/d", "ttl: 3600", "expires"),
    ("PUT /api/keys/dir/d?ttl=soon", "", "never"),
    (
        "PUT /api/keys/a?prev=true",
        "If-Match: \"{first}\"",
        "matched",
    ),
    ("PUT /api/keys/a", "If-Match: \"{first}\"", "never"),
    ("PUT /api/keys/a", "If-None-Match: *", "never"),
    ("PUT /api/keys/a?cas=0", "", "never"),
    ("PUT /api/keys/a?prevExist=false", "", "never"),
    ("PUT /api/keys/a?prevValue=other", "", "never"),
    ("PUT /api/keys/a?prevIndex=1", "", "never"),
    ("PUT /api/keys/a?unknown=1", "", "never"),
    ("PUT /api/keys", "", "never"),
];

const READS: &[RequestSpec] = &[
    ("GET /api/keys/a", "", ""),
    ("HEAD /api/keys/a", "", ""),
    ("GET /api/keys/?key=a", "", ""),
    ("GET /api/keys/a", "If-None-Match: \"{second}\"", ""),
    ("GET /api/keys/a?format=json", "", ""),
    ("GET /api/keys/dir/d?format=json", "", ""),
    ("GET /api/keys/a?format=xml", "", ""),
    ("GET /api/keys/a?level=stale", "", ""),
    ("GET /api/keys/a?level=consistent", "", ""),
    ("GET /api/keys/a?level=fresh", "", ""),
    ("GET /api/keys/a?min_revision={second}&wait=1s", "", ""),
    ("GET /api/keys/a?min_revision=99999999&wait=10ms", "", ""),
    ("GET /api/keys/absent", "", ""),
    ("GET /api/keys/dir?children=true", "", ""),
    ("GET /api/keys/absent?children=true", "", ""),
];

/// Exercises the routes for a key's earlier versions.
async fn versions(node: &TestNode, answers: &mut Answers) {
    answers.ask_all(node, VERSIONS).await;
}

const VERSIONS: &[RequestSpec] = &[
    ("GET /api/keys/a?revision={first}", "", ""),
    ("GET /api/keys/a?revision=x", "", ""),
    ("GET /api/keys/a?history=true", "", ""),
    ("GET /api/keys/a?at=2026-01-01T00:00:00Z", "", ""),
    ("GET /api/keys/a?at=yesterday", "", ""),
    ("POST /api/keys/a?restore={first}", "", ""),
    ("POST /api/keys/a?restore=99999999", "", ""),
];

async fn listings(node: &TestNode, answers: &mut Answers) {
    let page = "GET /api/keys?prefix=&delimiter=/&limit=1&keys=true&count=true";
    let page = answers.ask(node, (page, "", "")).await;
    answers.keep("cursor", &page.json()["next"]);
    answers.ask_all(node, LISTINGS).await;
}

const LISTINGS: &[RequestSpec] = &[
    (
        "GET /api/keys?delimiter=/&limit=1&keys=true&cursor={cursor}",
        "",
        "",
    ),
    ("GET /api/keys?prefix=dir/", "", ""),
    (
        "GET /api/keys?prefix=dir/",
        "Accept: application/x-ndjson",
        "",
    ),
    ("GET /api/keys?contains=sub", "", ""),
    ("GET /api/keys?limit=0", "", ""),
    ("GET /api/keys?cursor=x", "", ""),
];

async fn requests(node: &TestNode, answers: &mut Answers) {
    answers.ask_all(node, REQUESTS).await;
}

const REQUESTS: &[RequestSpec] = &[
    ("PUT /api/keys/once", "Idempotency-Key: r-1", "1"),
    (
        "PUT /api/keys/once",
        "Idempotency-Key: r-1\nConclave-Client: again",
        "1",
    ),
    ("PUT /api/keys/once", "Idempotency-Key: r-1", "2"),
    ("PUT /api/keys/once", "Idempotency-Key: a b", "1"),
    ("GET /api/requests/r-1", "", ""),
    ("GET /api/requests/r-2", "", ""),
    ("GET /api/requests/a%20b", "", ""),
    ("DELETE /api/requests/r-1", "", ""),
    ("DELETE /api/requests/r-2", "", ""),
    ("PUT /api/keys/never", "Idempotency-Key: r-2", "withdrawn"),
    ("DELETE /api/requests/r-2?when=now", "", ""),
    ("DELETE /api/keys/dir/?recursive=true&dry_run=true", "", ""),
    ("DELETE /api/keys/dir/?recursive=true", "", ""),
    ("DELETE /api/keys/once", "", ""),
    ("DELETE /api/keys/absent", "", ""),
    ("DELETE /api/keys", "", ""),
];

const TRANSACTIONS: &[RequestSpec] = &[
    (
        "POST /api/txn",
        "",
        r#"{"if":[{"key":"x","exists":false}],"then":[{"op":"put","key":"x","value":"1"},{"op":"get","key":"x"},{"op":"get","key":"absent"},{"op":"delete","key":"absent"},{"op":"delete_prefix","prefix":"no/"}]}"#,
    ),
    (
        "POST /api/txn?dry_run=true",
        "",
        r#"{"then":[{"op":"put","key":"x","value":"1"}]}"#,
    ),
    (
        "POST /api/txn",
        "",
        r#"{"if":[{"key":"x","exists":true}],"then":[{"op":"get","key":"x"}],"else":[{"op":"get","key":"a"}]}"#,
    ),
    (
        "POST /api/txn",
        "",
        r#"{"if":[{"key":"x","exists":true}],"then":[{"op":"get","key":"x"}]}"#,
    ),
    ("POST /api/txn", "", r#"{"then":[{"op":"swap"}]}"#),
    ("POST /api/txn", "", "{"),
];

async fn locks(node: &TestNode, answers: &mut Answers) {
    let body = r#"{"owner":"me","ttl_ms":600000}"#;
    let grant = answers.ask(node, ("POST /api/locks/l", "", body)).await;
    let grant = grant.json();
    answers.keep("session", &grant["session"]);
    answers.keep("token", &grant["token"]);
    answers.ask_all(node, LOCKS).await;
    let held = ("GET /api/locks/held", STREAM, "");
    let holder = answers.listen(node, held, &["granted"]).await;
    let waits = ("GET /api/locks/held?owner=other", STREAM, "");
    let waiter = answers.listen(node, waits, &["not_granted"]).await;
    drop((waiter, holder));
}

const LOCKS: &[RequestSpec] = &[
    ("POST /api/locks/l", "", r#"{"owner":"other"}"#),
    ("POST /api/locks/l", "", r#"{"owner":"other","ttl_ms":1}"#),
    ("POST /api/locks", "", r#"{"owner":"other"}"#),
    ("POST /api/locks/l/renew", "", r#"{"session":"{session}"}"#),
    ("POST /api/locks/l/renew", "", r#"{"session":"1"}"#),
    ("POST /api/locks/l/renew", "", "{}"),
    ("GET /api/locks/l", JSON, ""),
    ("GET /api/locks/l?show=true", "", ""),
    ("GET /api/locks/free", JSON, ""),
    ("GET /api/locks?prefix=l", "", ""),
    ("GET /api/locks?limit=none", "", ""),
    (
        "PUT /api/keys/guarded",
        "Conclave-Lock: l;token={token}",
        "1",
    ),
    ("PUT /api/keys/guarded", "Conclave-Lock: l;token=1", "2"),
    ("PUT /api/keys/guarded", "Conclave-Lock: free;token=1", "2"),
    ("PUT /api/keys/guarded", "Conclave-Lock: l", "2"),
    ("DELETE /api/locks/l", "", ""),
    ("DELETE /api/locks/l?token=1", "", ""),
    (
        "DELETE /api/locks/l?session={session}&token={token}",
        "",
        "",
    ),
    ("DELETE /api/locks/l?force=true", "", ""),
    ("POST /api/locks/broken", "", ""),
    ("DELETE /api/locks/broken?force=true", "", ""),
    (
        "GET /api/locks/l",
        "Accept: text/event-stream\nSec-Fetch-Site: cross-site",
        "",
    ),
];

async fn streams(node: &TestNode, answers: &mut Answers) {
    node.put("/api/keys/s?ttl=1s", "1").await.expect_status(201);
    let all = ["hello", "put", "delete", "expire", "lock", "hb"];
    let everything = ("GET /api/events?since=0&heartbeat=500ms", "", "");
    drop(answers.listen(node, everything, &all).await);
    let names = (
        "GET /api/events?since=0&values=false&types=put,delete",
        "",
        "",
    );
    drop(
        answers
            .listen(node, names, &["hello", "put", "delete"])
            .await,
    );
    let with_leader = ("GET /api/events?require_leader=true", "", "");
    drop(answers.listen(node, with_leader, &["hello"]).await);
    // The revision is in the future, so the stream sends a snapshot instead of changes.
    let ahead = "GET /api/events?since=99999999&on_compacted=snapshot";
    let reset = ["reset", "put", "synced"];
    drop(answers.listen(node, (ahead, "", ""), &reset).await);
    let of_key = ("GET /api/keys/s?stream=true&since=0", "", "");
    let of_key = answers.listen(node, of_key, &["set", "deleted"]);
    drop(of_key.await);
    answers.ask_all(node, STREAMS).await;
}

const STREAMS: &[RequestSpec] = &[
    ("GET /api/events?since=99999999", "", ""),
    ("GET /api/events?types=all", "", ""),
    ("GET /api/events?heartbeat=1ms", "", ""),
    ("GET /api/keys/s?stream=true&since=x", "", ""),
];

/// The APIs of raftdb, keyval, consens, `YzmaDB` and Tansu.
const OF_OTHERS: &[RequestSpec] = &[
    ("POST /api/keys/hello", FORM, "value=tansu"),
    ("POST /key", "", r#"{"foo":"bar","second":"2"}"#),
    ("POST /key", "", r#"{"foo":1}"#),
    ("GET /key/second", "", ""),
    ("GET /key?key=second", "", ""),
    ("GET /key/second?level=consistant", "", ""),
    ("GET /key/absent", "", ""),
    ("GET /key", "", ""),
    ("DELETE /key/second", "", ""),
    ("DELETE /key/second?again=true", "", ""),
    ("DELETE /key?key=absent", "", ""),
    ("POST /join", "", r#"{"id":"n","raftAddr":"nowhere"}"#),
    ("POST /join", "", "{}"),
    ("PUT /mykey", "", "consens"),
    ("PUT /mykey?cas=0", "", "never"),
    ("HEAD /mykey", "", ""),
    ("GET /absent", "", ""),
    ("DELETE /mykey", "", ""),
    ("GET /keys/a", "", ""),
    ("GET /keys", "", ""),
    ("POST /keys/a", "", "1"),
    ("DELETE /keys/a", "", ""),
    ("GET /openapi.json", "", ""),
    ("POST /cluster/join", "", r#"{"Peers":["nowhere"]}"#),
    ("POST /cluster/join", "", r#"{"Peers":[]}"#),
    // The node holds keys, so the join contacts no peer.
    ("POST /cluster/join", "", r#"{"Peers":["{node0}"]}"#),
    ("POST /cluster/leave", "", ""),
    ("POST /cluster/leave?when=now", "", ""),
    ("DELETE /api/cluster/members/node0", "", ""),
    ("POST /api/cluster/members/node0/promote", "", ""),
    ("POST /api/cluster/transfer", "", ""),
];

async fn multi_master(node: &TestNode, answers: &mut Answers) {
    let first = answers.ask(node, ("PUT /api/multi/keys/cart", "", "apples"));
    let context = first.await.json()["context"].clone();
    answers.keep("context", &context);
    answers.ask_all(node, MULTI_MASTER).await;
    answers.read(node, ("GET /keys/city", "", "")).await;
}

const MULTI_MASTER: &[RequestSpec] = &[
    (
        "PUT /api/multi/keys/cart",
        "Conclave-Context: none",
        "pears",
    ),
    ("PUT /api/multi/keys/cart", "Conclave-Context: x", "never"),
    ("GET /api/multi/keys/cart", "", ""),
    ("HEAD /api/multi/keys/cart", "", ""),
    ("GET /api/multi/keys/cart?format=json", "", ""),
    ("GET /api/multi/keys?key=cart", "", ""),
    ("GET /api/multi/keys/absent", "", ""),
    ("GET /api/multi/keys?conflicts=true", "", ""),
    ("GET /api/multi/keys?prefix=c&limit=1", "", ""),
    ("GET /api/multi/keys?limit=0", "", ""),
    ("GET /api/multi", "", ""),
    ("GET /api/multi/snapshot", "", ""),
    (
        "PUT /api/multi/keys/cart",
        "Conclave-Context: {context}",
        "plums",
    ),
    ("DELETE /api/multi/keys/cart", "", ""),
    ("DELETE /api/multi/keys/absent", "", ""),
    ("POST /keys/city", "", r#"{"name":"Bern"}"#),
    ("PATCH /api/multi", "", ""),
    ("PATCH /api/multi/keys", "", ""),
    ("PATCH /api/multi/keys/cart", "", ""),
    ("PATCH /api/multi/snapshot", "", ""),
];

const HISTORY: &[RequestSpec] = &[
    ("GET /api/history", "", ""),
    ("GET /api/history?prefix=a&types=put&limit=1", "", ""),
    ("GET /api/history?before={second}&client=nobody", "", ""),
    ("GET /api/history?from=2020-01-01T00:00:00Z", "", ""),
    ("GET /api/history?to=yesterday", "", ""),
];

/// Leases, and keys with a leading slash.
const LEASES: &[RequestSpec] = &[
    ("PUT /api/keys/%2Fearly", "", "1"),
    ("POST /api/leases", "", r#"{"ttl_ms":600000}"#),
    ("POST /api/leases", "", r#"{"id":"7","ttl_ms":600000}"#),
    ("POST /api/leases", "", r#"{"id":"7","ttl_ms":60000}"#),
    ("POST /api/leases", "", r#"{"ttl_ms":0}"#),
    ("PUT /api/keys/%2Fleased?lease=7", "", "1"),
    ("PUT /api/keys/leased?lease=8", "", "never"),
    ("PUT /api/keys/leased?lease=7&ttl=1h", "", "never"),
    (
        "POST /api/txn",
        "",
        r#"{"then":[{"op":"put","key":"leased","value":"1","lease":"7"}]}"#,
    ),
    ("GET /api/keys/leased", "", ""),
    ("GET /api/keys/leased?format=json", "", ""),
    ("GET /api/leases", "", ""),
    ("GET /api/leases?start=7&limit=1", "", ""),
    ("GET /api/leases?limit=0", "", ""),
    ("GET /api/leases/7", "", ""),
    ("GET /api/leases/8", "", ""),
    ("GET /api/leases/x", "", ""),
    ("POST /api/leases/7/renew", "", ""),
    ("POST /api/leases/8/renew", "", ""),
    ("DELETE /api/leases/7", "", ""),
    ("DELETE /api/leases/8", "", ""),
];

/// Each response lists the supported methods in `Allow`.
const WRONG_METHODS: &[RequestSpec] = &[
    ("PATCH /", "", ""),
    ("PATCH /livez", "", ""),
    ("PATCH /readyz", "", ""),
    ("PATCH /metrics", "", ""),
    ("PATCH /api/keys", "", ""),
    ("PATCH /api/keys/", "", ""),
    ("PATCH /api/keys/a", "", ""),
    ("PATCH /api/status", "", ""),
    ("PATCH /api/cluster", "", ""),
    ("PATCH /api/cluster/here", "", ""),
    ("PATCH /api/cluster/changes", "", ""),
    ("PATCH /api/cluster/members", "", ""),
    ("PATCH /api/cluster/members/node0", "", ""),
    ("PATCH /api/cluster/members/node0/promote", "", ""),
    ("PATCH /api/cluster/transfer", "", ""),
    ("PATCH /api/cluster/snapshot", "", ""),
    ("PATCH /api/quotas", "", ""),
    ("PATCH /api/history/erase", "", ""),
    ("PATCH /api/history", "", ""),
    ("PATCH /api/diff", "", ""),
    ("PATCH /api/rollback", "", ""),
    ("PATCH /api/usage", "", ""),
    ("PATCH /api/leases", "", ""),
    ("PATCH /api/leases/7", "", ""),
    ("PATCH /api/leases/7/renew", "", ""),
    ("PATCH /api/info", "", ""),
    ("PATCH /api/events", "", ""),
    ("PATCH /api/txn", "", ""),
    ("PATCH /api/requests/r-1", "", ""),
    ("PATCH /api/metrics/series", "", ""),
    ("PATCH /api/locks", "", ""),
    ("PATCH /api/locks/", "", ""),
    ("PATCH /api/locks/l", "", ""),
    ("PATCH /api/locks/l/renew", "", ""),
    ("PATCH /key", "", ""),
    ("PATCH /key/a", "", ""),
    ("PATCH /join", "", ""),
    ("PATCH /keys", "", ""),
    ("PATCH /keys/", "", ""),
    ("PATCH /keys/a", "", ""),
    ("PATCH /cluster/join", "", ""),
    ("PATCH /cluster/leave", "", ""),
    ("PATCH /openapi.json", "", ""),
    ("PATCH /ui", "", ""),
    ("PATCH /ui/", "", ""),
    ("PATCH /ui/page", "", ""),
    ("PATCH /mykey", "", ""),
];

/// Writes that every node refuses as cross-site requests.
const REFUSED_CHANGES: &[RequestSpec] = &[
    ("PUT /api/keys/a", "Sec-Fetch-Site: cross-site", "never"),
    ("POST /key", "Origin: http://elsewhere.example", "{}"),
];
