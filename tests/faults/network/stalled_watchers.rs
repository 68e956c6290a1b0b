//! Watchers that never read use bounded memory and are disconnected, while other watchers get every
//! event. `conclave-bench --stalled` measures this at a larger scale.

use std::time::{Duration, Instant};

use conclave_tests::cluster::usage::open_connections;
use conclave_tests::load::feed::{FeedEvent, RawFeed};
use conclave_tests::load::stalled::StalledClient;
use conclave_tests::report::measured;
use conclave_tests::{Cluster, Request, TestNode, wait_for};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::timeout;

const STALLED: usize = 20;
const HEALTHY: usize = 5;
const CLIENTS: u64 = 8;
/// Number of keys per client. They are overwritten repeatedly, so that the state does not grow.
const KEYS: u64 = 50;
const VALUE_BYTES: usize = 4_000;
/// Initial backlog of a stalled watcher, in changes. Socket buffers hold only part of it.
const BEHIND: u64 = 900;
/// Duration of the write load, first without and then with the stalled watchers.
const LOAD: Duration = Duration::from_secs(10);
/// The budget is 32 MiB per 200 stalled watchers, plus 1 MiB for the rest of the process.
const MOST_GROWTH: u64 = (32 << 20) * STALLED as u64 / 200 + (1 << 20);
/// The server disconnects a client that reads nothing for 30 s.
const CLOSED_WITHIN: Duration = Duration::from_secs(30 + 5);
const SETTLED_WITHIN: Duration = Duration::from_secs(10);
/// Timeout for the healthy watchers to receive the last write.
const TOLD_WITHIN: Duration = Duration::from_secs(10);
const TARGET: &str = "/api/events?prefix=stalled/&types=put";

#[tokio::test]
async fn watchers_that_never_read_cost_little_and_are_closed() {
    let cluster = Cluster::single().await;
    let node = &cluster[0];
    let mut healthy = Vec::new();
    for _ in 0..HEALTHY {
        healthy.push(HealthyWatcher::start(node).await);
    }
    let mut written = write(node, LOAD, BEHIND).await;
    let last = *written.last().expect("writes");
    for one in &mut healthy {
        one.told_up_to(last).await;
    }

    // Nothing is written meanwhile, so any memory growth is due to the stalled watchers.
    let before = settled_memory(node).await;
    let stalled = stall(node, last - BEHIND).await;
    let after = settled_memory(node).await;
    let grown = after.saturating_sub(before);

    written.extend(write(node, LOAD, 0).await);
    let last = *written.last().expect("writes");
    for mut one in healthy {
        let told = one.told_up_to(last).await;
        assert!(told == written, "got {} of {}", told.len(), written.len());
    }
    let closed = closed(&stalled).await;
    measured(&format!(
        "{STALLED} watchers that never read cost {} KiB and were closed after {:.1} to {:.1} s; \
         {HEALTHY} others got all of {} writes",
        grown >> 10,
        closed[0].as_secs_f64(),
        closed[STALLED - 1].as_secs_f64(),
        written.len(),
    ));
    assert!(grown <= MOST_GROWTH, "{grown} bytes");
    for one in stalled {
        let end = one.read_end().await;
        assert!(!end.contains("still open"), "{end}");
    }
    cluster.assert_converged().await;
}

/// Opens the stalled watchers at an earlier revision.
async fn stall(node: &TestNode, since: u64) -> Vec<StalledClient> {
    let target = format!("{TARGET}&since={since}");
    let mut stalled = Vec::new();
    for _ in 0..STALLED {
        let one = StalledClient::open(&node.http_address(), &target).await;
        stalled.push(one.expect("a connection"));
    }
    wait_for("all watchers connect", SETTLED_WITHIN, async || {
        match node.try_status().await?["watchers"].as_u64() {
            Some(watchers) if watchers == (STALLED + HEALTHY) as u64 => Ok(()),
            other => Err(format!("{other:?} watchers")),
        }
    })
    .await;
    stalled
}

