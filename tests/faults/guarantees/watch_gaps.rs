//! Watchers that resume too late, on nodes with a short history or an installed snapshot. Every gap
//! is reported, and the state sent instead of the history matches its revision.

use std::time::{Duration, Instant};

use conclave_tests::load::watched_writes::WatchedWrites;
use conclave_tests::report::measured;
use conclave_tests::settings::{rounds, seed};
use conclave_tests::sse::Subscription;
use conclave_tests::watch::{
    Break, Message, ReferenceLog, Watcher, WatcherEntry, WatcherLog, WatcherPlan, WriteIntent,
    check,
};
use conclave_tests::{Cluster, TestNode, wait_for};

const WRITERS: usize = 4;
const PACE: Duration = Duration::from_millis(20);
/// Large enough that the history soon exceeds what a node keeps in memory.
pub(crate) const VALUE_BYTES: usize = 48 << 10;
/// Flags for early log compaction.
const SHORT_LOG: [&str; 4] = ["-snapshot-log-bytes", "2000000", "-snapshot-log-keep", "10"];
/// Number of large writes between two faults. Exceeds the retained history.
const BETWEEN: u64 = 100;
/// Number of clients that write at full speed while a node is down.
const FAST: usize = 24;
const WRITTEN_WITHIN: Duration = Duration::from_secs(60);
/// Time in which a watcher's probe, sent to a frozen node, can end after that node has resumed.
const PROBE_AFTER_THAW: Duration = Duration::from_secs(2);

fn plans(start: u64, seed: u64) -> Vec<WatcherPlan> {
    let all = Subscription::all;
    let asked = [
        ("all", all(), Break::Away),
        ("all, or a snapshot", all().or_snapshot(), Break::Away),
        (
            "a, or a snapshot",
            all().prefix("a/").or_snapshot(),
            Break::Away,
        ),
        (
            "names, or a snapshot",
            all().names_only().or_snapshot(),
            Break::Away,
        ),
        ("b, slowly", all().prefix("b/"), Break::Slowly),
        ("stays connected", all().even_without_leader(), Break::Never),
        (
            "stays connected, or a snapshot",
            all().prefix("c/").or_snapshot().even_without_leader(),
            Break::Never,
        ),
        ("often", all().or_snapshot(), Break::Often),
    ];
    WatcherPlan::each(asked, start, seed)
}

/// Starts three nodes, of which only node 0 keeps its whole history. That node serves the reference
/// watcher alone, which must have no gap however far it falls behind.
async fn cluster_with_short_histories() -> Cluster {
    let mut cluster = Cluster::builder().args(&SHORT_LOG).prepare().await;
    for node in 1..3 {
        cluster[node].add_args(["-history-revisions", "50"]);
    }
    cluster.form_of(3).await;
    cluster
}

#[tokio::test]
async fn a_gap_is_always_announced() {
    let seed = seed();
    let mut cluster = cluster_with_short_histories().await;
    let addresses: Vec<_> = cluster.nodes().iter().map(TestNode::http_address).collect();
    let victim = if cluster.leader().await == 1 { 2 } else { 1 };
    let start = cluster[0].status_number("revision").await;
    let witnesses = WatcherPlan {
        name: "witness".to_owned(),
        subscription: Subscription::all(),
        since: start,
        breaks: Break::Never,
        seed,
    };
    let witness = Watcher::start(&addresses[..1], witnesses);
    let watchers: Vec<_> = plans(start, seed)
        .into_iter()
        .map(|plan| match plan.breaks {
            // This watcher's stream stays open while the node installs a snapshot.
            Break::Never => Watcher::start(&addresses[victim..=victim], plan),
            _ => Watcher::start(&addresses[1..], plan),
        })
        .collect();
    let writers = WatchedWrites::start_with_values(&addresses, WRITERS, PACE, seed, VALUE_BYTES);
    let faults = rounds(2, 20);
    let (mut known, thaws) = give_snapshots(&mut cluster, victim, &writers, faults, seed).await;
    written(&writers, BETWEEN).await;
    known.extend(writers.stop().await);
    cluster.assert_converged().await;
    let last = cluster[victim].put("/api/keys/z", "x").await;
    let end = last.json()["revision"].as_u64().expect("a revision");
    watchers.iter().for_each(|watcher| watcher.end_at(end));
    let mut logs = Vec::new();
    for watcher in watchers {
        let mut log = watcher.finish(end).await;
        // A silence that is reported at the end of a freeze was caused by this test.
        log.entries.retain(|it| {
            let ends_freeze = |at: &Instant| (*at..*at + PROBE_AFTER_THAW).contains(&it.at);
            !(matches!(it.entry, WatcherEntry::Silent(_)) && thaws.iter().any(ends_freeze))
        });
        logs.push(log);
    }

    // Keys may have expired after `end`, so the reference log must extend further.
    let later = cluster[0].put("/api/keys/z", "x").await;
    let later = later.json()["revision"].as_u64().expect("a revision");
    let witness = witness.finish(later).await;

    assert!(is_whole(&witness), "the reference watcher had a gap");
    let canon = ReferenceLog::of(witness.changes());
    let mut wrong = check(&witness, &canon, None).violations;
    // Ignore key `z`, which this test wrote itself.
    let unknown = |what: &&conclave_tests::watch::Violation| !what.what.contains("\"z\"");
    wrong.extend(canon.against(&known).iter().filter(unknown).cloned());
    let (mut gaps, mut resumes, mut states) = (0, 0, 0);
    for log in &logs {
        let verdict = check(log, &canon, None);
        gaps += verdict.gaps;
        resumes += verdict.resumes;
        states += count(log, |message| matches!(message, Message::Synced { .. }));
        wrong.extend(verdict.violations);
    }
    let lagged: usize = logs
        .iter()
        .map(|log| count(log, |m| *m == Message::Lagged))
        .sum();
    measured(&format!(
        "{faults} nodes given a snapshot, {resumes} resumes: {gaps} announced gaps, {states} of them \
         with the state, {lagged} in the middle of a stream; {} violations (seed {seed})",
        wrong.len()
    ));
    let told: Vec<_> = wrong.iter().map(ToString::to_string).collect();
    assert!(told.is_empty(), "{}", told.join("\n"));
    assert!(
        gaps > 0 && states > 0,
        "the run must cover a gap and a snapshot"
    );
}

