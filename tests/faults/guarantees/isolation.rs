//! Partitioned nodes: what they show meanwhile, and how they catch up.

use std::time::Duration;

use conclave_tests::api::watch::{open, put};
use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::http::assert_problem;
use conclave_tests::sse::{EventStream, Subscription};
use conclave_tests::{Cluster, Request, Writers, wait_for};

/// Allowance for delays in the harness on a busy machine.
pub(crate) const SLACK: Duration = Duration::from_millis(500);

#[tokio::test]
async fn an_isolated_leader_is_replaced_and_takes_over_what_it_missed() {
    let mut cluster = Cluster::builder().links().start().await;
    let links = cluster.links();
    let old = cluster.leader().await;
    let others = cluster.followers().await;
    let majority = cluster.addresses_of(&others);
    links.isolate(old);
    wait_for("another leader", RECOVERED_WITHIN, async || {
        for &index in &others {
            let status = cluster[index].try_status().await?;
            if status["role"] == "leader" {
                return Ok(());
            }
        }
        Err("none yet".to_owned())
    })
    .await;
    let missing_from = cluster[old].status_number("applied_index").await;
    let writers = Writers::start(&majority, 4);
    writers.wait_acknowledged(100, RECOVERED_WITHIN).await;
    let applied = cluster[old].status_number("applied_index").await;
    assert_eq!(applied, missing_from, "the isolated node applied entries");
    // The partition must survive a restart: the proxy identifies the node by its new process id.
    cluster[old].kill();
    cluster[old].spawn();
    writers.wait_acknowledged(100, RECOVERED_WITHIN).await;
    links.heal();
    cluster[old].wait_ready().await;
    let history = writers.stop().await;
    cluster.assert_converged().await;
    history.assert_kept(&cluster[old], "stale").await;
}

#[tokio::test]
async fn a_node_that_has_much_to_catch_up_on_shows_the_newest_at_consistent_or_nothing() {
    // More writes than can be replicated and applied before the leader's first response.
    const WRITES: usize = 200;
    let cluster = Cluster::builder().links().start().await;
    let leader = cluster.leader().await;
    let away = cluster.followers().await[0];
    cluster.links().isolate(away);
    let value = "v".repeat(48 << 10);
    let mut client = cluster[leader].client();
    for number in 0..WRITES {
        let request = Request::put(&format!("/api/keys/much/{number}"), value.as_bytes());
        let written = client.send(&request).await.expect("an answer");
        written.expect_status(201);
    }
    cluster.links().heal();
    let last = format!("/api/keys/much/{}?level=consistent", WRITES - 1);
    wait_for("the newest write", RECOVERED_WITHIN, async || {
        let read = cluster[away].get(&last).await;
        match read.status {
            200 => Ok(()),
            503 => Err(format!("{read:?}")),
            _ => panic!("older than what was acknowledged: {read:?}"),
        }
    })
    .await;
    cluster.assert_converged().await;
}

#[tokio::test]
async fn a_cut_off_node_serves_watches_and_history_only_to_clients_that_accept_old_data() {
    let cluster = Cluster::builder().links().start().await;
    let leader = &cluster[cluster.leader().await];
    let away = cluster.followers().await[0];
    let node = &cluster[away];
    let puts = Subscription::all().types(&["put"]);
    let mut stream = open(node, &puts.request()).await;
    stream.expect("hello", RECOVERED_WITHIN).await;
    cluster.links().isolate(away);
    let missed = put(leader, "w/missed", "x").await;

    stream.ended_within(RECOVERED_WITHIN).await.unwrap();
    let mut resumed = open(leader, &puts.after(stream.last_id())).await;
    let change = resumed.expect("put", RECOVERED_WITHIN).await.json();
    assert_eq!(change["revision"], missed);

    let refused = node.get("/api/events").await;
    assert_problem(&refused, 503, "no_leader");
    assert!(refused.text().contains("require_leader=false"));
    let mut stream = open(node, &puts.even_without_leader().request()).await;
    stream.expect("hello", RECOVERED_WITHIN).await;
    assert_problem(&node.get("/api/history").await, 503, "no_leader");
    node.get("/api/history?level=stale")
        .await
        .expect_status(200);
}

#[tokio::test]
async fn a_watcher_of_a_cut_off_leader_is_told_of_nothing_that_is_never_committed() {
    let cluster = Cluster::builder().links().start().await;
    let old = cluster.leader().await;
    let others = cluster.followers().await;
    let puts = Subscription::all().prefix("w/").types(&["put"]);
    let request = puts.even_without_leader().request();
    let mut stream = EventStream::expect_open(&cluster[old].http_address(), &request).await;
    stream.expect("hello", SLACK).await;
    cluster.links().isolate(old);
    let (lost, ()) = tokio::join!(cluster[old].put("/api/keys/w/lost", "x"), async {
        wait_for("a write elsewhere", RECOVERED_WITHIN, async || {
            let kept = cluster[others[0]].put("/api/keys/w/kept", "x").await;
            match kept.status {
                200 | 201 => Ok(()),
                _ => Err(format!("{kept:?}")),
            }
        })
        .await;
    });
    assert!(matches!(lost.status, 503 | 504), "{lost:?}");
    cluster.links().heal();
    cluster.assert_converged().await;
    cluster[old]
        .get("/api/keys/w/lost")
        .await
        .expect_status(404);
    let told = stream.expect("put", RECOVERED_WITHIN).await.json();
    assert_eq!(
        told["key"], "w/kept",
        "told of what was never there: {told}"
    );
}