/// Waits until the node's memory has stayed the same for a while, and returns it.
async fn settled_memory(node: &TestNode) -> u64 {
    const WHILE: Duration = Duration::from_secs(1);
    const SAME: u64 = 64 << 10;
    let (mut last, mut since) = (0, Instant::now());
    wait_for("memory that stays the same", SETTLED_WITHIN, async || {
        let now = node.resident_bytes();
        if now.abs_diff(last) > SAME {
            (last, since) = (now, Instant::now());
        }
        if since.elapsed() >= WHILE {
            Ok(now)
        } else {
            Err(format!("{now} bytes"))
        }
    })
    .await
}

/// Waits until the node has closed every stalled client. Returns their connection lifetimes,
/// sorted.
async fn closed(stalled: &[StalledClient]) -> Vec<Duration> {
    let mut closed: Vec<Option<Duration>> = vec![None; stalled.len()];
    wait_for(
        "stalled watchers are disconnected",
        CLOSED_WITHIN,
        async || {
            let open = open_connections(stalled[0].server());
            for (one, closed) in stalled.iter().zip(&mut closed) {
                if !open.contains(&one.client()) {
                    closed.get_or_insert(one.opened().elapsed());
                }
            }
            let left = closed.iter().filter(|closed| closed.is_none()).count();
            if left == 0 {
                Ok(())
            } else {
                Err(format!("{left} are open"))
            }
        },
    )
    .await;
    let mut closed: Vec<_> = closed.into_iter().flatten().collect();
    closed.sort_unstable();
    assert!(closed[STALLED - 1] <= CLOSED_WITHIN, "{closed:?}");
    closed
}

/// Writes for at least `time` and at least `least` times. Returns the sorted revisions.
async fn write(node: &TestNode, time: Duration, least: u64) -> Vec<u64> {
    let until = Instant::now() + time;
    let least = least.div_ceil(CLIENTS);
    let client = |number: u64| {
        let mut client = node.client();
        tokio::spawn(async move {
            let mut revisions = Vec::new();
            while Instant::now() < until || (revisions.len() as u64) < least {
                let key = revisions.len() as u64 % KEYS;
                let target = format!("/api/keys/stalled/{number}/{key}");
                let request = Request::put(&target, "x".repeat(VALUE_BYTES));
                let answer = client.send(&request).await.expect("an answer");
                assert!(matches!(answer.status, 200 | 201), "{answer:?}");
                revisions.push(answer.expect_number("conclave-revision"));
            }
            revisions
        })
    };
    let mut revisions = Vec::new();
    for client in (0..CLIENTS).map(client).collect::<Vec<_>>() {
        revisions.extend(client.await.expect("a client does not panic"));
    }
    revisions.sort_unstable();
    revisions
}

/// A watcher that reads its stream until dropped.
struct HealthyWatcher {
    told: watch::Receiver<Vec<u64>>,
    task: JoinHandle<()>,
}

impl HealthyWatcher {
    /// Opens a stream and waits for its `hello` event.
    async fn start(node: &TestNode) -> Self {
        let feed = RawFeed::open(&node.http_address(), TARGET).await;
        let mut feed = feed.expect("a stream");
        let mut has_begun = false;
        while !has_begun {
            let read = feed.read(|event| has_begun |= event.name == b"hello");
            assert!(
                read.await.expect("a stream"),
                "the stream ended before `hello`"
            );
        }
        let (sender, told) = watch::channel(Vec::new());
        let task = tokio::spawn(async move {
            loop {
                let mut new = Vec::new();
                let put = |event: FeedEvent<'_>| {
                    if event.name == b"put" {
                        new.push(event.id.expect("one change in a revision"));
                    }
                };
                // A closed stream is detected later as a missing event.
                let Ok(true) = feed.read(put).await else {
                    return;
                };
                sender.send_modify(|told| told.append(&mut new));
            }
        });
        Self { told, task }
    }

    /// Waits until the watcher has received a revision, and returns all revisions received.
    async fn told_up_to(&mut self, revision: u64) -> Vec<u64> {
        let told = self.told.wait_for(|told| told.last() >= Some(&revision));
        let told = timeout(TOLD_WITHIN, told).await;
        told.expect("the revision arrives in time")
            .expect("the stream stays open")
            .clone()
    }
}

impl Drop for HealthyWatcher {
    fn drop(&mut self) {
        self.task.abort();
    }
}
