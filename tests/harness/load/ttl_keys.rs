//! Keys that expire: each is written with a time to live and watched until it is gone.
//!
//! The client checks two bounds. A read *answered* within the TTL after the put was *sent* must
//! find the key. A read *sent* more than the TTL plus three seconds after the put was
//! *acknowledged* must not find it. Time without a leader extends the second bound.

use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use conclave_test_support::Random;
use tokio::task::JoinSet;

use crate::http::{Client, Request};
use crate::wait;

/// How long a key may outlive its TTL, excluding time without a leader.
pub const LATE: Duration = Duration::from_secs(3);
/// TTL range in seconds: (minimum, maximum extra).
const TTL_SECONDS: (u64, usize) = (1, 5);
/// Response timeout.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);
/// Polling interval for a key that is about to expire.
const LOOK: Duration = Duration::from_millis(150);
/// Pause after a failed read, such as one sent to a killed node. It is short because it adds to the
/// measured expiry delay.
const RETRY: Duration = Duration::from_millis(20);
/// How long after a key's TTL the client gives up waiting for a conclusive read.
const GIVEN_UP_AFTER: Duration = Duration::from_secs(60);
/// Maximum number of violations kept.
const COMPLAINTS: usize = 20;

/// Periods without a leader.
#[derive(Debug, Clone, Default)]
pub struct Outages(Arc<Mutex<Vec<Outage>>>);

/// The start of an outage and, once it is over, its end.
type Outage = (Instant, Option<Instant>);

impl Outages {
    /// Starts an outage. Call before taking the leader down.
    pub fn begin(&self) {
        locked(&self.0).push((Instant::now(), None));
    }

    /// Ends the outage. Call once there is certainly a leader.
    pub fn end(&self) {
        if let Some((_, end)) = locked(&self.0).last_mut() {
            end.get_or_insert_with(Instant::now);
        }
    }

    /// Returns the total outage time between `from` and `to`.
    #[must_use]
    pub fn between(&self, from: Instant, to: Instant) -> Duration {
        let outages = locked(&self.0);
        let parts = outages.iter().map(|(began, ended)| {
            let ended = ended.unwrap_or(to).min(to);
            ended.saturating_duration_since((*began).max(from))
        });
        parts.sum()
    }
}

/// Running clients.
#[derive(Debug)]
pub struct TtlKeys {
    shared: Arc<TtlContext>,
    writer: tokio::task::JoinHandle<JoinSet<()>>,
}

/// The clients' results.
#[derive(Debug, Default)]
pub struct TtlReport {
    /// Keys that expired, including those whose TTL was restarted by a second put.
    pub expired: usize,
    /// Keys whose TTL was removed, so they must not expire.
    pub kept: Vec<String>,
    /// Reads that found a key within its TTL.
    pub present: usize,
    /// By how much keys outlived their TTLs, time without a leader not counted.
    pub late: Vec<Duration>,
    pub wrong: Vec<String>,
}

impl fmt::Display for TtlReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut late = self.late.clone();
        late.sort_unstable();
        let at = |percent: usize| late.get(late.len() * percent / 100).or(late.last());
        let at = |percent: usize| at(percent).copied().unwrap_or_default().as_millis();
        write!(
            f,
            "{} keys expired, p50 {} ms, p99 {} ms, max {} ms after their time; {} kept; {} reads \
             in their time; {} wrong",
            self.expired,
            at(50),
            at(99),
            at(100),
            self.kept.len(),
            self.present,
            self.wrong.len()
        )
    }
}

#[derive(Debug)]
struct TtlContext {
    addresses: Vec<String>,
    outages: Outages,
    stop: AtomicBool,
    started: AtomicUsize,
    lives: Mutex<TtlReport>,
}

impl TtlContext {
    fn complain(&self, what: String) {
        let mut lives = locked(&self.lives);
        if lives.wrong.len() < COMPLAINTS {
            lives.wrong.push(what);
        }
    }
}

impl TtlKeys {
    /// Starts the workload, which creates a key about every `pace`.
    #[must_use]
    pub fn start(addresses: &[String], outages: &Outages, pace: Duration, seed: u64) -> Self {
        let shared = Arc::new(TtlContext {
            addresses: addresses.to_vec(),
            outages: outages.clone(),
            stop: AtomicBool::new(false),
            started: AtomicUsize::new(0),
            lives: Mutex::default(),
        });
        let writer = tokio::spawn(begin_keys(Arc::clone(&shared), pace, Random::new(seed)));
        Self { shared, writer }
    }

