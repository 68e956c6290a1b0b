//! Checks client histories recorded under faults for linearizability.
//!
//! `CONCLAVE_TEST_SEED` replays the faults of a run. The full tier extends it.

use std::time::Duration;

use conclave_tests::Cluster;
use conclave_tests::campaign::{Campaign, Clocks, find_stale_read, pause_leaders};
use conclave_tests::faults::clocks::{self, FakedClocks};
use conclave_tests::linearizability::{self, CheckSummary, Counts, SearchLimits};
use conclave_tests::report::{measured, skipped};
use conclave_tests::settings;

#[expect(clippy::print_stdout, reason = "what a run did")]
fn report(text: &str) {
    println!("{text}");
}

#[tokio::test]
async fn consistent_reads_and_writes_are_linearizable_under_kills_pauses_and_cuts() {
    let seconds = settings::rounds(20, 600) as u64;
    let answers = usize::try_from(50_000 * seconds / 60).expect("a small number");
    let campaign = Campaign::new(settings::seed())
        .length(Duration::from_secs(seconds))
        .answers(answers);
    let mut cluster = Cluster::builder().links().start().await;
    let record = campaign.run(&mut cluster).await;
    let checked = linearizability::check(&record.history, SearchLimits::default());
    measured(&format!("{record}; {checked}"));
    checked.assert_linearizable();
    record.assert_covered();
}

#[tokio::test]
async fn a_campaign_with_stale_reads_is_found_not_linearizable() {
    let mut cluster = Cluster::start().await;
    let (record, found) = find_stale_read(&mut cluster, settings::seed()).await;
    report(&format!("{record}: {found}"));
}

/// Pauses leaders with reads at `level` pending, and checks the resulting history.
async fn freeze_leaders(
    cluster: &Cluster,
    level: &'static str,
    clocks: Clocks,
    pauses: usize,
) -> (Counts, CheckSummary) {
    let seed = settings::seeds(&[133_689_860_998_062])[0];
    let paused = pause_leaders(cluster, level, clocks, pauses, seed).await;
    let checked = linearizability::check(&paused.history, SearchLimits::default());
    let late = paused.late;
    report(&format!(
        "level {level}, clocks {clocks:?}, {pauses} pauses, late reads: {late}\n{checked}"
    ));
    cluster.assert_converged().await;
    (late, checked)
}

/// Repeatedly pauses a leader until the checker finds a violation.
///
/// # Panics
///
/// The checker finds no violation after several pauses.
async fn assert_caught(cluster: &Cluster, level: &'static str, clocks: Clocks) {
    const PAUSES: usize = 8;
    for _ in 0..PAUSES {
        let (_, checked) = freeze_leaders(cluster, level, clocks, 1).await;
        if let Some(found) = checked.violations.first() {
            report(found);
            return;
        }
    }
    panic!("nothing found at `{level}` with clocks {clocks:?} in {PAUSES} pauses");
}

#[tokio::test]
async fn a_thawed_leader_answers_no_default_read_from_before_its_pause() {
    /// Maximum attempts until a resumed leader answers a read that was sent during its pause.
    const ANSWERED_WITHIN: usize = 5;
    let pauses = settings::rounds(3, 200);
    let cluster = Cluster::start().await;
    for tries in 1.. {
        let (late, checked) = freeze_leaders(&cluster, "default", Clocks::Run, pauses).await;
        let stale = checked.violations.iter();
        let stale = stale.filter(|text| text.contains("a stale read")).count();
        measured(&format!(
            "{pauses} leaders frozen with reads at `default` waiting, and with clocks that run: {stale} stale \
             of {} answers, {} of them asked after newer writes; {checked}",
            checked.operations, late.answered
        ));
        checked.assert_linearizable();
        // Each late read was sent after a new leader had acknowledged newer writes.
        if late.answered > 0 {
            break;
        }
        assert!(tries < ANSWERED_WITHIN, "no late read was answered: {late}");
    }
    // Control: `stale` reads ignore the lease, so the checker must find outdated values.
    assert_caught(&cluster, "stale", Clocks::Run).await;
}

#[tokio::test]
async fn a_leader_whose_clock_stood_still_is_caught_at_default_and_safe_at_consistent() {
    let Some(library) = clocks::library(FakedClocks::All) else {
        skipped("a leader whose clock stands still needs libfaketime");
        return;
    };
    let cluster = Cluster::builder().links().clocks(&library).start().await;
    let (_, checked) = freeze_leaders(&cluster, "consistent", Clocks::StandStill, 1).await;
    checked.assert_linearizable();
    // The lease relies on running clocks. This clock stops, and the checker must detect the stale
    // read.
    assert_caught(&cluster, "default", Clocks::StandStillAlone).await;
}