/// Repeatedly takes a node offline until it needs a snapshot. Returns the
/// writes made to force this, and when the frozen node was resumed.
async fn give_snapshots(
    cluster: &mut Cluster,
    victim: usize,
    writers: &WatchedWrites,
    faults: usize,
    seed: u64,
) -> (Vec<WriteIntent>, Vec<Instant>) {
    let (mut known, mut thaws) = (Vec::new(), Vec::new());
    for number in 0..faults {
        written(writers, BETWEEN).await;
        let missed = cluster[victim].status_number("last_log_index").await;
        // A paused node resumes with its watchers still connected, but without the entries it
        // missed.
        let stopped = number % 2 == 0;
        if stopped {
            cluster[victim].pause();
        } else {
            cluster[victim].kill();
        }
        known.extend(purge(cluster, victim, missed, seed + number as u64 + 1).await);
        if stopped {
            thaws.push(Instant::now());
            cluster[victim].resume();
        } else {
            cluster[victim].start().await;
        }
        wait_for("the node has a snapshot", WRITTEN_WITHIN, async || {
            let status = cluster[victim].try_status().await?;
            let has = status["snapshot_index"].as_u64() > Some(missed + 64);
            if has { Ok(()) } else { Err(status.to_string()) }
        })
        .await;
    }
    (known, thaws)
}

fn count(log: &WatcherLog, wanted: impl Fn(&Message) -> bool) -> usize {
    let messages = log.entries.iter().filter_map(|seen| match &seen.entry {
        WatcherEntry::Message(message) => Some(message),
        _ => None,
    });
    messages.filter(|message| wanted(message)).count()
}

/// Writes until the other nodes have purged the log entries that `victim` needs.
async fn purge(cluster: &Cluster, victim: usize, missed: u64, seed: u64) -> Vec<WriteIntent> {
    let others: Vec<_> = (0..3).filter(|node| *node != victim).collect();
    let addresses = cluster.addresses_of(&others);
    let writers = WatchedWrites::start(&addresses, FAST, Duration::ZERO, seed);
    wait_for("the log is purged", WRITTEN_WITHIN, async || {
        for node in &others {
            let status = cluster[*node].try_status().await?;
            if status["purged_index"].as_u64() <= Some(missed) {
                return Err(status.to_string());
            }
        }
        Ok(())
    })
    .await;
    writers.stop().await
}

/// Returns true if no gap was reported to the watcher.
fn is_whole(log: &WatcherLog) -> bool {
    let gone = log
        .entries
        .iter()
        .any(|seen| matches!(seen.entry, WatcherEntry::Gone { .. }));
    !gone
        && count(log, |message| {
            matches!(message, Message::Lagged | Message::Reset { .. })
        }) == 0
}

pub(crate) async fn written(writers: &WatchedWrites, more: u64) {
    let goal = writers.acknowledged() + more;
    wait_for(
        "acknowledged writes",
        WRITTEN_WITHIN,
        async || match writers.acknowledged() {
            now if now >= goal => Ok(()),
            now => Err(now.to_string()),
        },
    )
    .await;
}
