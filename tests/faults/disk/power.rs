//! Power cuts under load, with one disk per node: no acknowledged write is lost and every data
//! directory opens. Control tests show that a cut catches a server that acknowledges before it
//! syncs.
//!
//! Needs root, loop devices, `mkfs.ext4` and a C compiler; without them the tests are reported as
//! skipped. `CONCLAVE_TEST_SEED` replays the intervals between cuts. CI cuts one node and all nodes
//! 4 times; `CONCLAVE_TEST_TIER=full` 500 and 100 times.

use std::time::{Duration, Instant};

use conclave_tests::cluster::node::READY_WITHIN;
use conclave_tests::faults::loop_disk;
use conclave_tests::faults::native::{NO_SYNC, NativeProgram};
use conclave_tests::faults::power::{Cut, Neighbour, PowerSwitch};
use conclave_tests::load::multi_values::{self, MultiValues};
use conclave_tests::load::writers::{WriteLog, Writers};
use conclave_tests::report::{measured, skipped};
use conclave_tests::settings::{self, by_tier, rounds};
use conclave_tests::{Cluster, Random, TestNode, wait_for};

/// Size of a node's sparse disk image.
const DISK_MIB: u64 = 512;
/// Low limits, so that snapshots and log purges are in progress when the power fails.
const FLAGS: [&str; 6] = [
    "-snapshot-log-bytes",
    "262144",
    "-snapshot-log-keep",
    "100",
    "-history-bytes",
    "67108864",
];
const CLIENTS: usize = 6;
const MOST_VALUE_BYTES: usize = 12_000;
/// Number of power cuts between full checks. Each check deletes the keys to keep the state small.
const BETWEEN_REMOVALS: usize = 25;
/// Writes acknowledged this shortly before a cut are most at risk and are counted separately.
const JUST_BEFORE: Duration = Duration::from_millis(50);
const RECOVERED_WITHIN: Duration = Duration::from_secs(30);

/// A cluster with one disk per node, and its write history.
struct PowerRig {
    cluster: Cluster,
    switch: PowerSwitch,
    random: Random,
    /// Writes since the keys were last deleted.
    history: Option<WriteLog>,
    /// Number of acknowledged writes already checked and deleted.
    acknowledged: usize,
    cuts: usize,
    in_disk: usize,
    just_before: usize,
}

impl PowerRig {
    async fn start(seed: u64) -> Self {
        let cluster = Cluster::builder()
            .args(&FLAGS)
            .disks(DISK_MIB)
            .start()
            .await;
        Self {
            switch: PowerSwitch::new(cluster.folder()),
            cluster,
            random: Random::new(seed),
            history: None,
            acknowledged: 0,
            cuts: 0,
            in_disk: 0,
            just_before: 0,
        }
    }

    /// Cuts power to some nodes under load, restarts them, and checks that no acknowledged write is
    /// lost.
    async fn round(&mut self, nodes: &[usize]) {
        let writers =
            Writers::start_with_values(&self.cluster.addresses(), CLIENTS, MOST_VALUE_BYTES);
        let prefix = format!("cut-{}/", self.cuts);
        let multi = MultiValues::start(&prefix, &self.cluster.addresses(), 2, self.random.number());
        // Each `Neighbour` forces journal commits on a node's disk until the disk loses power.
        let others = nodes.iter().map(|&node| Neighbour::of(&self.cluster[node]));
        let others: Vec<_> = others.collect();
        let distance = 30 + self.random.below(90);
        let distance = u64::try_from(distance).expect("a small number");
        writers.wait_acknowledged(distance, RECOVERED_WITHIN).await;
        let cut = self.switch.cut(&mut self.cluster, nodes, others).await;
        // Stop the multi-master writers now: a later write would hide a lost one.
        let multi = multi.stop().await;
        if nodes.len() == 1 {
            // The other nodes keep accepting writes.
            writers.wait_acknowledged(30, RECOVERED_WITHIN).await;
        }
        for &node in nodes {
            self.cluster[node].spawn();
        }
        self.note(&cut, writers.stop().await);
        for &node in nodes {
            self.cluster[node].wait_ready().await;
        }
        let history = self.history.as_ref().expect("a round");
        let node = &self.cluster[nodes[self.cuts % nodes.len()]];
        // Only a `consistent` read waits for the leader to commit the recovered log. Reading one
        // node is enough, because the states are compared afterwards.
        wait_for(
            "a leader that has committed",
            RECOVERED_WITHIN,
            async || {
                let absent = node.try_get("/api/keys/absent?level=consistent").await;
                match absent {
                    Ok(answer) if answer.status == 404 => Ok(()),
                    other => Err(format!("{other:?}")),
                }
            },
        )
        .await;
        history.assert_kept(node, "consistent").await;
        self.cluster.assert_converged().await;
        multi_values::assert_kept(&self.cluster, &multi).await;
        if self.cuts.is_multiple_of(BETWEEN_REMOVALS) {
            self.check_and_remove().await;
        }
    }

