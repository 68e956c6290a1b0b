//! Locks under contention and faults: fencing still works when clients or nodes pause, stop or
//! crash.
//!
//! CI runs 100 grants and 50 vanishing holders; `CONCLAVE_TEST_TIER=full` runs 1,000 and 500.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::http::assert_problem;
use conclave_tests::load::lock_contenders::{Contenders, Contest, judge};
use conclave_tests::report::measured;
use conclave_tests::settings::{rounds, seed};
use conclave_tests::spread::Spread;
use conclave_tests::sse::Subscription;
use conclave_tests::wait::before_retry;
use conclave_tests::watch::ReferenceLog;
use conclave_tests::{Client, Cluster, Random, Request, TestNode, wait_for};

/// Number of times the leader is killed.
const KILLS: usize = 3;
/// Longest time for the grants between two kills.
const GRANTED_WITHIN: Duration = Duration::from_secs(120);
const ENDED_WITHIN: Duration = Duration::from_secs(30);
/// TTL of a holder that vanishes. Its claim may outlive the TTL by `LATE`.
const TTL: Duration = Duration::from_secs(2);
const LATE: Duration = Duration::from_secs(3);
/// Number of concurrent holders, each with its own lock.
const AT_ONCE: usize = 25;

#[tokio::test]
async fn a_token_that_is_too_old_never_writes() {
    let seed = seed();
    let mut cluster = Cluster::start().await;
    let addresses: Vec<_> = cluster.nodes().iter().map(TestNode::http_address).collect();
    let contest = Contest {
        addresses: addresses.clone(),
        lock: "fence".to_owned(),
        guarded: "fence-guarded".to_owned(),
        cell: cluster.folder().join("cell"),
        ttl: Duration::from_secs(1),
        limits: vec![1],
        contenders: 20,
        processes: 6,
        program: PathBuf::from(env!("CARGO_BIN_EXE_conclave-contender")),
        seed,
    };
    let contenders = Contenders::start(&contest);
    let grants = rounds(100, 1_000);
    for kill in 1..=KILLS {
        contenders
            .wait_grants(kill * grants / (KILLS + 1), GRANTED_WITHIN)
            .await;
        let leader = cluster.leader().await;
        cluster[leader].kill();
        let now = contenders.grants();
        contenders.wait_grants(now + 5, RECOVERED_WITHIN).await;
        cluster[leader].start().await;
    }
    contenders.wait_grants(grants, GRANTED_WITHIN).await;
    contenders.wait_lapse(GRANTED_WITHIN).await;
    let (entries, stops) = contenders.finish(ENDED_WITHIN).await;

    cluster.assert_converged().await;
    let end = cluster[0].put("/api/keys/end", "x").await.json()["revision"].as_u64();
    let canon = ReferenceLog::read(&addresses[0], end.expect("a revision")).await;
    let changes = canon.select(&Subscription::all().prefix("fence"));
    let fence = judge(&entries, &changes);
    measured(&format!(
        "{} contenders, {stops} stops, {KILLS} kills of the leader: {fence} (seed {seed})",
        contest.contenders
    ));
    assert!(fence.wrong.is_empty(), "{}", fence.wrong.join("\n"));
}

#[tokio::test]
async fn a_lock_whose_holder_is_gone_is_granted_to_the_next() {
    let mut random = Random::new(seed());
    let holders = rounds(50, 500);
    let cluster = Cluster::start().await;
    let addresses = cluster.addresses();
    let mut late = Vec::new();
    for first in (0..holders).step_by(AT_ONCE) {
        let losses = (first..holders.min(first + AT_ONCE)).map(|number| {
            let mut addresses = addresses.clone();
            addresses.rotate_left(number % 3);
            tokio::spawn(lose(number, addresses, Random::new(random.number())))
        });
        for loss in losses.collect::<Vec<_>>() {
            late.push(loss.await.expect("the waiter is granted the lock"));
        }
    }
    let late = Spread::of(late);
    measured(&format!(
        "{holders} holders gone without a word: the next one had the lock {late} after the TTL"
    ));
    assert!(late.longest() <= LATE, "{late}");
    cluster.assert_converged().await;
}

/// Stops renewing a lock that has a waiter. Returns how long after the TTL the waiter is granted
/// the lock, counting the TTL from the last acknowledgement.
async fn lose(number: usize, addresses: Vec<String>, mut random: Random) -> Duration {
    let target = format!("/api/locks/gone-{number}");
    let claim = |owner: &str, wait_ms: u64| {
        let ttl = TTL.as_millis();
        let body = format!(r#"{{"owner":"{owner}","ttl_ms":{ttl},"wait_ms":{wait_ms}}}"#);
        Request::post(&target, body)
    };
    let mut holder = Client::new(addresses[0].clone());
    let mut sent = Instant::now();
    let granted = holder.send(&claim("holder", 0)).await.expect("an answer");
    let mut acknowledged = Instant::now();
    let session = granted.expect_status(200).json()["session"].clone();

    let wanted = claim("next", 20_000);
    let mut next = Client::new(addresses[1].clone());
    let next = tokio::spawn(async move {
        let granted = next.send(&wanted).await.expect("an answer");
        granted.expect_status(200);
        Instant::now()
    });
    let renew = format!("{target}/renew");
    let renew = Request::post(&renew, format!(r#"{{"session":{session}}}"#));
    for _ in 0..random.below(4) {
        for _ in 0..1 + random.below(15) {
            before_retry().await;
        }
        sent = Instant::now();
        let renewed = holder.send(&renew).await.expect("an answer");
        renewed.expect_status(200);
        acknowledged = Instant::now();
    }
    drop(holder);
    let at = next.await.expect("the waiter does not panic");
    let held = at.duration_since(sent);
    assert!(held >= TTL, "the lock was gone after {held:?}");
    at.saturating_duration_since(acknowledged + TTL)
}

#[tokio::test]
async fn one_who_waits_learns_of_its_claim_also_without_a_leader() {
    let mut cluster = Cluster::start().await;
    let asked = cluster.leader().await;
    let held = cluster[asked].post("/api/locks/l", r#"{"ttl_ms":600000}"#);
    held.await.expect_status(200);
    let mut client = cluster[asked].client();
    let waits = tokio::spawn(async move {
        let claim = r#"{"ttl_ms":60000,"wait_ms":4000}"#;
        client.send(&Request::post("/api/locks/l", claim)).await
    });
    let look = Request::get("/api/locks/l?level=stale").header("Accept", "application/json");
    wait_for("a waiter in the queue", ENDED_WITHIN, async || {
        let lock = cluster[asked].send(&look).await.json();
        match lock["next"].as_array().map(Vec::len) {
            Some(1) => Ok(()),
            _ => Err(lock.to_string()),
        }
    })
    .await;
    for other in cluster.followers().await {
        cluster[other].kill();
    }
    let answer = waits.await.expect("no panic").expect("an answer");
    assert_problem(&answer, 423, "lock_held");
    assert!(answer.json()["lock"]["session"].is_string(), "{answer:?}");
}
