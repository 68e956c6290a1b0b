//! Disk damage on a stopped member, while another member lacks the newest writes. These two start
//! first, and would be a majority. The damaged member must be a voter again unattended, unless its
//! `node.json` is damaged. No acknowledged write is lost and no node panics.
//!
//! CI runs 2 rounds; `CONCLAVE_TEST_TIER=full` runs 300.

use std::fmt;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::cluster::node::READY_WITHIN;
use conclave_tests::report::measured;
use conclave_tests::wait::{keep_fault_for, wait_closely_for};
use conclave_tests::{Cluster, Random, Request, TestNode, Writers, settings, wait_for};
use futures::StreamExt as _;

const FLAGS: [&str; 2] = ["-snapshot-log-keep", "20"];
const CLIENTS: usize = 3;
const MOST_VALUE_BYTES: usize = 500;
/// Acknowledged writes before and after each step of a round.
const BETWEEN: u64 = 100;
/// Timeout for removing a dead member.
const REMOVED_WITHIN: Duration = Duration::from_secs(30);
/// The parts of a data directory that may be damaged; the log in half of the rounds.
const PARTS: [&str; 8] = [
    "raft",
    "raft",
    "raft",
    "raft",
    "snapshots",
    "history",
    "node.json",
    "lower-bound",
];
/// Time after the last write from which a killed node must notice a lost end of its log.
const RECORDED_AFTER: Duration = Duration::from_secs(4);
const VOTER_WITHIN: Duration = Duration::from_secs(60);
/// A round mostly waits.
const ROUNDS_AT_ONCE: usize = 4;

#[derive(Debug)]
struct Damage {
    part: &'static str,
    file: PathBuf,
    kind: DamageKind,
    at: usize,
    length: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum DamageKind {
    Flipped,
    CutShort,
    /// From a random byte to the end.
    Zeroed,
    Deleted,
}

impl Damage {
    /// Damages a random file in a stopped node's data directory.
    fn make(directory: &Path, random: &mut Random) -> Self {
        let (part, file) = loop {
            let part = PARTS[random.below(PARTS.len())];
            let files = files_of(&directory.join(part));
            if !files.is_empty() {
                break (part, files[random.below(files.len())].clone());
            }
        };
        let kind = [
            DamageKind::Flipped,
            DamageKind::CutShort,
            DamageKind::Zeroed,
            DamageKind::Deleted,
        ][random.below(4)];
        let mut bytes = fs::read(&file).expect("a readable file");
        // Most of the last log file is unused zeros.
        let used = bytes.iter().rposition(|byte| *byte != 0).unwrap_or(0) + 1;
        let length = bytes.len();
        let at = match random.below(4) {
            0 => 0,
            1 => used - 1 - random.below(used.min(1_000)),
            _ => random.below(used),
        };
        match kind {
            DamageKind::Flipped => bytes[at] ^= 1 << random.below(8),
            DamageKind::CutShort => bytes.truncate(at),
            DamageKind::Zeroed => bytes[at..].fill(0),
            DamageKind::Deleted => fs::remove_file(&file).expect("a deleted file"),
        }
        if kind != DamageKind::Deleted {
            fs::write(&file, &bytes).expect("a written file");
        }
        Self {
            part,
            file,
            kind,
            at,
            length,
        }
    }

    /// Checks that a message names the damaged file's folder.
    fn assert_named(&self, said: &str) {
        let name = self.file.parent().expect("a folder").display().to_string();
        assert!(
            said.lines().any(|line| line.contains(&name)),
            "{self}:\n{said}"
        );
        assert!(!said.contains("data directory: when "), "{self}:\n{said}");
    }
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            file, at, length, ..
        } = self;
        let what = match self.kind {
            DamageKind::Flipped => "a bit flipped",
            DamageKind::CutShort => "cut short",
            DamageKind::Zeroed => "zeroed",
            DamageKind::Deleted => "deleted",
        };
        write!(f, "{} {what} at {at} of {length}", file.display())
    }
}

