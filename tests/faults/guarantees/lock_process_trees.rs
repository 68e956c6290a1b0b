//! Twenty `conclave lock` commands start process trees, while they get TERM, KILL and STOP and leaders
//! die. A plain file shows who worked when. The full tier runs it for ten minutes.

use std::collections::BTreeMap;
use std::fs;
use std::process::Stdio;
use std::time::{Duration, Instant};

use conclave_tests::Cluster;
use conclave_tests::cluster::conclave;
use conclave_tests::report::measured;
use conclave_tests::settings;
use tokio::process::{Child, Command};
use tokio::time::interval;

const CONTENDERS: usize = 20;
const TICK: Duration = Duration::from_millis(100);
const TICKS_PER_LEADER: usize = 100;
/// A run goes on for at most this time, until each signal has been followed by another holder.
const OVERTIME: Duration = Duration::from_secs(90);
/// The arguments of `kill` before the holder's process id. A dash names its process group.
const SIGNALS: [&str; 5] = ["TERM -- ", "KILL -- ", "TERM -- -", "KILL -- -", "STOP -- "];
/// Works until it is ended, or until the test's folder is gone.
const WORKER: &str = r#"while echo "$1" >>work; do sleep 0.1; done"#;
/// Starts workers in its own group, in another one, and as an orphan that ignores TERM.
const TREE: &str = r#"token=$CONCLAVE_LOCK_TOKEN
timeout 1h sh worker $token &
(trap '' TERM; env -i setsid sh worker $token &)
(sleep 0.3; touch began-$0) &
sh worker $token"#;

fn contender(cluster: &Cluster, number: usize) -> Child {
    Command::new("setsid")
        .arg(conclave())
        .args([
            "lock",
            "job",
            "--ttl",
            "3s",
            "-a",
            &cluster.addresses().join(","),
        ])
        .args(["--", "sh", "-c", TREE, &number.to_string()])
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .current_dir(cluster.folder())
        .kill_on_drop(true)
        .spawn()
        .expect("the program starts")
}

async fn signal(child: &Child, arguments: &str) {
    let line = format!("kill -s {arguments}{}", child.id().expect("it runs"));
    let status = Command::new("sh").args(["-c", &line]).status().await;
    assert!(status.expect("sh starts").success(), "{line}");
}

#[tokio::test]
async fn the_processes_of_two_holders_never_work_at_once() {
    let mut cluster = Cluster::builder().start().await;
    fs::write(cluster.folder().join("worker"), WORKER).unwrap();
    let mut contenders: Vec<_> = (0..CONTENDERS).map(|n| contender(&cluster, n)).collect();
    let (length, began) = (
        Duration::from_secs(settings::rounds(0, 600) as u64),
        Instant::now(),
    );
    let (mut ticks, mut tick, mut holders, mut leaders) = (interval(TICK), 0, 0, 0);
    let (mut previous, mut ends) = (0, BTreeMap::<String, u64>::new());
    while began.elapsed() < length || holders <= SIGNALS.len() {
        assert!(began.elapsed() < length + OVERTIME, "{holders} holders");
        ticks.tick().await;
        tick += 1;
        if tick % TICKS_PER_LEADER == TICKS_PER_LEADER / 4 {
            let leader = cluster.leader().await;
            cluster[leader].kill();
            cluster[leader].start().await;
            leaders += 1;
        }
        for n in 0..CONTENDERS {
            let has_begun = fs::remove_file(cluster.folder().join(format!("began-{n}"))).is_ok();
            if let Some(status) = contenders[n].try_wait().unwrap() {
                *ends.entry(status.to_string()).or_default() += 1;
                contenders[n] = contender(&cluster, n);
            } else if has_begun {
                signal(&contenders[previous], "CONT -- ").await;
                signal(&contenders[n], SIGNALS[holders % SIGNALS.len()]).await;
                (previous, holders) = (n, holders + 1);
            }
        }
    }
    let work = fs::read_to_string(cluster.folder().join("work")).unwrap();
    let mut tokens: Vec<u64> = work.lines().map(|it| it.parse().unwrap()).collect();
    let steps = tokens.len();
    tokens.dedup();
    let overlap = tokens.windows(2).find(|pair| pair[0] > pair[1]);
    assert_eq!(overlap, None, "an earlier holder worked after a later one");
    assert!(tokens.len() > SIGNALS.len(), "{tokens:?}");
    measured(&format!(
        "process trees: {} holders, {steps} steps, no overlap, {leaders} leaders killed; {ends:?}",
        tokens.len()
    ));
}