    /// Returns the number of keys started so far.
    #[must_use]
    pub fn started(&self) -> usize {
        self.shared.started.load(Ordering::Relaxed)
    }

    /// Waits until a total of `wanted` keys have expired.
    ///
    /// # Panics
    ///
    /// `deadline` passes first.
    pub async fn wait_expired(&self, wanted: usize, deadline: Duration) {
        wait::wait_for("expired keys", deadline, async || {
            let expired = locked(&self.shared.lives).expired;
            if expired >= wanted {
                Ok(())
            } else {
                Err(format!("{expired} of {wanted}"))
            }
        })
        .await;
    }

    /// Stops creating keys, waits for the running clients, and returns the report.
    ///
    /// # Panics
    ///
    /// A client has panicked.
    pub async fn finish(self) -> TtlReport {
        self.shared.stop.store(true, Ordering::Relaxed);
        let mut lives = self.writer.await.expect("the writer does not panic");
        while let Some(ended) = lives.join_next().await {
            ended.expect("a client does not panic");
        }
        std::mem::take(&mut *locked(&self.shared.lives))
    }
}

async fn begin_keys(shared: Arc<TtlContext>, pace: Duration, mut random: Random) -> JoinSet<()> {
    let mut lives = JoinSet::new();
    while !shared.stop.load(Ordering::Relaxed) {
        let number = shared.started.fetch_add(1, Ordering::Relaxed);
        let life = TtlClient {
            key: format!("ttl/{number}"),
            random: Random::new(random.number()),
            shared: Arc::clone(&shared),
        };
        lives.spawn(life.run());
        wait::pass(pace).await;
    }
    lives
}

/// The client of one key.
struct TtlClient {
    key: String,
    random: Random,
    shared: Arc<TtlContext>,
}

/// When a put was sent and acknowledged, and its TTL.
#[derive(Debug, Clone, Copy)]
struct TtlPut {
    sent: Instant,
    acknowledged: Instant,
    ttl: Duration,
}

enum KeyPresence {
    Present,
    Absent,
    /// No conclusive response.
    Nothing,
}

impl TtlClient {
    async fn run(mut self) {
        let Some(mut put) = self.put_with_ttl().await else {
            return;
        };
        match self.random.below(8) {
            0 => return self.keep(put).await,
            1 => {
                // A second put before expiry restarts the TTL.
                self.watch_until(put, put.sent + put.ttl / 2).await;
                match self.put_with_ttl().await {
                    Some(second) => put = second,
                    None => return,
                }
            }
            _ => {}
        }
        self.watch_until(put, put.sent + put.ttl).await;
        self.watch_end(put).await;
    }

    async fn put_with_ttl(&mut self) -> Option<TtlPut> {
        let (least, more) = TTL_SECONDS;
        let seconds = least + self.random.below(more) as u64;
        let ttl = Duration::from_secs(seconds);
        let (sent, acknowledged) = self.put(&format!("?ttl={seconds}s")).await?;
        Some(TtlPut {
            sent,
            acknowledged,
            ttl,
        })
    }

    /// Puts the key. Returns when the write was sent and acknowledged, or `None` if it failed or
    /// its outcome is unknown.
    async fn put(&mut self, query: &str) -> Option<(Instant, Instant)> {
        let request = Request::put(&format!("/api/keys/{}{query}", self.key), "x");
        let sent = Instant::now();
        let answer = self.client().send(&request).await;
        let done = answer.is_ok_and(|response| matches!(response.status, 200 | 201));
        done.then(|| (sent, Instant::now()))
    }

    fn client(&mut self) -> Client {
        let addresses = &self.shared.addresses;
        let address = &addresses[self.random.below(addresses.len())];
        Client::new(address).with_timeout(ANSWER_WITHIN)
    }

    async fn read(&mut self) -> (Instant, KeyPresence) {
        let request = Request::get(&format!("/api/keys/{}?level=consistent", self.key));
        let sent = Instant::now();
        let answer = self.client().send(&request).await;
        let found = match answer {
            Ok(response) if response.status == 200 => KeyPresence::Present,
            Ok(response) if response.status == 404 => KeyPresence::Absent,
            _ => KeyPresence::Nothing,
        };
        (sent, found)
    }

