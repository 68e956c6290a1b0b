//! Tokens in a running cluster: revocation, expiry, and the name in history.

use std::time::Duration;

use conclave_tests::cluster::node::READY_WITHIN;
use conclave_tests::http::{ClientSocket, assert_problem};
use conclave_tests::secured::secret_at;
use conclave_tests::sse::{EventStream, SseResponse};
use conclave_tests::{Cluster, Request, TestNode, wait_closely_for, wait_for};

const ENDS_WITHIN: Duration = Duration::from_secs(5);

#[tokio::test]
async fn streams_and_held_locks_end_with_their_token() {
    let cluster = Cluster::builder().secured().start().await;
    let addresses = cluster.addresses();
    let secret = secret_at(&addresses[0]).unwrap();
    let open = async |node: usize, target, token: &str| {
        EventStream::expect_open(&addresses[node], &Request::get(target).token(token)).await
    };
    let jobs = secret.token("create jobs write:jobs/ lock:jobs/");
    let mut held = open(1, "/api/locks/jobs%2Fl", &jobs).await;
    held.expect("granted", ENDS_WITHIN).await;
    let mut waiting = open(0, "/api/locks/jobs%2Fl", &secret.token("create next lock:")).await;
    assert_eq!(
        waiting.expect("not_granted", ENDS_WITHIN).await.json()["locked_by"],
        "jobs"
    );
    let mut events = open(2, "/api/events?prefix=jobs/", &jobs).await;
    let short = secret.token("create short read: -ttl 3s");
    let mut expiring = open(0, "/api/keys/a?stream=true", &short).await;

    let report = secret.token(&format!("revoke jobs -at {}", addresses[2]));
    assert!(report.ends_with("every member refuses it now"), "{report}");
    for node in cluster.nodes() {
        let response = node
            .send(&Request::get("/api/keys/jobs/1?level=stale").token(&jobs))
            .await;
        assert_problem(&response, 401, "unauthenticated");
        assert!(response.text().contains("was revoked"));
    }
    let ended = tokio::join!(
        held.ended_within(ENDS_WITHIN),
        events.ended_within(ENDS_WITHIN),
        expiring.ended_within(2 * ENDS_WITHIN)
    );
    for ended in [ended.0, ended.1, ended.2] {
        ended.expect("a stream outlives its token");
    }
    waiting
        .expect_until("the next holder", ENDS_WITHIN, |event| {
            event.name == "granted"
        })
        .await;
    assert!(
        cluster[0]
            .send(&Request::get("/api/status").token(&short))
            .await
            .text()
            .contains("token short expired")
    );
}

/// A proxy sends the requests of many clients over one connection.
#[tokio::test]
async fn an_idle_connection_outlives_the_token_of_its_last_request() {
    let cluster = Cluster::builder().nodes(1).secured().start().await;
    let address = cluster[0].http_address();
    let secret = secret_at(&address).unwrap();
    let token = secret.token("create gone read:");
    let events = Request::get("/api/events?prefix=a/").token(&token);
    let mut stream = EventStream::expect_open(&address, &events).await;
    let mut pooled = ClientSocket::open(&address).await.unwrap();
    let read = Request::get("/api/keys/a");
    let first = pooled.exchange(&read.clone().token(&token), &address).await;
    first
        .unwrap()
        .expect_status(404)
        .expect_header("Content-Length");

    revoke("gone", &address);
    // A quiet stream is cut a second after its check. The idle connection has been checked by then.
    stream.ended_within(ENDS_WITHIN).await.unwrap();
    let second = pooled.exchange(&read, &address).await;
    second.expect("an open connection").expect_status(404);
}

/// Revokes a name, and returns the report's first line. A note on an unused name may follow it.
fn revoke(name: &str, address: &str) -> String {
    let secret = secret_at(address).expect("a secured node");
    let report = secret.token(&format!("revoke {name} -at {address}"));
    report.lines().next().unwrap_or_default().to_owned()
}

