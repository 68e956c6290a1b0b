//! Routes that need several nodes: membership changes, leadership transfer and a follower's leader
//! hints.

use std::net::SocketAddr;
use std::time::Duration;

use conclave_tests::sse::{Event, EventStream};
use conclave_tests::{Cluster, Request, Response, TestNode, wait_for};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

use crate::answers::{Answers, RequestSpec, shapes};
use crate::metrics;
use crate::recording::RecordedFacts;
use crate::shape::Shape;

/// Longest wait for an event, on a busy machine.
const SOON: Duration = Duration::from_secs(30);

/// Accepts connections and closes them, so that a node joining through it keeps waiting.
struct ClosingServer {
    address: SocketAddr,
    task: JoinHandle<()>,
}

impl ClosingServer {
    async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await;
        let listener = listener.expect("a free port");
        let address = listener.local_addr().expect("an address");
        let task = tokio::spawn(async move { while listener.accept().await.is_ok() {} });
        Self { address, task }
    }
}

impl Drop for ClosingServer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Grows a cluster to four nodes and takes two of them away again.
pub(crate) async fn facts() -> RecordedFacts {
    let silent = ClosingServer::start().await;
    let mut cluster = Cluster::builder().nodes(4).prepare().await;
    let mut answers = Answers::default();
    for node in cluster.nodes() {
        answers.know(node);
    }
    // The fourth node starts as a separate cluster.
    for index in [0, 3] {
        cluster[index].start().await;
    }
    for index in [1, 2] {
        cluster[index].add_args(["-join", &silent.address.to_string()]);
        cluster[index].spawn();
    }
    grow(&mut cluster, &mut answers).await;
    cluster.assert_converged().await;
    settled(&cluster, &mut answers).await;
    hand_over(&cluster, &mut answers).await;
    shrink(&cluster, &mut answers).await;
    answers.into_facts()
}

/// Returns a predicate that matches a status class, such as 2 for 2xx.
fn is(class: u16) -> impl Fn(&Response) -> bool {
    move |response| response.status / 100 == class
}

