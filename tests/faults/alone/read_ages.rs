//! Nodes without a quorum refuse reads in time, and report the true age of their data.
//! `CONCLAVE_TEST_SEED` replays the faults.

use std::time::{Duration, Instant};

use conclave_tests::campaign::Nemesis;
use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::faults::plan::{Class, Schedule};
use conclave_tests::http::assert_is_problem;
use conclave_tests::load::observers::{ObservationKind::StaleRead, Observers, age_of, violations};
use conclave_tests::report::measured;
use conclave_tests::spread::Spread;
use conclave_tests::wait::before_retry;
use conclave_tests::{Cluster, Request, TestNode, settings, wait_for};

use crate::guarantees::isolation::SLACK;

/// Longest election timeout, which is the leader's lease.
const LEASE: Duration = Duration::from_millis(800);
/// Longest time until a `consistent` read at a node without a quorum is refused.
const REFUSED_WITHIN: Duration = Duration::from_secs(3);
/// How long a node is observed after it is partitioned.
const WATCHED: Duration = Duration::from_millis(4_500);
/// Allowed difference between the reported age and the clock.
const CLOCK_SLACK: Duration = Duration::from_millis(100);

#[tokio::test]
async fn a_cut_off_leader_refuses_what_needs_a_quorum_and_tells_its_age() {
    let cluster = Cluster::builder().links().alone().start().await;
    let leader = cluster.leader().await;
    let node = &cluster[leader];
    node.put("/api/keys/k", "before").await.expect_status(201);
    let cut = Instant::now();
    cluster.links().isolate(leader);
    let (worst, last_default, (), written) = tokio::join!(
        slowest_refusal(node, cut),
        last_default_answer(node, cut),
        assert_age_keeps_pace(node, cut),
        node.put("/api/keys/after", "the cut"),
    );
    println!(
        "consistent refused within {worst:?}, the last default read answered after {last_default:?}"
    );
    assert!(worst <= REFUSED_WITHIN, "{worst:?}");
    assert!(last_default <= LEASE + SLACK, "{last_default:?}");
    assert!(matches!(written.status, 503 | 504), "{written:?}");
    assert_is_problem(&written);

    cluster.links().heal();
    wait_for("a recent last contact", RECOVERED_WITHIN, async || {
        let response = stale(node, "k").await;
        match age_of(&response) {
            Some(age) if age < LEASE / 2 => Ok(()),
            age => Err(format!("{age:?}")),
        }
    })
    .await;
    cluster.assert_converged().await;
    if written.json()["applied"] == "no" {
        node.get("/api/keys/after?level=consistent")
            .await
            .expect_status(404);
    }
}

/// Repeats `consistent` reads while observing the node. Expects 503 and returns the highest
/// latency.
async fn slowest_refusal(node: &TestNode, cut: Instant) -> Duration {
    let mut worst = Duration::ZERO;
    let mut client = node.client();
    while cut.elapsed() < WATCHED {
        let began = Instant::now();
        let request = Request::get("/api/keys/k?level=consistent");
        let response = client.send(&request).await.expect("an answer");
        worst = worst.max(began.elapsed());
        assert_eq!(response.status, 503, "{response:?}");
        assert_is_problem(&response);
        assert_eq!(response.json()["applied"], "no", "{response:?}");
        before_retry().await;
    }
    worst
}

/// Repeats `default` reads while observing the node, expecting 200 or 503.
/// Returns the time from the cut to the last 200.
async fn last_default_answer(node: &TestNode, cut: Instant) -> Duration {
    let mut last = Duration::ZERO;
    let mut client = node.client();
    while cut.elapsed() < WATCHED {
        let request = Request::get("/api/keys/k?level=default");
        let response = client.send(&request).await.expect("an answer");
        match response.status {
            200 => last = cut.elapsed(),
            503 => assert_is_problem(&response),
            _ => panic!("{response:?}"),
        }
        before_retry().await;
    }
    last
}

async fn stale(node: &TestNode, key: &str) -> conclave_tests::Response {
    let response = node.get(&format!("/api/keys/{key}?level=stale")).await;
    let response = response.expect_status(200);
    assert_eq!(response.expect_header("conclave-consistency"), "stale");
    assert_eq!(response.expect_header("conclave-served-by"), node.name());
    let known = response.expect_header("conclave-known-leader") == "true";
    assert_eq!(known, response.header("conclave-leader").is_some());
    response
}