#[tokio::test]
async fn a_member_that_missed_the_revocation_forwards_nothing_for_the_token() {
    let cluster = Cluster::builder().links().secured().start().await;
    let (leader, behind) = (cluster.leader().await, cluster.followers().await[0]);
    let address = cluster[leader].http_address();
    let secret = secret_at(&address).unwrap();
    let leaked = secret.token("create leaked admin");
    // The large entry blocks replication to the member. Heartbeats and forwarded requests still pass.
    cluster.links().largest(leader, behind, Some(8 << 10));
    cluster[leader]
        .put("/api/keys/large", &"x".repeat(200_000))
        .await
        .expect_status(201);
    let report = revoke("leaked", &address);
    assert!(
        report.ends_with(&format!("until they catch up: {}", cluster[behind].name())),
        "{report}"
    );

    let send = async |request: Request| cluster[behind].send(&request.token(&leaked)).await;
    wait_for("the member asks the leader", ENDS_WITHIN, async || {
        let response = send(Request::get("/api/keys/a")).await;
        (response.status == 401)
            .then_some(())
            .ok_or(format!("{response:?}"))
    })
    .await;
    send(Request::delete("/api/keys/conclave/revoked/leaked"))
        .await
        .expect_status(401);
    send(Request::put("/api/multi/keys/a", ""))
        .await
        .expect_status(401);
    send(Request::get("/api/keys/a?level=stale&max_stale=1ms"))
        .await
        .expect_status(401);
    send(Request::get("/api/keys/a?level=stale"))
        .await
        .expect_status(404);
    cluster[behind]
        .put("/api/keys/b", "another token")
        .await
        .expect_status(201);
}

async fn status_once_started(node: &TestNode, request: Request) -> u16 {
    let answered = async || match node.client().send(&request).await {
        Ok(response) if response.status != 503 => Ok(response.status),
        other => Err(format!("{other:?}")),
    };
    wait_closely_for("the node has started", READY_WITHIN, answered).await
}

#[tokio::test]
async fn a_member_that_was_down_during_the_revocation_refuses_the_token_from_its_start() {
    let mut cluster = Cluster::builder().secured().start().await;
    let (address, down) = (
        cluster[cluster.leader().await].http_address(),
        cluster.followers().await[0],
    );
    let secret = secret_at(&address).unwrap();
    let request = Request::put("/api/multi/keys/a", "").token(&secret.token("create gone admin"));
    cluster[down].kill();
    assert!(revoke("gone", &address).ends_with(cluster[down].name()));
    cluster[down].spawn();
    assert_eq!(status_once_started(&cluster[down], request).await, 401);
}

#[tokio::test]
async fn a_revocation_holds_on_a_joining_node_and_after_a_restart_without_a_quorum() {
    let mut cluster = Cluster::builder().nodes(2).secured().prepare().await;
    let [first, joining] = [0, 1].map(|index| cluster[index].http_address());
    cluster[0].start().await;
    let secret = secret_at(&first).unwrap();
    let revoked = |name| {
        assert!(revoke(name, &first).ends_with("refuses it now"));
        secret.token(&format!("create {name} admin"))
    };
    let early = revoked("early");
    cluster[0]
        .put("/api/keys/later", "")
        .await
        .expect_status(201);

    // The paused leader keeps the new node starting, so that the streams wait for it.
    cluster[0].pause();
    cluster[1].add_args(["-join", &first]);
    cluster[1].spawn();
    let mut streams = Vec::new();
    for target in [
        "/api/events?since=0&prefix=later&require_leader=false",
        "/api/locks/l",
    ] {
        let request = Request::get(target)
            .header("Accept", "text/event-stream")
            .token(&early);
        let open = async || match EventStream::open(&joining, &request).await {
            Ok(SseResponse::Stream(stream)) => Ok(stream),
            other => Err(format!("{other:?}")),
        };
        streams.push(wait_for("a waiting stream", READY_WITHIN, open).await);
    }
    cluster[0].resume();
    let multi_put = Request::put("/api/multi/keys/a", "");
    assert_eq!(
        status_once_started(&cluster[1], multi_put.clone().token(&early)).await,
        401
    );
    for mut stream in streams {
        let (events, _) = stream.ended_within(READY_WITHIN).await.unwrap();
        assert!(
            events
                .iter()
                .all(|event| event.name != "put" && event.name != "granted"),
            "{events:?}"
        );
    }

    cluster.wait_voters(2).await;
    let late = revoked("late");
    cluster.nodes_mut().iter_mut().for_each(TestNode::kill);
    for node in cluster.nodes_mut() {
        node.spawn();
        assert_eq!(
            status_once_started(node, multi_put.clone().token(&late)).await,
            401
        );
        node.send(&multi_put).await.expect_status(201);
        node.kill();
    }
}

