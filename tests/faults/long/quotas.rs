//! A job with many connections writes against its quota, also while leaders are killed. The history
//! shows that the job never had a byte too many, and other folders stay writable meanwhile.
//!
//! There are three kills; with `CONCLAVE_TEST_TIER=full`, thirty.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::time::Duration;

use conclave_tests::api::watch::put;
use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::http::assert_problem;
use conclave_tests::report::measured;
use conclave_tests::sse::Subscription;
use conclave_tests::wait::before_retry;
use conclave_tests::watch::{ReferenceLog, WatchChange};
use conclave_tests::{Client, Cluster, Random, Request, TestNode, Writers, settings, wait_for};
use futures::future::join_all;
use serde_json::json;

const CONNECTIONS: usize = 64;
const FOLDER: &str = "job/";
/// The job wants about twice its quota.
const QUOTA_BYTES: usize = 100_000;
const KEYS: usize = 400;
const MAX_VALUE_BYTES: usize = 600;
/// What a key counts beside its name and its value.
const KEY_OVERHEAD_BYTES: usize = 320;
/// The refusals before each kill, and while the node is down.
const STEP: usize = 1_000;
const REFUSED_WITHIN: Duration = Duration::from_secs(60);

#[derive(Default)]
struct RunawayJob {
    refusals: Cell<usize>,
    is_over: Cell<bool>,
}

impl RunawayJob {
    async fn connection(&self, address: &str, mut random: Random) {
        let mut client = Client::new(address);
        while !self.is_over.get() {
            let target = format!("/api/keys/{FOLDER}{}", random.below(KEYS));
            let request = if random.one_in(8) {
                Request::delete(&target)
            } else {
                Request::put(&target, "v".repeat(random.below(MAX_VALUE_BYTES)))
            };
            match client.send(&request).await {
                Ok(answer) if matches!(answer.status, 200 | 201 | 404) => {}
                Ok(answer) if !matches!(answer.status, 429 | 503 | 504) => {
                    assert_problem(&answer, 507, "quota_exceeded");
                    self.refusals.update(|count| count + 1);
                }
                Ok(_) | Err(_) => before_retry().await,
            }
        }
    }

    /// Waits for more refusals, and for more writes to other folders.
    async fn goes_on_beside(&self, others: &Writers) {
        let wanted = self.refusals.get() + STEP;
        wait_for("refusals", REFUSED_WITHIN, async || {
            let count = self.refusals.get();
            (count >= wanted).then_some(()).ok_or(count.to_string())
        })
        .await;
        others.wait_acknowledged(20, RECOVERED_WITHIN).await;
    }
}

/// Returns the folder's bytes after each change.
fn used_bytes(changes: &[WatchChange]) -> Vec<usize> {
    let (mut sizes, mut used) = (BTreeMap::new(), 0);
    Vec::from_iter(changes.iter().map(|change| {
        let value = change.value();
        let size = value.map_or(0, |it| change.name.len() + it.len() + KEY_OVERHEAD_BYTES);
        used = used + size - sizes.insert(&change.name, size).unwrap_or(0);
        used
    }))
}

async fn reported_bytes(node: &TestNode) -> usize {
    let list = node.get(&format!("/api/quotas?prefix={FOLDER}")).await;
    let used = list.expect_status(200).json()["quotas"][0]["used_bytes"].as_u64();
    used.expect("a size") as usize
}

#[tokio::test]
async fn sixty_four_connections_never_exceed_their_quota_and_stop_nobody_else() {
    let mut random = Random::new(settings::seed());
    let mut cluster = Cluster::start().await;
    let addresses = cluster.addresses();
    let quota = json!({"limit_bytes": QUOTA_BYTES}).to_string();
    let target = format!("/api/quotas?prefix={FOLDER}");
    cluster[0].put(&target, &quota).await.expect_status(200);

    let others = Writers::start_paced(&addresses, 3, Duration::from_millis(10));
    let job = RunawayJob::default();
    let connections = addresses.iter().cycle().take(CONNECTIONS);
    let connections = connections.map(|it| job.connection(it, Random::new(random.number())));
    let kills = settings::rounds(3, 30);
    let faults = async {
        for _ in 0..kills {
            job.goes_on_beside(&others).await;
            let leader = cluster.leader().await;
            cluster[leader].kill();
            job.goes_on_beside(&others).await;
            cluster[leader].start().await;
        }
        job.is_over.set(true);
    };
    tokio::join!(join_all(connections), faults);
    let written = others.stop().await;

    let end = put(&cluster[0], "end", "").await;
    cluster.assert_converged().await;
    let history = ReferenceLog::read(&addresses[0], end).await;
    let used = used_bytes(&history.select(&Subscription::all().prefix(FOLDER)));
    let most = used.iter().copied().max().expect("a write");
    assert!(most <= QUOTA_BYTES, "{most} of {QUOTA_BYTES} bytes");
    assert!(most > QUOTA_BYTES - KEY_OVERHEAD_BYTES, "only {most} bytes");
    for node in cluster.nodes() {
        assert_eq!(Some(&reported_bytes(node).await), used.last());
        written.assert_kept(node, "stale").await;
    }
    measured(&format!(
        "{CONNECTIONS} connections, {kills} kills: at most {most} of {QUOTA_BYTES} bytes after {} changes \
         and {} refusals; {} writes to other folders",
        used.len(),
        job.refusals.get(),
        written.acknowledged()
    ));
}
