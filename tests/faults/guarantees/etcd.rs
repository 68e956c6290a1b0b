//! A campaign with watchers, for etcd and for Conclave's etcd API.

use std::time::Duration;

use conclave_tests::campaign::{Campaign, System};
use conclave_tests::etcd::{self, EtcdCluster};
use conclave_tests::faults::plan::Class;
use conclave_tests::linearizability::{self, SearchLimits};
use conclave_tests::sse::Subscription;
use conclave_tests::watch::{Break, Watcher, WatcherPlan, WriteIntent, check};

/// Required response rate while every change is also sent to all watchers.
pub(crate) const WATCHED_ANSWERS_A_SECOND: u64 = 150;
/// Required number of watch reconnections per minute.
const RESUMES_A_MINUTE: u64 = 200;
/// Extra time after the faults for the watchers to reach the required number of reconnections.
const RESUMED_WITHIN: Duration = Duration::from_secs(90);
const KINDS: [Class; 4] = [
    Class::KillLeader,
    Class::KillOther,
    Class::PauseLeader,
    Class::PauseOther,
];

pub(crate) fn campaign(seconds: u64, answers_a_second: u64, seed: u64) -> Campaign {
    let answers = usize::try_from(answers_a_second * seconds).expect("a small number");
    Campaign::new(seed)
        .kinds(&KINDS)
        .length(Duration::from_secs(seconds))
        .answers(answers)
}

/// Returns each watcher's subscription and disconnect behaviour. A campaign's
/// keys are numbered and prefixed with its random seed.
fn plans(seed: u64) -> Vec<WatcherPlan> {
    let all = Subscription::all;
    let ones = format!("c/{seed:x}/1");
    let asked = [
        ("all", all(), Break::Often),
        ("all to the end", all(), Break::Never),
        ("all, slowly", all(), Break::Slowly),
        ("all, with absences", all(), Break::Away),
        ("puts", all().types(&["put"]), Break::Often),
        ("deletes", all().types(&["delete"]), Break::Often),
        ("some keys", all().prefix(&ones), Break::Often),
    ];
    WatcherPlan::each(asked, 0, seed)
}

/// Runs a campaign beside watchers, applies both checkers, and returns a summary.
pub(crate) async fn judge_with_watchers(
    etcd: &mut impl System,
    campaign: Campaign,
    seconds: u64,
    seed: u64,
) -> String {
    let addresses = etcd.all_addresses();
    let plans = plans(seed);
    let start = |plan: &WatcherPlan| {
        Watcher::start_speaking(EtcdCluster::DIALECT, &addresses, plan.clone())
    };
    let watchers: Vec<_> = plans.iter().map(start).collect();
    let record = campaign.run(etcd).await;
    let wanted = RESUMES_A_MINUTE * seconds / 60;
    Watcher::wait_resumes(&watchers, wanted, RESUMED_WITHIN).await;
    let resumes: u64 = watchers.iter().map(Watcher::resumes).sum();

    // The clients have stopped, so their newest write is the last revision.
    let written = WriteIntent::of(&record.history);
    let end = written.iter().filter_map(|write| write.revision).max();
    let end = end.expect("a write");
    let canon = etcd::canon(&addresses[0], end).await;
    for address in &addresses[1..] {
        assert!(
            canon == etcd::canon(address, end).await,
            "{address} has a different history"
        );
    }
    let mut wrong = canon.against(&written);
    let mut delivered = 0;
    for (watcher, plan) in watchers.into_iter().zip(plans) {
        // etcd reports nothing about changes outside a watcher's subscription.
        let asked = canon.select(&plan.subscription);
        let newest = asked.last().expect("a change of each kind").revision;
        let verdict = check(&watcher.finish(newest).await, &canon, None);
        delivered += verdict.delivered;
        wrong.extend(verdict.violations);
    }
    let told: Vec<_> = wrong.iter().map(ToString::to_string).collect();
    assert!(told.is_empty(), "{}", told.join("\n"));
    let checked = linearizability::check(&record.history, SearchLimits::default());
    checked.assert_linearizable();
    record.assert_covered();
    format!(
        "{resumes} resumes of watchers, {delivered} events of {} changes delivered, 0 violations; \
         {record}; {checked}",
        canon.changes()
    )
}
