//! Change streams under faults and past the retained history. No event is lost,
//! duplicated or reordered, and every gap is reported.
//!
//! CI resumes 500 times; `CONCLAVE_TEST_TIER=full` 60,000 times.

use std::collections::BTreeMap;
use std::time::Duration;

use conclave_tests::api::key_history::{history, put, value_at};
use conclave_tests::campaign::{NODE_FAULTS, Nemesis, schedule};
use conclave_tests::http::assert_problem;
use conclave_tests::load::crowd;
use conclave_tests::load::watched_writes::{WatchedWrites, keys_below, wait_expired};
use conclave_tests::report::measured;
use conclave_tests::settings::{rounds, seed};
use conclave_tests::sse::{EventStream, SseItem, SseResponse, Subscription};
use conclave_tests::watch::{Break, ReferenceLog, Watcher, WatcherEntry, WatcherPlan, check};
use conclave_tests::{Cluster, Request, TestNode, wait_for};
use serde_json::{Value, json};

/// Interval between a client's writes, long enough for a busy machine to keep up.
const PACE: Duration = Duration::from_millis(20);
const WRITERS: usize = 4;
/// Timeout for the number of resumes that CI requires.
const RESUMED_WITHIN: Duration = Duration::from_secs(90);
const SOON: Duration = Duration::from_secs(5);
/// The checker reads every revision, and the full campaign writes more than a node keeps by default.
const WHOLE_HISTORY: [&str; 2] = ["-history-revisions", "10000000"];

/// Returns each watcher's subscription and disconnect behaviour.
fn plans(start: u64, seed: u64) -> Vec<WatcherPlan> {
    let all = Subscription::all;
    let asked = [
        ("all", all(), Break::Often),
        ("all to the end", all(), Break::Never),
        ("all, slowly", all(), Break::Slowly),
        ("a", all().prefix("a/"), Break::Often),
        ("b and c", all().prefix("b/").prefix("c/"), Break::Often),
        ("puts", all().types(&["put"]), Break::Often),
        (
            "deletes and expiries",
            all().types(&["delete", "expire"]),
            Break::Often,
        ),
        ("names", all().names_only(), Break::Often),
        ("one key", all().prefix("d/3"), Break::Often),
        ("nothing", all().prefix("e/"), Break::Often),
        (
            "c, snapshot fallback",
            all().prefix("c/").or_snapshot(),
            Break::Often,
        ),
        (
            "a and d, slowly",
            all().prefix("a/").prefix("d/"),
            Break::Slowly,
        ),
    ];
    WatcherPlan::each(asked, start, seed)
}

#[tokio::test]
async fn watchers_that_resume_anywhere_see_every_change_once_and_in_order() {
    let seed = seed();
    let builder = Cluster::builder().args(&WHOLE_HISTORY);
    let mut cluster = builder.links().start().await;
    let addresses: Vec<_> = cluster.nodes().iter().map(TestNode::http_address).collect();
    let start = cluster[0].status_number("revision").await;
    let _crowd = crowd::start(&addresses[..1]);
    let writers = WatchedWrites::start(&addresses, WRITERS, PACE, seed);
    let watchers = plans(start, seed).into_iter();
    let watchers: Vec<_> = watchers
        .map(|plan| Watcher::start(&addresses, plan))
        .collect();

    let wanted = rounds(500, 60_000) as u64;
    let (mut nemesis, round) = (Nemesis::default(), NODE_FAULTS.len());
    let resumed = || watchers.iter().map(Watcher::resumes).sum::<u64>();
    for event in schedule(seed, &NODE_FAULTS) {
        nemesis.perform(event, &mut cluster).await;
        if nemesis.done.len() >= round && resumed() >= wanted {
            break;
        }
        let limit = rounds(40, 400) * round;
        assert!(nemesis.done.len() < limit, "{} resumes", resumed());
    }
    Watcher::wait_resumes(&watchers, wanted, RESUMED_WITHIN).await;
    let written = writers.stop().await;
    cluster.leader().await;
    wait_expired("", &cluster[0]).await;
    let last = cluster[1].put("/api/keys/last", "x").await;
    let end = last.json()["revision"].as_u64().expect("a revision");
    let resumes = resumed();
    watchers.iter().for_each(|watcher| watcher.end_at(end));
    let mut logs = Vec::new();
    for watcher in watchers {
        logs.push(watcher.finish(end).await);
    }

    let canon = ReferenceLog::read(&addresses[0], end).await;
    for address in &addresses[1..] {
        assert!(
            canon == ReferenceLog::read(address, end).await,
            "{address} has a different history"
        );
    }
    let mut known = written;
    known.push(conclave_tests::watch::WriteIntent {
        effects: vec![("put", "last".to_owned(), Some("x".to_owned()))],
        revision: Some(end),
        refused: false,
    });
    let mut wrong = canon.against(&known);
    assert_same_state(&cluster[2], &canon, end).await;
    let mut delivered = 0;
    let mut gaps = 0;
    for log in &logs {
        let verdict = check(log, &canon, None);
        delivered += verdict.delivered;
        gaps += verdict.gaps;
        wrong.extend(verdict.violations);
    }
    measured(&format!(
        "{resumes} resumes of {} watchers through {} faults: {delivered} events of {} changes \
         delivered, {} violations, {gaps} announced gaps (seed {seed})",
        logs.len(),
        nemesis.done.len(),
        canon.changes(),
        wrong.len(),
    ));
    assert!(delivered >= rounds(1, 800_000), "only {delivered} events");
    let told: Vec<_> = wrong.iter().map(ToString::to_string).collect();
    assert!(told.is_empty(), "{}", told.join("\n"));
    cluster.assert_converged().await;
}

