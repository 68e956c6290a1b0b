//! Request ids while leaders change, links are cut and answers are lost.

use std::time::Duration;

use conclave_tests::api::requests::{assert_withdrawn, look_up, settle};
use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::http::assert_problem;
use conclave_tests::load::repeats::{
    SentWrite, assert_repeated, assert_same_outcome, send_every_kind, under,
};
use conclave_tests::{Cluster, Links, Request, Response, TestNode, Writers, wait_for};

/// Timeout for enough writes to trigger a log purge, on a busy machine.
const WRITTEN_WITHIN: Duration = Duration::from_secs(120);

/// Starts three nodes whose links can be cut.
async fn linked() -> (Cluster, Links) {
    let cluster = Cluster::builder().links().start().await;
    let links = cluster.links();
    (cluster, links)
}

/// Makes a node connect to the leader now, which is impossible once the link is cut.
async fn connect(node: &TestNode) {
    let written = node.put("/api/keys/connected", "1").await;
    let written = written.expect_status(201);
    assert_eq!(written.expect_header("conclave-forwarded"), "true");
}

async fn new_leader(cluster: &Cluster, among: &[usize]) {
    wait_for("another leader", RECOVERED_WITHIN, async || {
        let mut roles = Vec::new();
        for &index in among {
            roles.push(cluster[index].try_status().await?["role"].clone());
        }
        if roles.iter().any(|role| role == "leader") {
            Ok(())
        } else {
            Err(format!("{roles:?}"))
        }
    })
    .await;
}

/// Repeats all requests at each running node.
async fn assert_repeated_everywhere(cluster: &Cluster, sent: &[SentWrite]) {
    for node in cluster.nodes().iter().filter(|node| node.is_started()) {
        cluster.assert_converged().await;
        assert_repeated(node, sent).await;
    }
    cluster.assert_converged().await;
}

/// Checks that a write's outcome is unknown, and returns its request id.
fn assert_unclear(answer: &Response) -> String {
    assert_problem(answer, 504, "outcome_unknown");
    let body = answer.json();
    assert_eq!(body["applied"], "unknown", "{answer:?}");
    let id = body["request_id"].as_str().unwrap_or_default();
    assert_eq!(answer.expect_header("conclave-request-id"), id);
    id.to_owned()
}

#[tokio::test]
async fn a_repetition_gets_its_first_outcome_at_any_node_and_after_any_change_of_leaders() {
    let mut cluster = Cluster::start().await;
    let sent = send_every_kind(&cluster[0], "first").await;
    assert_repeated_everywhere(&cluster, &sent).await;

    let old = cluster.leader().await;
    cluster[old]
        .post("/api/cluster/transfer", "")
        .await
        .expect_status(200);
    let leader = cluster.leader().await;
    assert_ne!(leader, old);
    assert_repeated_everywhere(&cluster, &sent).await;

    cluster[leader].kill();
    let next = cluster.leader().await;
    assert_ne!(next, leader);
    assert_repeated_everywhere(&cluster, &sent).await;
    cluster[leader].start().await;
    cluster.restart_all().await;
    assert_repeated_everywhere(&cluster, &sent).await;
}

