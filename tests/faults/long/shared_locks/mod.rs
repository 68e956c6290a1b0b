//! Twenty clients of all kinds share one lock with mixed limits, while nodes and holders are killed and
//! frozen, and disks fill up. The checker knows each client's limit from the test, not from the cluster.
//!
//! Each fault comes once; with `CONCLAVE_TEST_TIER=full`, ten times.

mod programs;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use conclave_client::Conclave;
use conclave_tests::api::locks::{CONNECTION_TTL, connection};
use conclave_tests::api::watch::put;
use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::faults::filler::Filler;
use conclave_tests::faults::loop_disk;
use conclave_tests::load::lock_contenders::{Contenders, Contest, judge_with_limits};
use conclave_tests::report::{measured, skipped};
use conclave_tests::settings::{rounds, seed};
use conclave_tests::sse::{EventStream, SseItem, SseResponse, Subscription};
use conclave_tests::wait::{before_retry, keep_fault_for};
use conclave_tests::watch::{ReferenceLog, WatchChange};
use conclave_tests::{Cluster, TestNode, wait_for};
use futures::future::{join_all, join3};
use rustix::process::Signal;

use programs::LockPrograms;

/// Also the key that the programs write under the lock.
const LOCK: &str = "shared";
/// The limits of the clients that use sessions over HTTP, the Rust crate, and connections.
const SESSION_LIMITS: [u64; 7] = [1, 2, 1_000, 3, 8, 1_000, 2];
const CRATE_CLIENTS: [(&str, u64); 2] = [("crate-0", 2), ("crate-1", 1_000)];
const CONNECTIONS: [(&str, u64); 2] = [("connection-0", 1), ("connection-1", 8)];
const DISK_MIB: u64 = 96;
/// Longer than an election, and than the TTL of the sessions over HTTP.
const FAULT_TIME: Duration = Duration::from_secs(3);
/// Longest time for one turn of all clients. A killed holder keeps the lock for 10 s.
const TURN_WITHIN: Duration = Duration::from_secs(120);

#[derive(Debug, Clone, Copy)]
enum SharedLockFault {
    KillLeader,
    KillFollower,
    FreezeLeader,
    FreezeFollower,
    FullDisks,
    Holder(Signal),
}

const FAULTS: [SharedLockFault; 7] = [
    SharedLockFault::KillLeader,
    SharedLockFault::Holder(Signal::STOP),
    SharedLockFault::FreezeLeader,
    SharedLockFault::KillFollower,
    SharedLockFault::Holder(Signal::KILL),
    SharedLockFault::FreezeFollower,
    SharedLockFault::FullDisks,
];