    /// Reads the key at shrinking intervals until `end`, and reports it if it expires early.
    async fn watch_until(&mut self, put: TtlPut, end: Instant) {
        loop {
            let now = Instant::now();
            let left = end.saturating_duration_since(now);
            if left.is_zero() {
                return;
            }
            let part = u64::try_from(left.as_millis()).unwrap_or(0) / 2;
            let pause = Duration::from_millis(part + self.random.number() % (part + 1));
            wait::pass(pause.min(left).max(Duration::from_millis(5))).await;
            match self.read().await.1 {
                KeyPresence::Absent if Instant::now() < put.sent + put.ttl => {
                    let early = put.sent + put.ttl - Instant::now();
                    let what = format!("{} is gone {early:?} before its expiry: {put:?}", self.key);
                    return self.shared.complain(what);
                }
                KeyPresence::Present => locked(&self.shared.lives).present += 1,
                KeyPresence::Absent | KeyPresence::Nothing => {}
            }
        }
    }

    /// Polls the key until it has expired.
    async fn watch_end(&mut self, put: TtlPut) {
        let over = put.acknowledged + put.ttl;
        loop {
            let (sent, found) = self.read().await;
            let outage = self.shared.outages.between(put.acknowledged, sent);
            let late = sent.saturating_duration_since(over).saturating_sub(outage);
            let pause = match found {
                KeyPresence::Present if late > LATE => {
                    let what = format!("{} is there {late:?} after its expiry: {put:?}", self.key);
                    return self.shared.complain(what);
                }
                KeyPresence::Absent => {
                    let mut lives = locked(&self.shared.lives);
                    lives.expired += 1;
                    lives.late.push(late);
                    return;
                }
                KeyPresence::Present => LOOK,
                KeyPresence::Nothing => RETRY,
            };
            if over.elapsed() > GIVEN_UP_AFTER {
                let what = format!("no read showed whether {} expired: {put:?}", self.key);
                return self.shared.complain(what);
            }
            wait::pass(pause).await;
        }
    }

    /// Removes the TTL and checks that the key outlives its original expiry.
    async fn keep(mut self, put: TtlPut) {
        self.watch_until(put, put.sent + put.ttl / 2).await;
        // If the key has already expired, this recreates it without a TTL, which is equivalent.
        if self.put("").await.is_none() {
            return;
        }
        wait::pass(put.ttl + LATE).await;
        match self.read().await.1 {
            KeyPresence::Absent => {
                let what = format!("{} is gone although its TTL was taken away", self.key);
                self.shared.complain(what);
            }
            KeyPresence::Present => locked(&self.shared.lives).kept.push(self.key),
            KeyPresence::Nothing => {}
        }
    }
}

/// Poisoning is harmless: a panic cannot leave this data inconsistent.
fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    #[test]
    fn an_outage_counts_as_far_as_it_is_between() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let outages = Outages::default();
        *locked(&outages.0) = vec![(at(1), Some(at(3))), (at(10), None)];
        let between = |from, to| outages.between(at(from), at(to)).as_secs();
        assert_eq!(
            [between(0, 5), between(2, 5), between(4, 9), between(2, 14)],
            [2, 1, 0, 5]
        );
    }

    /// Serves a store that answers every put with 201 and every read with `status`.
    async fn store(status: &'static str) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let mut bytes = [0; 1024];
                let read = stream.read(&mut bytes).await.unwrap_or(0);
                let status = if bytes[..read].starts_with(b"PUT") {
                    "201 Created"
                } else {
                    status
                };
                let answer =
                    format!("HTTP/1.1 {status}\r\ncontent-length: 0\r\nconnection: close\r\n\r\n");
                drop(stream.write_all(answer.as_bytes()).await);
            }
        });
        address
    }

    async fn wrong_with(status: &'static str) -> Vec<String> {
        let address = store(status).await;
        let keys = TtlKeys::start(
            &[address],
            &Outages::default(),
            Duration::from_millis(10),
            7,
        );
        wait::wait_for("keys", Duration::from_secs(5), async || {
            if keys.started() >= 10 {
                Ok(())
            } else {
                Err(String::new())
            }
        })
        .await;
        keys.finish().await.wrong
    }

    #[tokio::test]
    async fn a_key_that_is_gone_at_once_or_never_is_noticed() {
        let (early, late) = tokio::join!(wrong_with("404 Not Found"), wrong_with("200 OK"));
        assert!(
            early.iter().any(|what| what.contains("before its expiry")),
            "{early:?}"
        );
        assert!(
            late.iter().any(|what| what.contains("after its expiry")),
            "{late:?}"
        );
    }
}
