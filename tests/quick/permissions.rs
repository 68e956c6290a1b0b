//! Every route of a secured node, with every kind of token.

use std::collections::BTreeSet;

use conclave_tests::http::ClientSocket;
use conclave_tests::secured::secret_at;
use conclave_tests::{Cluster, Request, TestNode};

/// The tokens, each with the letter that stands for it in [`CASES`]. `admin` is allowed everywhere.
const TOKENS: [(char, &str); 8] = [
    ('s', "status"),
    ('r', "read:a/"),
    ('w', "write:a/"),
    ('l', "lock:a/"),
    ('R', "read:"),
    ('W', "write:"),
    ('o', "write:b/ lock:b/"),
    ('A', "admin"),
];

/// Columns: the allowed tokens, the methods, the target, and a JSON body or a header. `{key}` and `{name}` are `a/1`;
/// `{id}` is 1.
const CASES: &str = r#"
public GET,OPTIONS /
public GET,OPTIONS /livez
public GET,OPTIONS /readyz
public GET,POST /api/login
public GET /ui
public GET /ui/
public GET /ui/{path}
any GET /metrics
any GET /openapi.json
any GET /api/metrics/series
any GET /api/status
any GET /api/info
any GET /api/cluster
any GET /api/cluster/changes
any GET /api/cluster/here
any GET /api/multi
any GET /api/whoami
any GET /api/requests/{id}
any GET /api/no-such-route
wWo DELETE /api/requests/{id}
any GET /api/requests/{id}?owner=t
A GET,DELETE /api/requests/{id}?owner=other
wW POST /api/keys/a/1?add=1
A POST /api/keys/conclave/x?add=1
rwRW GET /api/quotas?prefix=a/
RW GET /api/quotas
A PUT,DELETE /api/quotas/{prefix}
A PUT,DELETE /api/quotas?prefix=a/
wW PUT,POST,DELETE /api/keys/{key}
wW PUT,POST,DELETE /api/keys?key={key}
wW PUT /{key}
wW DELETE /api/keys/a/?recursive=true
wW DELETE /api/keys/a/?recursive=true&dry_run=true
W DELETE /api/keys/a?recursive=true
W PUT /api/keys/conclave
A DELETE /api/keys/con?recursive=true
A DELETE /api/keys/conclave/x?recursive=true
A PUT,DELETE /api/keys/conclave/x
A PUT /conclave%2Fx
A PUT /api/keys/a/1 Conclave-Lock:a%2F1;token=1
o PUT /api/keys/b/1 Conclave-Lock:b%2F1;token=1
wW PUT /api/keys/a/1?restore=1
rwRW GET /api/keys/{key}
rwRW GET /{key}
rwRW GET /api/keys/a/1?level=stale
rwRW GET /api/keys/a/1?history=true
rwRW GET /api/keys/a/1?revision=1
rwRW GET /api/keys/a/?children=true
RW GET /api/keys/a?children=true
rwRW GET /api/keys/a/1?stream=true
rwRW GET /api/keys?prefix=a/
RW GET /api/keys?start=a/
RW GET /api/keys Accept:application/x-ndjson
RW GET /api/events
RW GET /api/events?prefix=a/&prefix=b/ Accept:text/event-stream
rwRW GET /api/events?prefix=a/
RW GET /api/history
rwRW GET /api/history?prefix=a/
rwlRW GET /api/history?prefix=a/&types=lock
RW GET /api/keys?value_contains=a
rwRW GET /api/diff?prefix=a/&from=0
RW GET /api/diff?prefix=a&from=0
rwRW GET /api/usage?prefix=a/
RW GET /api/usage
wW POST /api/rollback {"prefix":"a/","to":"0s"}
wW POST /api/rollback?dry_run=true {"prefix":"a/","to":0,"allow_empty":true}
W POST /api/rollback {"all":true,"to":"0s"}
wWo POST /api/rollback {"revision":0}
RW GET /api/keys?contains=a
rwRW GET /api/keys?prefix=a/&contains=a
rwlRW GET /api/events?prefix=a/&types=lock
any GET /api/events?types=member,leader&heartbeat=1s
rwRW POST /api/txn {"then":[{"op":"get","key":"a/1"}]}
wW POST /api/txn {"then":[{"op":"put","key":"a/1","value":""}]}
wW POST /api/txn?dry_run=true {"then":[{"op":"delete","key":"a/1"}]}
W POST /api/txn {"then":[{"op":"delete","key":"a/1"}],"else":[{"op":"get","key":"b/1"}]}
rwRW POST /api/txn {"if":[{"key":"a/1","exists":true}],"then":[]}
rwlRW POST /api/txn {"if":[{"lock":"a/1","token":1}],"then":[]}
A POST /api/txn {"then":[{"op":"delete_prefix","prefix":"c"}]}
wWo POST /api/leases {"ttl_ms":60000}
wWo POST /api/leases/{id}/renew
wWo DELETE /api/leases/{id}
rwlRWo GET /api/leases
rwlRWo GET /api/leases/{id}
wW PUT /api/keys/a/1?lease=1
RW GET /api/keys/%2Fa%2F1
W PUT,DELETE /api/keys/%2Fa%2F1
RW GET /api/locks
rwlRW GET /api/locks?prefix=a/
rwlRW GET /api/locks/{name} Accept:application/json
l GET /api/locks/a%2Fheld
l GET /api/locks?name=a/held Accept:text/event-stream
l POST /api/locks/{name}
l POST /api/locks?name={name}
A POST /api/locks/{name} Conclave-Lock:b%2F1;token=1
l POST /api/locks/{name}/renew {"session":"1"}
l DELETE /api/locks/{name}?force=true
l DELETE /api/locks?name={name}&session=1
wW PUT,DELETE /api/multi/keys/{key}
wW PUT,DELETE /api/multi/keys?key={key}
A PUT /api/multi/keys/conclave/x
rwRW GET /api/multi/keys/{key}
rwRW GET /api/multi/keys?prefix=a/
RW GET /api/multi/keys
RW GET /api/multi/snapshot
RW GET /api/cluster/snapshot
rwRW GET /key/{key}
rwRW GET /key?key={key}
wW POST /key {"a/1":""}
W POST /key {"a/1":"","b/1":""}
wW DELETE /key/{key}
wW DELETE /key?key={key}
rwRW GET /keys/{key}
rwRW GET /keys?key={key}
wW POST,DELETE /keys/{key} {}
wW POST,DELETE /keys?key={key} {}
A POST /api/cluster/snapshot
A POST /api/cluster/members
A DELETE /api/cluster/members/{name}
A POST /api/cluster/members/{name}/promote?dry_run=true
A POST /api/cluster/transfer
A POST /api/history/erase
A GET /api/tokens
A POST /api/tokens {"name":"made","allow":["status"]}
A PUT /api/tokens/{name} {"allow":["status"]}
A DELETE /api/tokens/{name}
A POST /api/tokens/{name}/revoke
A POST /join
A POST /cluster/join
A POST /cluster/leave
"#;