async fn grow(cluster: &mut Cluster, answers: &mut Answers) {
    // Until it is a member, a node reports that it is starting.
    let starts = ("GET /api/status", "", "");
    answers.ask_until(&cluster[1], starts, is(5)).await;
    answers.ask_all(&cluster[1], WHILE_IT_STARTS).await;
    let add = (
        "POST /api/cluster/members",
        "",
        r#"{"name":"node1","http":"{node1}","raft":"{node1-raft}"}"#,
    );
    answers.ask_until(&cluster[0], add, is(2)).await;
    cluster[1].wait_ready().await;
    let add = (
        "POST /join",
        "",
        r#"{"id":"node2","raftAddr":"{node2-raft}","httpAddr":"{node2}"}"#,
    );
    answers.ask_until(&cluster[0], add, is(2)).await;
    cluster[2].wait_ready().await;
    let move_in = ("POST /cluster/join", "", r#"{"Peers":["{node0}"]}"#);
    answers.ask_until(&cluster[3], move_in, is(2)).await;
    cluster.wait_voters(4).await;
    for refused in NOT_ADDED {
        answers.ask_until(&cluster[0], *refused, is(4)).await;
    }
}

const WHILE_IT_STARTS: &[RequestSpec] = &[
    ("GET /readyz", "", ""),
    ("GET /api/cluster/here", "", ""),
    ("GET /metrics", "", ""),
];

const NOT_ADDED: &[RequestSpec] = &[
    (
        "POST /api/cluster/members",
        "",
        r#"{"name":"n","http":"nowhere","raft":"nowhere"}"#,
    ),
    (
        "POST /api/cluster/members",
        "",
        r#"{"name":"node2","http":"{node2}","raft":"{node2-raft}"}"#,
    ),
    (
        "POST /api/cluster/members",
        "",
        r#"{"name":"other","http":"{node2}","raft":"{node2-raft}"}"#,
    ),
];

/// Merges all nodes' responses, so that the result does not depend on which node leads.
async fn settled(cluster: &Cluster, answers: &mut Answers) {
    for target in ["/api/status", "/api/cluster", "/api/info"] {
        answers.ask_each(cluster.nodes(), target).await;
    }
    let nodes: Vec<_> = cluster.nodes().iter().collect();
    answers.note("metrics of several nodes", metrics::of(&nodes).await);
    answers.note("GET /api/cluster/changes", changes(&cluster[0]).await);
}

/// Returns the shape of the founder's list of changes, without outages, which not every run has.
async fn changes(founder: &TestNode) -> Value {
    const KINDS: [&str; 2] = ["leader", "member"];
    wait_for("a change of each kind", SOON, async || {
        let response = founder.get("/api/cluster/changes").await;
        let mut timeline = response.expect_status(200).json();
        let changes = timeline["changes"].as_array_mut().expect("changes");
        changes.retain(|change| KINDS.iter().any(|kind| change["kind"] == *kind));
        let has = |kind| changes.iter().any(|change| change["kind"] == kind);
        if !KINDS.into_iter().all(has) {
            return Err(timeline.to_string());
        }
        Ok(json!({"json": Shape::of(&timeline).to_json()}))
    })
    .await
}

async fn hand_over(cluster: &Cluster, answers: &mut Answers) {
    let to = |to: &'static str| ("POST /api/cluster/transfer", "", to);
    for target in [r#"{"to":"absent"}"#, r#"{"to":1}"#] {
        let refused = answers.ask_until(&cluster[0], to(target), is(4));
        refused.await;
    }
    let events = Request::get("/api/events?since=0&types=leader,member");
    let mut events = EventStream::expect_open(&cluster[0].http_address(), &events).await;
    let leads = answers.ask_until(&cluster[0], to(r#"{"to":"node1"}"#), is(2));
    leads.await;
    let names_leader = |event: &Event| event.name == "leader" && event.json()["leader"].is_string();
    let told = events.expect_until("the new leader", SOON, names_leader);
    let mut told = told.await;
    told.retain(|event| event.name != "hello");
    answers.note("events of several nodes", shapes(&told));
    cluster.leader().await;
    for redirected in REDIRECTED {
        answers.ask_until(&cluster[0], *redirected, is(3)).await;
    }
    for (line, class) in [
        ("POST /api/cluster/transfer?from=node2", 4),
        ("POST /api/cluster/transfer?from=node1", 2),
    ] {
        let transfer = (line, "", r#"{"to":"node1"}"#);
        answers.ask_until(&cluster[0], transfer, is(class)).await;
    }
}

const REDIRECTED: &[RequestSpec] = &[
    ("PUT /api/keys/a?redirect=true", "", "1"),
    ("GET /api/keys/a?redirect=true", "", ""),
    ("POST /key?redirect=true", "", r#"{"a":"1"}"#),
];

async fn shrink(cluster: &Cluster, answers: &mut Answers) {
    let node = &cluster[0];
    answers.keep("node3-id", &cluster[3].status().await["id"]);
    for (ask, class) in REMOVALS {
        answers.ask_until(node, *ask, is(*class)).await;
    }
    let leave = ("POST /cluster/leave", "", "");
    answers.ask_until(&cluster[2], leave, is(2)).await;
}

/// Promotion and removal requests with their expected status class. They are retried, because a
/// membership change in progress causes 409.
const REMOVALS: &[(RequestSpec, u16)] = &[
    (
        (
            "POST /api/cluster/members/node2/promote?dry_run=true",
            "",
            "",
        ),
        2,
    ),
    (("POST /api/cluster/members/absent/promote", "", ""), 4),
    (
        ("DELETE /api/cluster/members/node3?dry_run=true", "", ""),
        2,
    ),
    (
        ("POST /api/cluster/members/node3/promote?id=999", "", ""),
        4,
    ),
    (("DELETE /api/cluster/members/node3?id=999", "", ""), 4),
    (
        (
            "DELETE /api/cluster/members/node3?id={node3-id}&dry_run=true",
            "",
            "",
        ),
        2,
    ),
    (("DELETE /api/cluster/members/node3?when=now", "", ""), 4),
    (("DELETE /api/cluster/members/node3", "", ""), 2),
    (("DELETE /api/cluster/members/absent", "", ""), 4),
];