/// Repeats `stale` reads after the cut. Each must return 200, with an age that
/// grows in step with the clock.
async fn assert_age_keeps_pace(node: &TestNode, cut: Instant) {
    let mut first = None;
    let mut samples = 0;
    let mut longest = Duration::ZERO;
    while cut.elapsed() < WATCHED {
        let began = Instant::now();
        let response = stale(node, "k").await;
        let ended = Instant::now();
        let age = age_of(&response).unwrap_or_else(|| panic!("{}: {response:?}", node.name()));
        // After `SLACK`, messages in flight at the time of the cut have arrived.
        if began.duration_since(cut) >= SLACK {
            let (first_began, first_ended, first_age) = *first.get_or_insert((began, ended, age));
            let grown = age.checked_sub(first_age).expect("an age that grows");
            let least = began.saturating_duration_since(first_ended);
            let most = ended.duration_since(first_began);
            assert!(
                grown + CLOCK_SLACK >= least && grown <= most + CLOCK_SLACK,
                "{} grew by {grown:?} in {least:?} to {most:?}",
                node.name()
            );
            samples += 1;
            longest = most;
        }
        before_retry().await;
    }
    assert!(
        samples >= 10 && longest >= Duration::from_secs(3),
        "{samples} in {longest:?}"
    );
}

#[tokio::test]
async fn a_follower_of_a_cut_off_leader_tells_the_age_that_its_leader_has() {
    let cluster = Cluster::builder().nodes(5).links().alone().start().await;
    let leader = cluster.leader().await;
    let others = cluster.followers().await;
    let (&follower, majority) = others.split_first().expect("followers");
    cluster[leader]
        .put("/api/keys/k", "before")
        .await
        .expect_status(201);
    let index = cluster[leader].status_number("applied_index").await;
    cluster.wait_applied(index).await;
    let cut = Instant::now();
    cluster.links().partition(&[leader, follower], majority);
    tokio::join!(
        assert_age_keeps_pace(&cluster[leader], cut),
        assert_age_keeps_pace(&cluster[follower], cut),
    );
    // The node still receives the old leader's heartbeats, so a recent last contact proves nothing.
    let name = cluster[leader].name();
    wait_for("its leader's heartbeat", RECOVERED_WITHIN, async || {
        let status = cluster[follower].try_status().await?;
        let contact = status["leader_contact_age_ms"].as_u64();
        let hears = status["raft_leader"] == name && contact.is_some_and(|ms| ms < 1_000);
        if hears {
            Ok(())
        } else {
            Err(status.to_string())
        }
    })
    .await;
    cluster.links().heal();
    cluster.assert_converged().await;
}

/// One round of the faults under which reported ages are judged.
const FAULTS: [Class; 9] = [
    Class::PauseLeader,
    Class::PauseOther,
    Class::CutLeader,
    Class::CutLeader,
    Class::CutOther,
    Class::CutOther,
    Class::Slow,
    Class::Flaky,
    Class::Reset,
];

#[tokio::test]
async fn no_stale_read_is_older_than_it_says() {
    const CALM_READS: usize = 1_000;
    let goal = settings::rounds(settings::by_tier(5_000, 20_000), 200_000);
    let min_faults = settings::by_tier(1, 4) * FAULTS.len();
    let seed = settings::seed();
    let mut cluster = Cluster::builder().links().alone().start().await;
    cluster.links().seed(seed);
    let mut faults = Nemesis::default();
    let mut schedule = Schedule::new(seed, &FAULTS, (100, 500)).max_duration_ms(1_500);
    let clients = Observers::of_stale_reads(&cluster.addresses(), faults.is_unsettled.clone());
    let answered = || clients.counts(StaleRead).iter().sum::<usize>();
    wait_for("reads before any fault", RECOVERED_WITHIN, async || {
        (answered() >= CALM_READS)
            .then_some(())
            .ok_or_else(|| answered().to_string())
    })
    .await;
    let calm = Instant::now();
    // Continue until the run has covered the cases under test.
    while answered() < goal
        || clients.counts(StaleRead).iter().any(|it| *it <= goal / 10)
        || clients.acknowledged() <= goal as u64 / 40
        || faults.done.len() < min_faults
    {
        faults
            .perform(schedule.next().expect("an endless schedule"), &mut cluster)
            .await;
        assert!(
            faults.done.len() < min_faults + goal / 100,
            "only {} reads and {} writes",
            answered(),
            clients.acknowledged()
        );
    }
    let mut history = clients.stop().await;

    let reads = || history.iter().filter(|it| it.kind == StaleRead);
    let (count, silent) = (
        reads().count(),
        reads().filter(|it| it.age.is_none()).count(),
    );
    let calm_ages = Spread::of(reads().filter(|it| it.sent < calm).filter_map(|it| it.age));
    let wrong = violations(&history);
    measured(&format!(
        "{count} stale reads through {} faults: {silent} without an age, {} too old; ages before the faults: {calm_ages}",
        faults.done.len(),
        wrong.len()
    ));
    assert!(wrong.is_empty(), "seed {seed}: {}", wrong[0]);
    assert!(silent * 10 < count * 3);
    assert!(!settings::is_full() || calm_ages.percentile(99) <= Duration::from_millis(100));
    // Control: some reads were really old.
    history
        .iter_mut()
        .for_each(|it| it.age = Some(Duration::from_millis(200)));
    assert!(!violations(&history).is_empty());
    cluster.assert_converged().await;
}