#[tokio::test]
async fn a_node_that_came_by_snapshot_knows_the_first_outcomes() {
    let flags = ["-snapshot-log-keep", "100"];
    let mut cluster = Cluster::builder().nodes(1).args(&flags).start().await;
    let sent = send_every_kind(&cluster[0], "first").await;
    settle(&cluster[0], "never").await;
    let last = cluster[0].status_number("last_log_index").await;
    let writers = Writers::start(&cluster.addresses(), 64);
    writers.wait_acknowledged(200, WRITTEN_WITHIN).await;
    drop(writers.stop().await);
    cluster[0]
        .post("/api/cluster/snapshot", "")
        .await
        .expect_status(200);
    wait_for("the log is purged", RECOVERED_WITHIN, async || {
        let status = cluster[0].try_status().await?;
        let purged = status["purged_index"].as_u64();
        if purged > Some(last) {
            Ok(())
        } else {
            Err(status.to_string())
        }
    })
    .await;

    let new = cluster.add_node();
    let first = cluster[0].http_address();
    cluster[new].add_args(["-join", &first]);
    cluster[new].start().await;
    cluster.wait_voters(2).await;
    cluster.assert_converged().await;
    // The new node has built no snapshot, so it must have received this one.
    assert!(cluster[new].status_number("snapshot_index").await > last);
    assert_repeated_everywhere(&cluster, &sent).await;
    let to = format!(r#"{{"to": "{}"}}"#, cluster[new].name());
    let transferred = cluster[0].post("/api/cluster/transfer", &to).await;
    transferred.expect_status(200);
    assert_eq!(cluster.leader().await, new);
    assert_repeated_everywhere(&cluster, &sent).await;
    let write = under("never", Request::put("/api/keys/never", "1"));
    assert_withdrawn(&cluster[new].send(&write).await, "never");

    cluster.restart_all().await;
    assert_repeated_everywhere(&cluster, &sent).await;
}

#[tokio::test]
async fn a_write_whose_answer_was_cut_off_is_settled_as_applied() {
    let (cluster, links) = linked().await;
    let leader = cluster.leader().await;
    let followers = cluster.followers().await;
    let (away, other) = (&cluster[followers[0]], &cluster[followers[1]]);
    connect(away).await;
    // The leader commits the writes with the other follower, but its responses to `away` are
    // blocked.
    links.cut(leader, followers[0]);
    let write = under("cut-off", Request::put("/api/keys/a", "1"));
    let nameless = Request::put("/api/keys/b", "1");
    let (named, unnamed) = tokio::join!(away.send(&write), away.send(&nameless));
    assert_eq!(assert_unclear(&named), "cut-off");
    for (key, id) in [("a", "cut-off".to_owned()), ("b", assert_unclear(&unnamed))] {
        let found = look_up(other, &id).await;
        let settled = settle(other, &id).await;
        assert_eq!(settled["status"], "applied", "{settled}");
        assert_eq!(settled["outcome"]["status"], 201, "{settled}");
        assert_eq!(found, settled, "lookup and settlement differ");
        let read = other.get(&format!("/api/keys/{key}?consistent")).await;
        let revision = read.expect_status(200).expect_number("conclave-revision");
        let etag = format!("\"{}\"", settled["outcome"]["revision"]);
        let key = other.get(&format!("/api/keys/{key}?consistent")).await;
        assert_eq!(key.expect_header("etag"), etag, "at revision {revision}");
    }

    let again = other.send(&write).await.expect_status(201);
    assert_eq!(again.expect_header("conclave-replayed"), "true");
    links.heal();
    cluster.assert_converged().await;
    let sent = SentWrite {
        id: "cut-off".to_owned(),
        request: write,
        first: again,
    };
    for node in cluster.nodes() {
        assert_same_outcome(&sent, &node.send(&sent.request).await);
        assert_eq!(settle(node, "cut-off").await["status"], "applied");
    }
}

#[tokio::test]
async fn a_write_that_is_still_on_its_way_when_it_is_withdrawn_is_never_applied() {
    let (cluster, links) = linked().await;
    let leader = cluster.leader().await;
    let followers = cluster.followers().await;
    let (away, other) = (&cluster[followers[0]], &cluster[followers[1]]);
    connect(away).await;
    // The follower's messages to the leader are held back; the reverse direction still works.
    links.cut(followers[0], leader);
    let withdrawn = under("withdrawn", Request::put("/api/keys/a", "1"));
    let late = under("late", Request::put("/api/keys/b", "1"));
    let (first, second) = tokio::join!(away.send(&withdrawn), away.send(&late));
    assert_eq!(assert_unclear(&first), "withdrawn");
    assert_eq!(assert_unclear(&second), "late");
    assert_eq!(look_up(other, "withdrawn").await["status"], "unknown");
    let settled = settle(other, "withdrawn").await;
    assert_eq!(settled["status"], "not_applied", "{settled}");

    let before = cluster[leader].status_number("last_log_index").await;
    links.heal();
    // Both delayed writes now arrive. The write that was not withdrawn is the control.
    wait_for("the late writes arrive", RECOVERED_WITHIN, async || {
        let index = cluster[leader].try_status().await?["last_log_index"].clone();
        let read = other.get("/api/keys/b?consistent").await;
        if index.as_u64() >= Some(before + 2) && read.status == 200 {
            Ok(())
        } else {
            Err(format!("{index} after {before}: {read:?}"))
        }
    })
    .await;
    cluster.assert_converged().await;
    for node in cluster.nodes() {
        let read = node.get("/api/keys/a?level=stale").await;
        assert_problem(&read, 404, "key_not_found");
        assert_eq!(look_up(node, "withdrawn").await, settled);
        assert_eq!(settle(node, "withdrawn").await, settled);
        assert_withdrawn(&node.send(&withdrawn).await, "withdrawn");
        assert_eq!(settle(node, "late").await["status"], "applied");
    }
    assert_eq!(other.get("/api/keys/a?consistent").await.status, 404);
    cluster.assert_converged().await;
}

#[tokio::test]
async fn what_an_isolated_leader_proposed_is_settled_by_the_majority() {
    let (cluster, links) = linked().await;
    let old = cluster.leader().await;
    let followers = cluster.followers().await;
    let other = &cluster[followers[0]];
    links.isolate(old);
    let proposed = cluster[old].status_number("last_log_index").await;
    let withdrawn = under("withdrawn", Request::put("/api/keys/a", "1"));
    let dropped = under("dropped", Request::put("/api/keys/b", "1"));
    let settling = async {
        new_leader(&cluster, &followers).await;
        settle(other, "withdrawn").await
    };
    // Settle the id on the new leader while the old leader still waits for a quorum.
    let (first, second, settled) = tokio::join!(
        cluster[old].send(&withdrawn),
        cluster[old].send(&dropped),
        settling
    );
    assert_eq!(assert_unclear(&first), "withdrawn");
    assert_eq!(assert_unclear(&second), "dropped");
    assert_eq!(settled["status"], "not_applied", "{settled}");
    let appended = cluster[old].status_number("last_log_index").await;
    assert!(
        appended >= proposed + 2,
        "the old leader did not append both writes"
    );

    links.heal();
    cluster.assert_converged().await;
    for node in cluster.nodes() {
        assert_eq!(node.get("/api/keys/a?level=stale").await.status, 404);
        assert_eq!(look_up(node, "withdrawn").await, settled);
        assert_withdrawn(&node.send(&withdrawn).await, "withdrawn");
    }
    // The unsettled write was discarded with the old leader's log and may be retried.
    assert_eq!(look_up(&cluster[old], "dropped").await["status"], "unknown");
    let again = cluster[old].send(&dropped).await.expect_status(201);
    assert_eq!(again.header("conclave-replayed"), None, "{again:?}");
    cluster.assert_converged().await;
}