/// Returns the allowed tokens, the route as `/openapi.json` names it, and the request of each case.
fn cases() -> Vec<(&'static str, String, Request)> {
    let mut cases = Vec::new();
    for line in CASES.trim().lines() {
        let words: Vec<_> = line.split(' ').collect();
        let path = words[2].split('?').next().expect("a path");
        let target = words[2]
            .replace("{key}", "a/1")
            .replace("{name}", "a%2F1")
            .replace("{id}", "1")
            .replace(['{', '}'], "");
        for method in words[1].split(',') {
            let request = Request::new(method, &target);
            let request = match words.get(3) {
                None => request,
                Some(json) if json.starts_with('{') => request.body(*json),
                Some(header) => {
                    let (name, value) = header.split_once(':').expect("a header");
                    request.header(name, value)
                }
            };
            cases.push((
                words[0],
                format!("{} {path}", method.to_lowercase()),
                request,
            ));
        }
    }
    cases
}

/// Returns 401 or 403, or `None` for every other status. The body is not read, because it may be a stream.
async fn refusal(node: &TestNode, request: &Request) -> Option<u16> {
    let address = node.http_address();
    let mut socket = ClientSocket::open(&address).await.expect("a connection");
    socket
        .send_raw(&request.render(&address))
        .await
        .expect("a sent request");
    let head = socket.read_head().await.expect("a response");
    assert_eq!(
        head.header("www-authenticate"),
        (head.status == 401).then_some("Bearer")
    );
    assert_eq!(head.header("strict-transport-security"), None);
    matches!(head.status, 401 | 403).then_some(head.status)
}

