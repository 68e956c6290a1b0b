//! A follower needs a large snapshot while writes continue. The snapshot is installed completely or
//! not at all, whenever the sender or receiver is killed.

use std::fs;
use std::time::{Duration, Instant};

use conclave_tests::cluster::usage::peak_resident_bytes;
use conclave_tests::cluster::{RECOVERED_WITHIN, TestNode};
use conclave_tests::http::Client;
use conclave_tests::load::marks::{self, Marks};
use conclave_tests::report::measured;
use conclave_tests::settings::{rounds, seed};
use conclave_tests::{Cluster, Random, Request, Writers, wait_closely_for, wait_for};

const VALUE_BYTES: usize = 256 << 10;
/// Number of clients that write the large values.
const LOADERS: usize = 4;
/// Number of kills between checks. Each check deletes the small keys to keep the state size steady.
const BETWEEN_CHECKS: usize = 20;
pub(super) const FLAGS: [&str; 2] = ["-snapshot-log-keep", "100"];
pub(super) const SENT_WITHIN: Duration = Duration::from_secs(300);
/// Maximum extra kills until one interrupts a snapshot transfer.
const MORE_KILLS: usize = 12;

/// Counts of the kills and of what they interrupted.
#[derive(Default)]
pub(crate) struct KillCounts {
    /// Kills of the receiver and of the sender.
    receivers: usize,
    senders: usize,
    /// Kills of either kind that left a partial snapshot on the receiver's disk.
    pub(crate) under_way: usize,
    /// Number of receiver responses checked.
    looks: usize,
}

#[tokio::test]
async fn a_large_snapshot_arrives_whole_or_not_at_all() {
    kill_during_transfers(rounds(80, 2_000), rounds(2, 20)).await;
}

/// Kills the receiver and the sender of a snapshot with `large` values, in turns.
pub(crate) async fn kill_during_transfers(large: usize, kills: usize) -> KillCounts {
    let mut random = Random::new(seed());
    let mut cluster = Cluster::builder().args(&FLAGS).start().await;
    load(&cluster, large).await;
    let addresses = cluster.addresses();
    let marks = Marks::start(&addresses);
    let mut writers = Writers::start(&addresses, 8);
    wait_for("marks at each node", RECOVERED_WITHIN, async || {
        for node in cluster.nodes() {
            let first = node.try_get("/api/keys/mark/099?level=stale").await;
            if !first.is_ok_and(|answer| answer.status == 200) {
                return Err(format!("none at {}", node.name()));
            }
        }
        Ok(())
    })
    .await;

    let away = cluster.followers().await[0];
    let mut met = KillCounts::default();
    // The first transfer runs without faults, to measure its duration and memory use.
    let behind = leave_behind(&mut cluster, away, &writers).await;
    let began = Instant::now();
    cluster[away].start().await;
    assert!(arrives(&cluster[away], behind, large, None, &mut met).await);
    let took = began.elapsed();
    let peak = report(&cluster, away, large, took).await;

    let mut round = 0;
    while round < kills || met.under_way == 0 {
        assert!(round < kills + MORE_KILLS, "no kill interrupted a transfer");
        let behind = leave_behind(&mut cluster, away, &writers).await;
        cluster[away].spawn();
        let until = moment(&cluster[away], round, took, &mut random).await;
        arrives(&cluster[away], behind, large, Some(until), &mut met).await;
        met.under_way += usize::from(has_unfinished(&cluster[away]));
        if round % 2 == 0 {
            met.receivers += 1;
            cluster[away].kill();
        } else {
            met.senders += 1;
            let sender = leader_of(&cluster, away).await;
            cluster[sender].kill();
            cluster[sender].start().await;
        }
        if round % 2 == 0 {
            cluster[away].spawn();
        }
        arrives(&cluster[away], behind, large, None, &mut met).await;
        cluster[away].wait_ready().await;
        if (round + 1) % BETWEEN_CHECKS == 0 {
            writers = begin_anew(&cluster, away, writers).await;
        }
        round += 1;
    }

    let written = marks.stop().await;
    let history = writers.stop().await;
    cluster.assert_converged().await;
    history.assert_kept(&cluster[away], "stale").await;
    assert!(met.looks > kills && written > 0);
    remove_before_it_knows_anybody(&mut cluster).await;
    measured(&format!(
        "{} kills of the receiver and {} of the sender of a snapshot of {} MiB, {} of them while it was \
         on its way; {} looks at the receiver meanwhile, none at half a state; its peak was {} MiB",
        met.receivers,
        met.senders,
        (large * VALUE_BYTES) >> 20,
        met.under_way,
        met.looks,
        peak >> 20,
    ));
    met
}

/// Kills and removes new nodes during their first snapshot transfer, until one has received nothing
/// yet. That node has no member list and must join through its configured address.
async fn remove_before_it_knows_anybody(cluster: &mut Cluster) {
    const NEWCOMERS: usize = 10;
    let leader = cluster.leader().await;
    let first = cluster[leader].http_address();
    for _ in 0..NEWCOMERS {
        let index = cluster.add_node();
        cluster[index].add_args(["-join", &first]);
        cluster[index].spawn();
        wait_closely_for(
            "its first snapshot",
            SENT_WITHIN,
            async || match has_unfinished(&cluster[index]) {
                true => Ok(()),
                false => Err(cluster[index].log_tail()),
            },
        )
        .await;
        cluster[index].kill();
        let member = format!("/api/cluster/members/{}", cluster[index].name());
        cluster[leader].delete(&member).await.expect_status(200);
        if has_unfinished(&cluster[index]) {
            return cluster[index].start().await;
        }
    }
    panic!("all of {NEWCOMERS} nodes had their first snapshot when they were killed");
}