/// The owner and token of each grant to the crate or to a connection.
type ReceivedGrants = RefCell<Vec<(&'static str, u64)>>;

async fn use_crate(addresses: &[String], client: (&'static str, u64), grants: &ReceivedGrants) {
    let (owner, limit) = client;
    let limit = u16::try_from(limit).expect("a small limit");
    let cluster = Conclave::builder(&addresses.join(","))
        .build()
        .expect("valid addresses");
    loop {
        let request = cluster.lock(LOCK).owner(owner).limit(limit);
        let held = Box::pin(request.wait_for_cluster().acquire())
            .await
            .expect("a grant");
        grants.borrow_mut().push((owner, held.token()));
        // Both may fail in a fault. The history shows whether the write was fenced.
        drop(Box::pin(held.put(LOCK, held.token().to_string()).send()).await);
        drop(Box::pin(held.release()).await);
    }
}

async fn use_connections(
    addresses: &[String],
    client: (&'static str, u64),
    grants: &ReceivedGrants,
) {
    let (owner, limit) = client;
    let request = connection(&format!("{LOCK}?owner={owner}&limit={limit}"));
    for address in addresses.iter().cycle() {
        before_retry().await;
        let Ok(SseResponse::Stream(mut stream)) = EventStream::open(address, &request).await else {
            continue;
        };
        while let SseItem::Event(event) = stream.next(CONNECTION_TTL).await {
            if event.name == "granted" {
                let token = event.json()["token"].as_u64().expect("a token");
                grants.borrow_mut().push((owner, token));
                break;
            }
        }
    }
}

async fn wait_disks(nodes: &[&TestNode], is_full: bool) {
    for node in nodes {
        wait_for("the state of a disk", RECOVERED_WITHIN, async || {
            let disk = &node.try_status().await?["disk"];
            let is_noticed = (disk["state"] == "full") == is_full;
            is_noticed.then_some(()).ok_or(disk.to_string())
        })
        .await;
    }
}

impl SharedLockFault {
    async fn make(self, cluster: &mut Cluster, programs: &RefCell<LockPrograms>) {
        let node = match self {
            Self::KillLeader | Self::FreezeLeader => cluster.leader().await,
            _ => cluster.followers().await[0],
        };
        match self {
            Self::KillLeader | Self::KillFollower => {
                cluster[node].kill();
                keep_fault_for(FAULT_TIME).await;
                cluster[node].start().await;
            }
            Self::FreezeLeader | Self::FreezeFollower => {
                cluster[node].pause();
                keep_fault_for(FAULT_TIME).await;
                cluster[node].resume();
            }
            Self::FullDisks => {
                // A majority. The first node keeps its room, and so its whole history.
                let full = [&cluster[1], &cluster[2]];
                let fillers = Filler::fill(&full);
                wait_disks(&full, true).await;
                keep_fault_for(FAULT_TIME).await;
                drop(fillers);
                wait_disks(&full, false).await;
            }
            Self::Holder(signal) => {
                programs.borrow_mut().next_fault = Some(signal);
                wait_for("a program holds the lock", TURN_WITHIN, async || {
                    let left = programs.borrow().next_fault;
                    left.map_or(Ok(()), |it| Err(format!("{it:?} was not sent")))
                })
                .await;
            }
        }
    }
}

fn missing() -> Option<&'static str> {
    let lacks = |name: &&str| Command::new(name).arg("--version").output().is_err();
    loop_disk::missing().or_else(|| ["python3", "node"].into_iter().find(lacks))
}

fn owners_by_token(changes: &[WatchChange]) -> BTreeMap<u64, &str> {
    let grants = changes.iter().filter(|it| it.body["change"] == "granted");
    grants
        .filter_map(|it| it.body["token"].as_u64().zip(it.body["owner"].as_str()))
        .collect()
}

/// Returns the settings of the clients that use sessions.
fn contest_in(cluster: &Cluster) -> Contest {
    Contest {
        addresses: cluster.addresses(),
        lock: LOCK.to_owned(),
        guarded: format!("{LOCK}-guarded"),
        cell: cluster.folder().join("cell"),
        ttl: Duration::from_secs(2),
        limits: SESSION_LIMITS.into(),
        contenders: SESSION_LIMITS.len(),
        processes: 3,
        program: PathBuf::from(env!("CARGO_BIN_EXE_conclave-contender")),
        seed: seed(),
    }
}

#[tokio::test]
async fn twenty_clients_keep_all_limits_through_kills_freezes_and_full_disks() {
    if let Some(what) = missing() {
        return skipped(&format!("clients of all kinds with full disks need {what}"));
    }
    let mut cluster = Cluster::builder().disks(DISK_MIB).start().await;
    let addresses = cluster.addresses();
    let contest = contest_in(&cluster);
    let contenders = Contenders::start(&contest);
    let programs = RefCell::new(LockPrograms::start(&addresses, cluster.folder()));
    let grants = ReceivedGrants::default();

    let other_clients = join3(
        join_all(CRATE_CLIENTS.map(|client| use_crate(&addresses, client, &grants))),
        join_all(CONNECTIONS.map(|client| use_connections(&addresses, client, &grants))),
        async {
            loop {
                programs.borrow_mut().step();
                before_retry().await;
            }
        },
    );
    let faults = FAULTS.repeat(rounds(1, 10));
    let one_turn = || contenders.wait_grants(contenders.grants() + contest.contenders, TURN_WITHIN);
    let campaign = async {
        for fault in &faults {
            one_turn().await;
            fault.make(&mut cluster, &programs).await;
        }
        one_turn().await;
    };
    tokio::select! {
        _ = Box::pin(other_clients) => unreachable!("the clients never stop"),
        () = Box::pin(campaign) => {}
    }
    let (entries, _pauses) = contenders.finish(TURN_WITHIN).await;

    // The programs end first, so that the history has their last grants.
    let programs = programs.into_inner();
    programs.finish();
    let end = put(&cluster[0], "end", "").await;
    let history = ReferenceLog::read(&addresses[0], end).await;
    let changes = history.select(&Subscription::all().prefix(LOCK));
    let named = [CRATE_CLIENTS, CONNECTIONS].concat();
    let mut limits = BTreeMap::from_iter((0..contest.contenders).map(|it| contest.claimant(it)));
    limits.extend(named.iter().map(|it| (it.0.to_owned(), it.1)));
    let limit_of = |owner: &str| {
        let limit = limits
            .get(owner)
            .copied()
            .or_else(|| programs.limit_of(owner));
        limit.unwrap_or_else(|| panic!("`{owner}` is no client of this test"))
    };
    let fence = judge_with_limits(&entries, &changes, &limit_of);
    assert!(fence.wrong.is_empty(), "{}", fence.wrong.join("\n"));
    assert!(fence.most_holders > 1, "the lock was never shared");

    let (owners, grants) = (owners_by_token(&changes), grants.take());
    programs.assert_within_limits(&owners);
    for (owner, token) in &grants {
        assert_eq!(owners.get(token), Some(owner), "the owner of {token}");
    }
    for (owner, _) in named {
        assert!(grants.iter().any(|it| it.0 == owner), "{owner} has starved");
    }
    cluster.assert_converged().await;
    measured(&format!(
        "20 clients with mixed limits, {} faults: {} grants, at most {} holders; no holder beyond a \
         limit, no token repeated, no waiter passed",
        faults.len(),
        owners.len(),
        fence.most_holders
    ));
}