/// Reads every key that the reference log may contain.
async fn state_of(node: &TestNode) -> BTreeMap<String, Value> {
    let state = keys_below("", node).await;
    state.unwrap_or_else(|seen| panic!("{seen}"))
}

/// Checks that the node's state equals the replayed history.
async fn assert_same_state(node: &TestNode, canon: &ReferenceLog, revision: u64) {
    let state = state_of(node).await;
    let wanted = canon.state_at(revision);
    let names: Vec<_> = state.keys().map(String::as_str).collect();
    assert!(
        names.iter().copied().eq(wanted.keys().copied()),
        "{names:?}, not {wanted:?}"
    );
    for (name, record) in wanted {
        for field in ["value", "mod_revision", "create_revision", "version"] {
            assert_eq!(state[name][field], record[field], "{field} of {name}");
        }
    }
}

#[tokio::test]
async fn history_survives_the_end_of_every_node() {
    let mut cluster = Cluster::start().await;
    let addresses = cluster.addresses();
    let writers = WatchedWrites::start(&addresses, 2, Duration::from_millis(1), 1);
    wait_for(
        "two hundred writes",
        Duration::from_secs(20),
        async || match writers.acknowledged() {
            200.. => Ok(()),
            few => Err(few.to_string()),
        },
    )
    .await;
    let written = writers.stop().await;
    let newest = written.iter().filter_map(|write| write.revision).max();
    let newest = newest.expect("a write");
    cluster.wait_applied(newest).await;
    cluster.restart_all().await;
    cluster.leader().await;
    for address in &addresses {
        let canon = ReferenceLog::read(address, newest).await;
        let wrong = canon.against(&written);
        assert!(wrong.is_empty(), "{address}: {wrong:#?}");
    }
}

const KEPT: usize = 100;
/// Large enough that the history soon exceeds what a node keeps in memory.
const VALUE_BYTES: usize = 32 << 10;

/// Starts a node that retains only 100 revisions and writes many more. Returns
/// the cluster and the written revisions. The first two write `changed` and `untouched`, and the
/// last writes `changed` again.
async fn forgetful() -> (Cluster, Vec<u64>) {
    let kept = KEPT.to_string();
    let builder = Cluster::builder().nodes(1);
    let cluster = builder.args(&["-history-revisions", &kept]).start().await;
    let mut client = cluster[0].client();
    let mut revisions = Vec::new();
    for key in ["changed", "untouched"] {
        revisions.push(put(&cluster[0], key, "old").await);
    }
    for number in 0..8 * KEPT {
        let key = format!("/api/keys/k/{}", number % 7);
        let written = client
            .send(&Request::put(&key, "v".repeat(VALUE_BYTES)))
            .await;
        let body = written.expect("an answer").json();
        revisions.push(body["revision"].as_u64().expect("a revision"));
    }
    revisions.push(put(&cluster[0], "changed", "new").await);
    let first_read = format!("/api/keys/changed?revision={}", revisions[0]);
    wait_for(
        "old changes are gone",
        Duration::from_secs(30),
        async || {
            let oldest = cluster[0].status_number("oldest_revision").await;
            // Streams follow the history's limit with a delay.
            let read = cluster[0].get(&first_read).await;
            if read.status == 410 && read.json()["oldest"] == oldest {
                Ok(())
            } else {
                Err(format!("the oldest is {oldest} of {revisions:?}"))
            }
        },
    )
    .await;
    (cluster, revisions)
}

#[tokio::test]
async fn what_is_older_than_the_history_kept_is_refused_to_streams_and_reads() {
    let (cluster, revisions) = forgetful().await;
    let address = cluster[0].http_address();
    let opened = EventStream::open(&address, &Subscription::all().since(revisions[0])).await;
    let Ok(SseResponse::Refused(answer)) = opened else {
        panic!("{opened:?}");
    };
    assert_problem(&answer, 410, "revision_gone");
    let body = answer.json();
    let oldest = body["oldest"].as_u64().expect("the oldest revision");
    assert!(
        body["revision"].as_u64() >= revisions.last().copied(),
        "{body}"
    );
    assert!(
        oldest > revisions[0] && oldest <= revisions[revisions.len() - KEPT],
        "{body}"
    );
    assert_eq!(cluster[0].status_number("oldest_revision").await, oldest);
    // The history is complete from the oldest retained revision.
    let first = revisions.partition_point(|revision| *revision < oldest);
    let mut stream =
        EventStream::expect_open(&address, &Subscription::all().since(oldest - 1)).await;
    for revision in &revisions[first..] {
        let put = stream.expect("put", SOON).await.json();
        assert_eq!(put["revision"], *revision);
    }
    // The revision before the oldest has been compacted.
    let opened = EventStream::open(&address, &Subscription::all().since(oldest - 2)).await;
    assert!(
        matches!(&opened, Ok(SseResponse::Refused(answer)) if answer.status == 410),
        "{opened:?}"
    );
    assert_versions_are_gone(&cluster[0], revisions[0]).await;
}