#[tokio::test]
async fn every_route_checks_every_kind_of_token() {
    let cluster = Cluster::builder().nodes(1).secured().start().await;
    let node = &cluster[0];
    let secret = secret_at(&node.http_address()).unwrap();
    let known: BTreeSet<_> = cases().into_iter().map(|(_, route, _)| route).collect();
    for (path, methods) in node.get("/openapi.json").await.json()["paths"]
        .as_object()
        .unwrap()
    {
        for method in methods
            .as_object()
            .unwrap()
            .keys()
            .filter(|method| *method != "head")
        {
            assert!(
                known.contains(&format!("{method} {path}")),
                "add {method} {path} to CASES"
            );
        }
    }

    let valid = TOKENS.map(|(letter, allow)| (letter, secret.token(&format!("create t {allow}"))));
    let revoked = secret.token("create revoked admin");
    let (claims, signature) = (
        valid[7].1.split_once('.').unwrap().0,
        valid[0].1.split_once('.').unwrap().1,
    );
    let invalid = [
        ("no", String::new()),
        ("a forged", format!("{claims}.{signature}")),
        ("a revoked", revoked),
    ];
    let mut wrong = Vec::new();
    for (allowed, _, request) in cases() {
        // Some cases delete the revocation.
        node.put("/api/keys/conclave/revoked/revoked", "").await;
        for (kind, token) in &invalid {
            let seen = refusal(node, &request.clone().token(token)).await;
            if seen != (allowed != "public").then_some(401) {
                wrong.push(format!("{request} with {kind} token: {seen:?}"));
            }
        }
        for (letter, token) in &valid {
            let is_allowed =
                matches!(allowed, "public" | "any") || *letter == 'A' || allowed.contains(*letter);
            let seen = refusal(node, &request.clone().token(token)).await;
            if seen != (!is_allowed).then_some(403) {
                wrong.push(format!("{request} with token {letter}: {seen:?}"));
            }
        }
    }
    assert!(wrong.is_empty(), "wrong access:\n{}", wrong.join("\n"));
}

#[tokio::test]
async fn the_trace_log_has_the_audit_lines_and_no_secret() {
    let trace = ["-log", "trace,hyper=trace"];
    let mut cluster = Cluster::builder()
        .nodes(2)
        .args(&trace)
        .secured()
        .start()
        .await;
    let secret = secret_at(&cluster[0].http_address()).unwrap();
    let tokens =
        ["create ops admin", "create jobs write:a/"].map(|arguments| secret.token(arguments));
    for (_, _, request) in cases() {
        for token in tokens.iter().map(String::as_str).chain([&tokens[0][1..]]) {
            refusal(
                &cluster[1],
                &request
                    .clone()
                    .token(token)
                    .header("X-Forwarded-For", "192.0.2.7"),
            )
            .await;
        }
    }
    let metrics = cluster[1].get("/metrics").await.text();
    assert!(
        !metrics.contains("conclave_refused_total{code=\"forbidden\"} 0")
            && !metrics.contains("jobs")
    );
    assert!(metrics.contains("conclave_refused_total{code=\"tls_required\"} 0"));
    assert!(metrics.contains("conclave_log_lines_lost_total 0"));
    for node in cluster.nodes_mut() {
        node.stop().await;
        let files = ["secret", "certificate"]
            .map(|name| std::fs::read_to_string(node.data_dir().join(name)).unwrap());
        let keys = files
            .iter()
            .flat_map(|file| file.split_once("PRIVATE KEY-----\n").unwrap().1.lines());
        let parts = tokens.iter().flat_map(|token| token.split('.'));
        let log = node.stderr();
        assert!(log.contains("DEBUG"));
        for text in keys.chain(parts).chain(["conclave_eyJ"]) {
            assert!(!log.contains(text), "{} logged {text}", node.name());
        }
    }
    let log = cluster[1].stderr();
    let lines = |text: &str| {
        log.lines()
            .filter(|line| line.contains(text) && line.contains("192.0.2.7"))
            .count()
    };
    assert_eq!(
        lines("audit: backup: GET /api/cluster/snapshot token=ops"),
        1
    );
    assert_eq!(lines("audit: break the lock \"a/1\""), 1);
    assert_eq!(
        lines("audit: administration: POST /api/cluster/transfer token=ops"),
        1
    );
    assert_eq!(
        lines("audit: erase the history: POST /api/history/erase token=ops"),
        1
    );
    let refused_reads = lines("audit: refused as forbidden: GET");
    assert!(refused_reads <= 2, "one line a minute");
    assert_eq!(
        lines("audit: refused as forbidden: POST /key token=jobs"),
        1
    );
}
