//! Runs Conclave's test clients, faults and checkers against etcd, to validate the harness.
//!
//! The checkers must accept etcd's linearizable operations and detect its stale serializable reads.
//! A violation at `consistent` is a bug in the harness or a known etcd bug; read the counterexample
//! to tell which. `cargo xtask etcd` installs etcd and runs this test.

use std::path::Path;

use conclave_tests::campaign::{System, find_stale_read};
use conclave_tests::etcd::{
    self, EtcdCluster, JsonClient, RandomCalls, RankedClient, ServedCluster,
};
use conclave_tests::linearizability::{self, SearchLimits};
use conclave_tests::report::measured;
use conclave_tests::settings::seed;

use crate::guarantees::etcd::{WATCHED_ANSWERS_A_SECOND, campaign, judge_with_watchers};

/// Required response rate. Allows for etcd's elections, which block clients for 1 to 2 s each.
const ANSWERS_A_SECOND: u64 = 400;

#[tokio::test]
#[ignore = "runs in `cargo xtask etcd`"]
async fn etcd_is_judged_as_its_documents_say() {
    let binary = etcd::binary().expect("etcd on PATH, which `cargo xtask etcd` installs");
    let seconds = 60;
    let seed = seed();
    consistent_reads_and_writes_are_linearizable(&binary, seconds, seed).await;
    serializable_reads_are_found_not_linearizable(&binary, seed).await;
    watches_that_resume_anywhere_lose_nothing(&binary, seconds.div_ceil(2), seed).await;
    random_calls_get_the_same_answers_from_conclave(&binary, seed).await;
}

async fn random_calls_get_the_same_answers_from_conclave(binary: &Path, seed: u64) {
    const CALLS: usize = 10_000;
    let (etcd, served) = (
        EtcdCluster::start(binary).await,
        ServedCluster::single().await,
    );
    let leader = &etcd.all_addresses()[etcd.leader().await];
    let mut theirs = RankedClient::new(JsonClient::new(leader)).await;
    let mut ours = RankedClient::new(served.client(0)).await;
    let mut calls = RandomCalls::new(seed);
    for number in 0..CALLS {
        let (name, body) = calls.next(theirs.present());
        let (answer, expected) = (ours.call(name, &body).await, theirs.call(name, &body).await);
        assert_eq!(answer, expected, "call {number}: {name} {body}");
    }
    measured(&format!(
        "etcd: {CALLS} random calls with {} revisions got Conclave's answers",
        ours.present()
    ));
}

async fn consistent_reads_and_writes_are_linearizable(binary: &Path, seconds: u64, seed: u64) {
    let mut etcd = EtcdCluster::start(binary).await;
    let campaign = campaign(seconds, ANSWERS_A_SECOND, seed);
    let record = campaign.run(&mut etcd).await;
    let checked = linearizability::check(&record.history, SearchLimits::default());
    measured(&format!("etcd: {record}; {checked}"));
    checked.assert_linearizable();
    record.assert_covered();
}

async fn serializable_reads_are_found_not_linearizable(binary: &Path, seed: u64) {
    let mut etcd = EtcdCluster::start(binary).await;
    let (record, found) = find_stale_read(&mut etcd, seed).await;
    measured(&format!("etcd: {record}; {found}"));
}

async fn watches_that_resume_anywhere_lose_nothing(binary: &Path, seconds: u64, seed: u64) {
    let mut etcd = EtcdCluster::start(binary).await;
    let campaign = campaign(seconds, WATCHED_ANSWERS_A_SECOND, seed);
    let summary = judge_with_watchers(&mut etcd, campaign, seconds, seed).await;
    measured(&format!("etcd: {summary}"));
}