    /// Verifies all writes on all nodes, then deletes them.
    async fn check_and_remove(&mut self) {
        let Some(history) = self.history.take() else {
            return;
        };
        for node in self.cluster.nodes() {
            history.assert_kept(node, "consistent").await;
        }
        self.cluster.assert_converged().await;
        self.acknowledged += history.acknowledged();
        history.remove_all(&self.cluster[0]).await;
    }

    fn note(&mut self, cut: &Cut, history: WriteLog) {
        self.cuts += 1;
        self.in_disk += cut.in_disk;
        self.just_before += history.acknowledged_before(cut.at, JUST_BEFORE);
        match &mut self.history {
            None => self.history = Some(history),
            Some(all) => all.extend(history),
        }
    }

    async fn finish(mut self, what: &str, took: Duration) {
        self.check_and_remove().await;
        measured(&format!(
            "power cuts, {what}: {} cuts in {:.0} s, 0 of {} acknowledged writes lost, {} of them \
             from the last {JUST_BEFORE:?} before a cut; {} threads were in a disk operation",
            self.cuts,
            took.as_secs_f64(),
            self.acknowledged,
            self.just_before,
            self.in_disk,
        ));
    }
}

#[tokio::test]
async fn power_cuts_of_one_node_lose_no_acknowledged_write() {
    if let Some(what) = loop_disk::missing() {
        return skipped(&format!("power cuts of one node need {what}"));
    }
    let started = Instant::now();
    let mut bench = PowerRig::start(settings::seed()).await;
    for round in 0..rounds(4, 500) {
        // Every other round targets the current leader, which forces an election.
        let node = if round % 2 == 0 {
            bench.cluster.leader().await
        } else {
            let followers = bench.cluster.followers().await;
            followers[bench.random.below(followers.len())]
        };
        bench.round(&[node]).await;
    }
    bench.finish("one node", started.elapsed()).await;
}

#[tokio::test]
async fn power_cuts_of_all_nodes_at_once_lose_no_acknowledged_write() {
    if let Some(what) = loop_disk::missing() {
        return skipped(&format!("power cuts of all nodes need {what}"));
    }
    let started = Instant::now();
    let mut bench = PowerRig::start(settings::seed()).await;
    for _ in 0..rounds(by_tier(2, 4), 100) {
        bench.round(&[0, 1, 2]).await;
    }
    bench.finish("all nodes", started.elapsed()).await;
}

#[tokio::test]
async fn a_power_cut_finds_a_server_that_does_not_sync() {
    if let Some(what) = loop_disk::missing() {
        return skipped(&format!("a power cut without syncs needs {what}"));
    }
    let found = found_by_cuts(&NO_SYNC, 10).await;
    measured(&format!("power cuts of nodes that do not sync: {found}"));
}

/// Runs all nodes with a library that breaks syncs and cuts their power up to
/// `most` times. Returns the damage found.
pub(crate) async fn found_by_cuts(library: &NativeProgram, most: usize) -> String {
    let mut cluster = Cluster::builder().disks(DISK_MIB).start().await;
    let switch = PowerSwitch::new(cluster.folder());
    let library = library.compile(cluster.folder());
    let library = library.to_str().expect("a plain path");
    for node in cluster.nodes_mut() {
        // Create the directories with working syncs, so that only acknowledgements are under test.
        node.stop().await;
        node.set_env(&[("LD_PRELOAD", library)]);
        node.spawn();
    }
    for cut in 1..=most {
        for node in cluster.nodes_mut() {
            node.wait_ready().await;
        }
        let writers = Writers::start_with_values(&cluster.addresses(), CLIENTS, MOST_VALUE_BYTES);
        writers.wait_acknowledged(100, RECOVERED_WITHIN).await;
        switch.cut(&mut cluster, &[0, 1, 2], Vec::new()).await;
        let history = writers.stop().await;
        for node in cluster.nodes_mut() {
            node.spawn();
        }
        let found = wait_for("a verdict", RECOVERED_WITHIN, async || {
            verdict(&mut cluster, &history).await
        })
        .await;
        if let Some(found) = found {
            return format!("{found}, by cut {cut}");
        }
    }
    panic!("{most} power cuts have not noticed that syncs are broken");
}