#[tokio::test]
async fn a_revocation_written_over_http_survives_a_restart_without_a_quorum() {
    let mut cluster = Cluster::builder().nodes(2).secured().start().await;
    let secret = secret_at(&cluster[0].http_address()).unwrap();
    let transaction = r#"{"if": [{"key": "absent", "exists": true}], "then": [],
        "else": [{"op": "put", "key": "conclave/revoked/c", "value": ""}]}"#;
    for (name, revocation) in [
        ("a", Request::put("/api/keys/conclave/revoked/a", "")),
        (
            "b",
            Request::post("/key", r#"{"b": "", "conclave/revoked/b": ""}"#),
        ),
        ("c", Request::post("/api/txn", transaction)),
    ] {
        let token = secret.token(&format!("create {name} read:"));
        let read = Request::get("/api/keys?level=stale").token(&token);
        cluster[0].send(&read).await.expect_status(200);
        cluster[0].send(&revocation).await;
        cluster.assert_converged().await;
        cluster[0].send(&read).await.expect_status(401);

        cluster.nodes_mut().iter_mut().for_each(TestNode::kill);
        for node in cluster.nodes_mut() {
            node.spawn();
            assert_eq!(status_once_started(node, read.clone()).await, 401, "{name}");
            node.kill();
        }
        cluster.nodes_mut().iter_mut().for_each(TestNode::spawn);
        for node in cluster.nodes_mut() {
            node.wait_ready().await;
        }
    }
}

#[tokio::test]
async fn history_names_the_token_and_each_name_has_its_request_ids() {
    let cluster = Cluster::builder().nodes(1).secured().start().await;
    let node = &cluster[0];
    let secret = secret_at(&node.http_address()).unwrap();
    let [old, new] =
        ["create jobs write:", "create jobs2 write:"].map(|arguments| secret.token(arguments));
    let put = || Request::put("/api/keys/a", "1");
    for (token, status) in [(&old, 201), (&new, 200), (&old, 201)] {
        node.send(&put().header("Idempotency-Key", "once").token(token))
            .await
            .expect_status(status);
    }
    let mut numbers = Vec::new();
    for label in ["worker".to_owned(), "ä".repeat(32)] {
        let request = put()
            .header("Conclave-Client", &label)
            .header("Sec-Fetch-Site", "cross-site");
        let response = node.send(&request.token(&old)).await.expect_status(200);
        numbers.push(
            u64::from_str_radix(
                response
                    .expect_header("conclave-request-id")
                    .split_once('-')
                    .unwrap()
                    .1,
                36,
            )
            .unwrap(),
        );
    }
    assert!(
        numbers[0].abs_diff(numbers[1]) > 1_000,
        "request ids can be guessed: {numbers:?}"
    );
    let history = node.get("/api/keys/a?history=true").await.json();
    let clients: Vec<_> = history["versions"]
        .as_array()
        .unwrap()
        .iter()
        .map(|version| version["client"].as_str().unwrap())
        .collect();
    assert_eq!(
        clients,
        [
            &format!("jobs/{}", "ä".repeat(29)),
            "jobs/worker",
            "jobs2",
            "jobs"
        ]
    );
}

#[tokio::test]
async fn a_token_counts_for_one_request_and_is_checked_before_and_after_the_body() {
    let cluster = Cluster::builder().nodes(1).secured().start().await;
    let (node, address) = (&cluster[0], cluster[0].http_address());
    let secret = secret_at(&address).unwrap();
    let [admin, weak] =
        ["create ops admin", "create weak status"].map(|arguments| secret.token(arguments));
    let mut shared = node.client();
    for (token, status) in [
        (&*admin, 200),
        ("", 401),
        (&admin, 200),
        (&weak, 403),
        (&admin, 200),
    ] {
        shared
            .send(&Request::get("/api/keys").token(token))
            .await
            .unwrap()
            .expect_status(status);
    }

    let without_last_byte = async |token| {
        let bytes = Request::put("/api/keys/a", "xx")
            .token(token)
            .render(&address);
        let mut socket = ClientSocket::open(&address).await.unwrap();
        socket.send_raw(&bytes[..bytes.len() - 1]).await.unwrap();
        socket
    };
    assert_eq!(
        without_last_byte("")
            .await
            .read_head()
            .await
            .unwrap()
            .status,
        401
    );
    let mut slow = without_last_byte(&admin).await;
    node.put("/api/keys/conclave/revoked/ops", "")
        .await
        .expect_status(201);
    slow.send_raw(b"x").await.unwrap();
    assert_eq!(slow.read_head().await.unwrap().status, 401);
}
