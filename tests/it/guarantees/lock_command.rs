//! Twenty `conclave lock` commands contend for one lock, while they and the nodes are killed, frozen
//! and cut off. `CONCLAVE_TEST_LOCK_SECONDS=600` runs it for ten minutes.

use std::collections::BTreeMap;
use std::process::Stdio;
use std::time::{Duration, Instant};

use conclave_client::{Conclave, StreamExt as _, Update};
use conclave_tests::Cluster;
use conclave_tests::cluster::conclave;
use conclave_tests::random::Random;
use conclave_tests::report::measured;
use conclave_tests::settings::{self, LOCK_SECONDS};
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::{Child, Command};
use tokio::time::{interval, timeout};

const CONTENDERS: usize = 20;
const TICK: Duration = Duration::from_millis(100);
/// A fault lasts this many ticks, longer than the lock's TTL. A shorter time without one follows.
const FAULT_TICKS: u64 = 35;
const ROUND_TICKS: u64 = 50;
/// Adds one to a counter without a condition. Two holders at once would write one number twice.
const INCREMENT: &str = r#"n=$("$0" get counter --or 0) || exit 8
"$0" put counter $((n + 1)) --client "$CONCLAVE_LOCK_TOKEN" || exit 9
exit 7"#;

fn contender(address: &str) -> Child {
    let mut command = Command::new(conclave());
    command
        .args([
            "lock", "job", "--ttl", "3s", "-a", address, "--", "sh", "-c", INCREMENT,
        ])
        .arg(conclave());
    command
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null());
    command.kill_on_drop(true).spawn().unwrap()
}

fn signal(id: Option<u32>, signal: Signal) {
    if let Some(id) = id.and_then(|id| Pid::from_raw(id.try_into().unwrap())) {
        kill_process(id, signal).unwrap();
    }
}

/// Returns the index of the contender that holds the lock. An owner ends with its process id.
async fn holder(cluster: &Cluster, contenders: &[Child]) -> Option<usize> {
    let locks = cluster[0]
        .try_get("/api/locks?level=stale")
        .await
        .ok()?
        .json();
    let id = locks["locks"][0]["holder"]["owner"]
        .as_str()?
        .rsplit(':')
        .next()?
        .parse()
        .ok();
    contenders.iter().position(|it| it.id() == id)
}

/// Runs the contenders under faults, and returns how often each exit code was seen.
async fn contend(cluster: &mut Cluster, length: Duration) -> BTreeMap<Option<i32>, u64> {
    let (addresses, mut random) = (cluster.addresses(), Random::new(settings::seed()));
    let mut contenders: Vec<_> = (0..CONTENDERS)
        .map(|n| contender(&addresses[n % 3]))
        .collect();
    let (mut codes, mut ticks, began) = (BTreeMap::new(), interval(TICK), Instant::now());
    let first = random.below(3);
    for round in (first..).take_while(|_| began.elapsed() < length) {
        let node = random.below(3);
        let victim = holder(cluster, &contenders)
            .await
            .unwrap_or_else(|| random.below(CONTENDERS));
        let (id, is_killed) = (contenders[victim].id(), random.one_in(3));
        signal(
            id,
            if is_killed {
                Signal::KILL
            } else {
                Signal::STOP
            },
        );
        match round % 3 {
            0 => cluster[node].kill(),
            1 => cluster[node].pause(),
            _ => cluster.links().isolate(node),
        }
        ticks.reset();
        for tick in 0..ROUND_TICKS {
            ticks.tick().await;
            if tick == FAULT_TICKS {
                signal(
                    contenders[victim].id().filter(|it| Some(*it) == id),
                    Signal::CONT,
                );
                match round % 3 {
                    0 => cluster[node].start().await,
                    1 => cluster[node].resume(),
                    _ => cluster.links().heal(),
                }
            }
            for (n, child) in contenders.iter_mut().enumerate() {
                let was_killed = is_killed && child.id() == id;
                if let Some(status) = child.try_wait().unwrap() {
                    *codes.entry(status.code()).or_default() += u64::from(!was_killed);
                    *child = contender(&addresses[n % 3]);
                }
            }
        }
    }
    codes.retain(|_, count| *count > 0);
    codes
}

#[tokio::test]
async fn two_commands_never_write_under_one_lock_at_once() {
    let mut cluster = Cluster::builder().links().start().await;
    let client = Conclave::new(&cluster.addresses().join(",")).unwrap();
    let start = client.put("counter", "0").send().await.unwrap().revision;
    let codes = contend(
        &mut cluster,
        Duration::from_secs(settings::number(LOCK_SECONDS, 20)),
    )
    .await;
    let is_known = |code: &Option<i32>| matches!(code, Some(7..=9 | 69 | 75 | 79));
    assert!(codes.keys().all(is_known), "{codes:?}");

    let last = client.get("counter").await.unwrap().unwrap();
    let (mut watch, mut token) = (client.watch("counter").resume(start), 0);
    for number in 1..last.version {
        let update = timeout(Duration::from_secs(30), watch.next())
            .await
            .unwrap();
        let Some(Ok(Update::Change(change))) = update else {
            panic!("{update:?}");
        };
        assert_eq!(change.record.unwrap().value, number.to_string());
        let event: serde_json::Value = serde_json::from_str(&change.json).unwrap();
        let newer: u64 = event["client"].as_str().unwrap().parse().unwrap();
        assert!(newer > token, "token {newer} wrote after token {token}");
        token = newer;
    }
    let succeeded = codes.get(&Some(7)).copied().unwrap_or(0);
    assert!(
        (5..last.version).contains(&succeeded),
        "{codes:?}, {last:?}"
    );
    measured(&format!(
        "lock command: {} increments, each once; exit codes {codes:?}",
        last.version - 1
    ));
}