/// Returns the damage from a power cut, once a node has exited or responded.
async fn verdict(cluster: &mut Cluster, history: &WriteLog) -> Result<Option<String>, String> {
    for node in cluster.nodes_mut() {
        if let Some(status) = node.exited() {
            let log = node.stderr();
            let last = log.lines().last().unwrap_or_default();
            return Ok(Some(format!("{} ended with {status}: {last}", node.name())));
        }
    }
    for node in cluster.nodes() {
        // A leader that has not committed yet returns 503, which is not data loss.
        let absent = node.try_get("/api/keys/absent?level=consistent").await;
        if absent.is_ok_and(|answer| answer.status == 404) {
            let wrong = history.wrong_at(node, "consistent").await;
            let lost = format!(
                "{} of {} acknowledged writes lost",
                wrong.len(),
                history.acknowledged()
            );
            return Ok((!wrong.is_empty()).then_some(lost));
        }
    }
    Err("no node has exited or responded".to_owned())
}

/// Waits until the file `lower-bound` covers the whole log, and returns its text.
async fn current_lower_bound(node: &TestNode) -> String {
    let index = node.status_number("last_log_index").await;
    wait_for("a current lower bound", READY_WITHIN, async || {
        let text = std::fs::read_to_string(node.data_dir().join("lower-bound")).unwrap_or_default();
        let json = text.split_once(' ').unwrap_or_default().1;
        let bound: serde_json::Value = serde_json::from_str(json).unwrap_or_default();
        let is_current = bound["last_index"].as_u64() >= Some(index);
        is_current.then_some(text).ok_or(bound.to_string())
    })
    .await
}

/// Simulates a power cut after the file system journalled the new file size but before the data was
/// written. The added blocks read as zeros. The log opens only if its lower bound does not include them.
#[tokio::test]
async fn a_log_whose_last_write_reached_the_disk_in_part_opens() {
    const BLOCK: usize = 4_096;
    let mut cluster = Cluster::single().await;
    cluster[0]
        .put("/api/keys/kept", "1")
        .await
        .expect_status(201);
    let earlier_bound = current_lower_bound(&cluster[0]).await;
    let value = "x".repeat(5 * BLOCK);
    cluster[0]
        .put("/api/keys/torn", &value)
        .await
        .expect_status(201);
    current_lower_bound(&cluster[0]).await;
    cluster[0].kill();

    let folder = cluster[0].data_dir().join("raft");
    let files = std::fs::read_dir(&folder).expect("the log").flatten();
    let logs = files.map(|file| file.path());
    let log = logs
        .filter(|path| path.extension().is_some_and(|end| end == "wal"))
        .max();
    let log = log.expect("a file of the log");
    let bytes = std::fs::read(&log).expect("readable");
    let torn = bytes
        .windows(BLOCK)
        .position(|part| part.iter().all(|byte| *byte == b'x'));
    let start = torn
        .expect("the value is in the log")
        .next_multiple_of(BLOCK);
    // Create a sparse hole rather than writing zeros.
    let file = std::fs::File::options().write(true).open(&log);
    let file = file.expect("writable");
    file.set_len(start as u64).expect("a shorter file");
    file.set_len(bytes.len() as u64).expect("a longer file");
    drop(file);

    cluster[0].spawn();
    assert_eq!(cluster[0].wait_exit(READY_WITHIN).await.code(), Some(1));
    cluster[0].wait_logs(&["but had reached entry"]).await;

    // A real cut comes before the sync, and so before the bound includes the write.
    std::fs::write(cluster[0].data_dir().join("lower-bound"), earlier_bound).unwrap();
    cluster[0].start().await;
    let kept = cluster[0].get("/api/keys/kept?level=consistent").await;
    assert_eq!(kept.expect_status(200).text(), "1");
    let torn = cluster[0].get("/api/keys/torn?level=consistent").await;
    torn.expect_status(404);
    let file = format!("of `{}`", log.display());
    cluster[0]
        .wait_logs(&[
            "the log has a torn end: cutting off",
            "bytes at offset",
            &file,
        ])
        .await;
    cluster.assert_converged().await;
}