async fn assert_versions_are_gone(node: &TestNode, first: u64) {
    let gone = node
        .get(&format!("/api/keys/changed?revision={first}"))
        .await;
    assert_problem(&gone, 410, "revision_gone");
    let oldest = gone.json()["oldest"].as_u64().expect("the oldest revision");
    assert!(oldest > first, "{gone:?}");
    assert_eq!(
        value_at(node, "changed", oldest).await.as_deref(),
        Some("old")
    );
    let restore = format!("/api/keys/changed?restore={first}");
    assert_problem(&node.post(&restore, "").await, 410, "revision_gone");
    assert_eq!(history(node, "changed").await["complete"], false);
    // An existing key is found even when none of its history is kept.
    let untouched = history(node, "untouched").await;
    assert_eq!(untouched["versions"], json!([]));
    assert_eq!(untouched["complete"], false);
    let never = node.get("/api/keys/never?history=true").await;
    assert_problem(&never, 404, "key_not_found");
}

#[tokio::test]
async fn the_state_comes_instead_of_a_history_that_is_no_longer_kept() {
    let (cluster, revisions) = forgetful().await;
    let node = &cluster[0];
    let lock = r#"{"owner":"o","ttl_ms":60000,"wait_ms":0}"#;
    let granted = node
        .post("/api/locks/k%2Flock", lock)
        .await
        .expect_status(200);
    let asked = Subscription::all().prefix("k/").or_snapshot();
    let mut stream =
        EventStream::expect_open(&node.http_address(), &asked.since(revisions[0])).await;
    let events = stream
        .expect_until("synced", SOON, |event| event.name == "synced")
        .await;
    let names: Vec<_> = events.iter().map(|event| event.name.as_str()).collect();
    assert_eq!(&names[..2], ["hello", "reset"], "{names:?}");
    let state = &events[2..events.len() - 1];
    let puts: BTreeMap<_, _> = state
        .iter()
        .filter(|event| event.name == "put")
        .map(|event| {
            let body = event.json();
            assert!(event.id.is_none() && body["snapshot"] == true, "{event:?}");
            let record = body["record"].clone();
            (body["key"].as_str().unwrap_or_default().to_owned(), record)
        })
        .collect();
    for (name, record) in keys_below("k/", node).await.expect("the keys") {
        assert_eq!(
            puts[&name]["mod_revision"], record["mod_revision"],
            "{name}"
        );
    }
    assert_eq!(puts.len(), 7, "{puts:?}");
    let locks: Vec<_> = state.iter().filter(|event| event.name == "lock").collect();
    assert_eq!(locks.len(), 1, "{state:?}");
    assert_eq!(locks[0].json()["token"], granted.json()["token"]);
    let synced = &events[events.len() - 1];
    assert_eq!(synced.id, Some(synced.json()["revision"].to_string()));
    let next = node.put("/api/keys/k/next", "x").await.json()["revision"].clone();
    let put = stream.expect("put", SOON).await;
    assert_eq!(
        (&put.json()["revision"], put.id),
        (&next, Some(next.to_string()))
    );
}

#[tokio::test]
async fn a_watcher_keeps_its_stream_while_the_node_waits_long_to_join() {
    let mut cluster = Cluster::builder().nodes(2).prepare().await;
    let [first, joining] = [0, 1].map(|index| cluster[index].http_address());
    cluster[1].add_args(["-join", &first]);
    cluster[1].spawn();
    let all = Subscription::all().even_without_leader();
    let request = all.since(0);
    let open = async || match EventStream::open(&joining, &request).await {
        Ok(SseResponse::Stream(stream)) => Ok(stream),
        other => Err(format!("{other:?}")),
    };
    let mut stream = wait_for("a waiting stream", SOON, open).await;
    let mut plans = WatcherPlan::each([("all", all, Break::Never)], 0, seed());
    let watcher = Watcher::start(&[joining], plans.remove(0));
    // Longer than a watcher tolerates silence on a running stream.
    let item = stream.next(Duration::from_secs(13)).await;
    assert!(matches!(item, SseItem::Silence), "{item:?}");

    cluster[0].start().await;
    let log = watcher.finish(1).await;
    assert!(
        matches!(log.entries[1].entry, WatcherEntry::Message(_)),
        "{log:?}"
    );
}