/// Returns the non-empty files at or below a path, sorted.
fn files_of(path: &Path) -> Vec<PathBuf> {
    if fs::metadata(path).is_ok_and(|file| file.is_file() && file.len() > 0) {
        return vec![path.to_owned()];
    }
    let Ok(entries) = fs::read_dir(path) else {
        return Vec::new();
    };
    let mut paths: Vec<_> = entries.flatten().map(|entry| entry.path()).collect();
    paths.sort();
    paths.iter().flat_map(|path| files_of(path)).collect()
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum DamageOutcome {
    Harmless,
    Healed,
    Refused,
}

/// Starts a node with damaged files, and waits until it is ready, waits to heal, or has ended.
async fn start(node: &mut TestNode, damage: &Damage) -> DamageOutcome {
    let before = node.stderr().len();
    node.spawn();
    let what = format!("a start with {damage}");
    let outcome = wait_for(&what, READY_WITHIN, async || {
        if let Some(status) = node.exited() {
            assert_eq!(
                (damage.part, status.code()),
                ("node.json", Some(1)),
                "{damage}\n{}",
                node.log_tail()
            );
            return Ok(DamageOutcome::Refused);
        }
        match node.try_get("/readyz").await.map_err(|it| it.to_string())? {
            answer if answer.status == 200 => Ok(DamageOutcome::Harmless),
            answer if answer.text().contains("waiting to heal") => Ok(DamageOutcome::Healed),
            answer => Err(answer.text()),
        }
    });
    let outcome = outcome.await;
    if outcome == DamageOutcome::Healed {
        assert!(["raft", "snapshots"].contains(&damage.part), "{damage}");
        node.wait_logs(&["does not vote or serve until"]).await;
    }
    if outcome != DamageOutcome::Harmless {
        damage.assert_named(&node.stderr()[before..]);
    }
    outcome
}

/// Removes a dead node from the cluster and adds it again with an empty directory.
async fn replace(cluster: &mut Cluster, dead: usize) {
    let remove = Request::delete(&format!("/api/cluster/members/{}", cluster[dead].name()));
    let asked = cluster.leader().await;
    wait_for(&format!("{remove}"), REMOVED_WITHIN, async || {
        let answer = cluster[asked].send(&remove).await;
        match answer.status {
            200 => Ok(()),
            // An earlier attempt removed the member, but its response was lost.
            404 if answer.json()["code"] == "member_not_found" => Ok(()),
            _ => Err(format!("{answer:?}")),
        }
    })
    .await;
    let others: Vec<_> = (0..cluster.nodes().len())
        .filter(|node| *node != dead)
        .collect();
    let through = cluster.addresses_of(&others);
    cluster.wipe(dead, &through);
    cluster[dead].start().await;
}

/// Kills a node shortly after it has begun to move its old files, and starts it again.
async fn interrupt_healing(node: &mut TestNode, random: &mut Random) {
    let left = node.data_dir().join("left-1");
    wait_closely_for("the old files' folder", VOTER_WITHIN, async || {
        fs::metadata(&left).map_err(|error| error.to_string())
    })
    .await;
    keep_fault_for(Duration::from_millis(1 << random.below(9))).await;
    node.kill();
    node.spawn();
}

/// Starts three founders, or one founder and two nodes that join it.
async fn form(random: &mut Random) -> Cluster {
    let mut cluster = Cluster::builder().args(&FLAGS).prepare().await;
    if random.one_in(2) {
        cluster.form().await;
        return cluster;
    }
    let list = cluster.addresses_of(&[0, 1, 2]).join(",");
    for node in cluster.nodes_mut() {
        node.add_args(["-cluster", &list]);
        node.spawn();
    }
    cluster.wait_voters(3).await;
    cluster
}

/// Returns the outcome, the acknowledged writes, and the time until the cluster had three voters.
async fn round(mut random: Random) -> (DamageOutcome, usize, Duration) {
    let mut cluster = form(&mut random).await;
    let victim = random.below(3);
    let lagging = (victim + 1 + random.below(2)) % 3;
    let intact = 3 - victim - lagging;
    let writers = Writers::start_with_values(&cluster.addresses(), CLIENTS, MOST_VALUE_BYTES);
    writers.wait_acknowledged(BETWEEN, RECOVERED_WITHIN).await;
    if !random.one_in(3) {
        cluster[victim]
            .post("/api/cluster/snapshot", "")
            .await
            .expect_status(200);
    }
    if random.one_in(3) {
        // This starts a second log file.
        for number in 0..5 {
            let key = format!("/api/keys/large-{number}");
            cluster[victim]
                .put(&key, &"x".repeat(900_000))
                .await
                .expect_status(201);
        }
    }
    cluster[lagging].stop().await;
    writers.wait_acknowledged(BETWEEN, RECOVERED_WITHIN).await;
    let history = writers.stop().await;
    if random.one_in(2) {
        keep_fault_for(RECORDED_AFTER).await;
        cluster[victim].kill();
    } else {
        assert_eq!(cluster[victim].stop().await.code(), Some(0));
    }
    cluster[intact].kill();

    let damage = Damage::make(&cluster[victim].data_dir(), &mut random);
    let began = Instant::now();
    cluster[lagging].spawn();
    let outcome = start(&mut cluster[victim], &damage).await;
    measured(&format!("{damage}: {outcome:?}"));
    cluster[intact].start().await;
    if outcome == DamageOutcome::Refused {
        replace(&mut cluster, victim).await;
    } else if outcome == DamageOutcome::Healed && random.one_in(3) {
        interrupt_healing(&mut cluster[victim], &mut random).await;
    }
    cluster[victim].wait_ready().await;
    cluster.wait_voters(3).await;
    let took = began.elapsed();
    assert!(took < VOTER_WITHIN, "{damage}: {took:?}");
    cluster.assert_converged_after_damage(Some(victim)).await;
    history.assert_kept(&cluster[victim], "stale").await;
    (outcome, history.acknowledged(), took)
}

#[tokio::test]
async fn damage_on_a_stopped_member_loses_no_write() {
    let rounds = settings::rounds(settings::by_tier(2, 8), 300);
    let mut random = Random::new(settings::seed());
    let all = (0..rounds).map(|_| round(Random::new(random.below(usize::MAX) as u64)));
    let results: Vec<_> = futures::stream::iter(all)
        .buffer_unordered(ROUNDS_AT_ONCE)
        .collect()
        .await;
    let [harmless, healed, refused] = [
        DamageOutcome::Harmless,
        DamageOutcome::Healed,
        DamageOutcome::Refused,
    ]
    .map(|outcome| results.iter().filter(|it| it.0 == outcome).count());
    let acknowledged: usize = results.iter().map(|it| it.1).sum();
    let longest = results.iter().map(|it| it.2).max().unwrap_or_default();
    measured(&format!(
        "{rounds} damaged files: {healed} healed, {refused} refused for node.json, {harmless} harmless; \
         three voters within {longest:.1?}; 0 of {acknowledged} acknowledged writes lost"
    ));
    assert!(
        healed >= settings::rounds(0, 100),
        "too few damages had an effect"
    );
}
