//! Twenty `conclave lock` commands contend for one lock, while they and the nodes are killed, frozen
//! and cut off. The full tier runs it for ten minutes.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::process::ExitStatusExt as _;
use std::process::Stdio;
use std::time::{Duration, Instant};

use conclave_client::{Conclave, StreamExt as _, Update};
use conclave_tests::Cluster;
use conclave_tests::Random;
use conclave_tests::cluster::conclave;
use conclave_tests::report::measured;
use conclave_tests::settings;
use tokio::process::{Child, Command};
use tokio::time::{interval, timeout};

const CONTENDERS: usize = 20;
const TICK: Duration = Duration::from_millis(100);
/// A fault lasts from this tick to the end of its round, longer than the lock's TTL.
const FAULT_TICK: u32 = 15;
const ROUND_TICKS: u32 = 50;
/// A run goes on for at most this time, until it has seen a lost lock and enough successes.
const OVERTIME: Duration = Duration::from_secs(90);
const SUCCESSES: u64 = 10;
/// Adds one to a counter without a condition. Two holders at once would write one number twice. A
/// command that finds a marker kills its `conclave lock`, or freezes it and its reaper until another
/// command has written.
const INCREMENT: &str = r#"n=$("$0" get counter --or 0) || exit 8
read -r _ _ _ wrapper _ </proc/$PPID/stat
rmdir kill && kill -KILL $wrapper
if rmdir freeze; then
  trap 'kill -CONT $wrapper' EXIT
  kill -STOP $wrapper; sleep 0.2; kill -STOP $PPID
  until [ "$("$0" get counter)" -gt "$n" ]; do sleep 0.5; done
fi
"$0" put counter $((n + 1)) --client "$CONCLAVE_LOCK_TOKEN" || exit 9
exit 7"#;

fn contender(cluster: &Cluster, number: usize) -> Child {
    let address = cluster[number % 3].http_address();
    let mut command = Command::new(conclave());
    command
        .args([
            "lock", "job", "--ttl", "3s", "-a", &address, "--", "sh", "-c", INCREMENT,
        ])
        .arg(conclave());
    command
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null());
    command
        .current_dir(cluster.folder())
        .kill_on_drop(true)
        .spawn()
        .expect("the program starts")
}

/// Runs the contenders under faults, and returns how often each exit code was seen.
async fn contend(cluster: &mut Cluster, length: Duration) -> BTreeMap<i32, u64> {
    let mut random = Random::new(settings::seed());
    let mut contenders: Vec<_> = (0..CONTENDERS).map(|n| contender(cluster, n)).collect();
    let (mut codes, mut ticks, began) = (BTreeMap::new(), interval(TICK), Instant::now());
    for round in 0.. {
        let has_enough = codes.get(&7) >= Some(&SUCCESSES) && codes.contains_key(&79);
        if began.elapsed() >= length + if has_enough { Duration::ZERO } else { OVERTIME } {
            break;
        }
        if let Some(marker) = ["freeze", "kill"].get(round % 4) {
            fs::create_dir_all(cluster.folder().join(marker)).expect("a folder");
        }
        let node = random.below(3);
        for tick in 0..ROUND_TICKS {
            ticks.tick().await;
            match (tick, round % 3) {
                (FAULT_TICK, 0) => cluster[node].kill(),
                (FAULT_TICK, 1) => cluster[node].pause(),
                (FAULT_TICK, _) => cluster.links().isolate(node),
                _ => {}
            }
            for (n, child) in contenders.iter_mut().enumerate() {
                if let Some(status) = child.try_wait().expect("a child") {
                    let code = status.code().or(status.signal().map(|it| -it));
                    *codes.entry(code.expect("a code or a signal")).or_default() += 1;
                    *child = contender(cluster, n);
                }
            }
        }
        match round % 3 {
            0 => cluster[node].start().await,
            1 => cluster[node].resume(),
            _ => cluster.links().heal(),
        }
        ticks.reset();
    }
    codes
}

#[tokio::test]
async fn two_commands_never_write_under_one_lock_at_once() {
    let mut cluster = Cluster::builder().links().start().await;
    let client = Conclave::new(&cluster.addresses().join(",")).unwrap();
    let start = client.put("counter", "0").send().await.unwrap().revision;
    let codes = contend(
        &mut cluster,
        Duration::from_secs(settings::rounds(20, 600) as u64),
    )
    .await;
    // 7 to 9 are the command's own codes, and -9 is the marker `kill`.
    let is_known = |code: &i32| matches!(code, -9 | 7..=9 | 69 | 75 | 79);
    assert!(
        codes.keys().all(is_known) && codes.contains_key(&79),
        "{codes:?}"
    );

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
    let succeeded = codes.get(&7).copied().unwrap_or(0);
    assert!(
        (SUCCESSES..last.version).contains(&succeeded),
        "{codes:?}, {last:?}"
    );
    measured(&format!(
        "lock command: {} increments, each once; exit codes {codes:?}",
        last.version - 1
    ));
}