/// Writes `large` values of `VALUE_BYTES` each.
pub(super) async fn load(cluster: &Cluster, large: usize) {
    let address = cluster[cluster.leader().await].http_address();
    let loaders = (0..LOADERS).map(|loader| {
        let address = address.clone();
        tokio::spawn(async move {
            let mut client = Client::new(address);
            for number in (loader..large).step_by(LOADERS) {
                let value = vec![b'0' + (number % 10) as u8; VALUE_BYTES];
                let request = Request::put(&format!("/api/keys/big/{number:05}"), value);
                let answer = client.send(&request).await;
                answer.expect("an answer").expect_status(201);
            }
        })
    });
    for loader in loaders.collect::<Vec<_>>() {
        loader.await.expect("a loader does not panic");
    }
}

/// Verifies and deletes the writes so far, then starts new writers.
async fn begin_anew(cluster: &Cluster, away: usize, writers: Writers) -> Writers {
    let history = writers.stop().await;
    let leader = cluster.leader().await;
    let newest = cluster[leader].status_number("applied_index").await;
    cluster.wait_applied(newest).await;
    history.assert_kept(&cluster[away], "stale").await;
    history.remove_all(&cluster[away]).await;
    Writers::start(&cluster.addresses(), 8)
}

/// Kills a node and waits until the other nodes have purged the log entries it
/// needs. Returns its last applied index.
pub(super) async fn leave_behind(cluster: &mut Cluster, away: usize, writers: &Writers) -> u64 {
    let behind = cluster[away].status_number("applied_index").await;
    cluster[away].kill();
    let others: Vec<usize> = (0..cluster.nodes().len())
        .filter(|it| *it != away)
        .collect();
    let needed = behind + 400;
    let mut written = 0;
    while written < needed {
        writers.wait_acknowledged(200, RECOVERED_WITHIN).await;
        written = cluster[others[0]].status_number("applied_index").await;
    }
    for other in others {
        // Any of the other nodes may be the leader.
        let answer = cluster[other].post("/api/cluster/snapshot", "").await;
        answer.expect_status(200);
        wait_for("the log is purged", SENT_WITHIN, async || {
            let status = cluster[other].try_status().await?;
            match status["purged_index"].as_u64() {
                Some(purged) if purged > behind => Ok(()),
                _ => Err(format!("behind {behind}: {status}")),
            }
        })
        .await;
    }
    behind
}

/// Polls a node until the snapshot is installed or `until` passes. Returns
/// whether the snapshot is installed.
async fn arrives(
    node: &TestNode,
    behind: u64,
    large: usize,
    until: Option<Instant>,
    met: &mut KillCounts,
) -> bool {
    let end = Instant::now() + SENT_WITHIN;
    wait_for("the snapshot", SENT_WITHIN, async || {
        if until.is_some_and(|until| Instant::now() >= until) {
            return Ok(false);
        }
        met.looks += usize::from(look(node, large).await);
        let status = node.try_status().await?;
        match status["snapshot_index"].as_u64() {
            Some(index) if index > behind && until.is_none() => Ok(true),
            _ if Instant::now() > end => Err(status.to_string()),
            _ => Err(format!("behind {behind}: {status}")),
        }
    })
    .await
}

/// Checks that a node serves a complete state, never a partial snapshot. Returns false if it is
/// unreachable.
async fn look(node: &TestNode, large: usize) -> bool {
    let target = "/api/keys?prefix=big/&limit=1&keys=true&count=true&level=stale";
    let Ok(page) = node.try_get(target).await else {
        return false;
    };
    if page.status != 200 {
        return false;
    }
    assert_eq!(page.json()["count"], large, "{}: {page:?}", node.name());
    marks::are_whole_at(node).await
}

async fn leader_of(cluster: &Cluster, away: usize) -> usize {
    let leader = cluster.leader().await;
    assert_ne!(leader, away, "the lagging node became leader");
    leader
}

/// Chooses the time of a kill: at random in half of the rounds, otherwise just
/// after the snapshot transfer starts.
async fn moment(node: &TestNode, round: usize, took: Duration, random: &mut Random) -> Instant {
    let share = random.below(1_000) as f64 / 1_000.0;
    if round % 4 >= 2 {
        return Instant::now() + took.mul_f64(share);
    }
    wait_for(
        "the start of a snapshot transfer",
        SENT_WITHIN,
        async || match has_unfinished(node) {
            true => Ok(()),
            false => Err("nothing".to_owned()),
        },
    )
    .await;
    Instant::now() + took.mul_f64(share / 10.0)
}

fn has_unfinished(node: &TestNode) -> bool {
    let entries = fs::read_dir(node.data_dir().join("snapshots"));
    let entries = entries.into_iter().flatten();
    entries
        .filter_map(Result::ok)
        .any(|entry| entry.path().extension().is_some_and(|it| it == "tmp"))
}

/// Prints duration and memory use, and returns the receiver's peak memory.
async fn report(cluster: &Cluster, away: usize, large: usize, took: Duration) -> u64 {
    let state = (large * VALUE_BYTES) as u64;
    let leader = cluster.leader().await;
    let peak = |node: usize| peak_resident_bytes(cluster[node].process_id()).expect("a process");
    let (receiver, sender) = (peak(away), peak(leader));
    measured(&format!(
        "a snapshot of {} MiB was there {:.1} s after the start of the follower, with writes going on; most \
         memory of the receiver {} MiB, of the sender {} MiB",
        state >> 20,
        took.as_secs_f64(),
        receiver >> 20,
        sender >> 20,
    ));
    // The receiver holds two states in memory: it serves the old one until the new one is complete.
    let most = 5 * state / 2 + (160 << 20);
    assert!(receiver < most, "{receiver} bytes are more than {most}");
    receiver
}
