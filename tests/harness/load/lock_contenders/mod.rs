//! Clients that contend for one lock, and the check of fencing. Some are separate processes, which
//! are paused while they hold the lock.
//!
//! A holder writes its token to a guarded key, which the cluster fences, and to an unfenced file,
//! the cell. Some holders sleep past their TTL or are paused (`SIGSTOP`), and then write anyway.
//! The cell shows how often a former holder wrote; the guarded key must refuse those writes.

mod contender;
mod entry;
mod verdict;

use std::io;
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use conclave_test_support::Random;
use rustix::process::{Pid, Signal, kill_process};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::cluster::conclave;
use crate::secured::secret_at;
use crate::settings;
use crate::wait::{self, wait_for};
pub use contender::{Contender, LockLoss};
pub use entry::{ContenderAction, ContenderEntry};
pub use verdict::{Fence, HolderLimits, judge, judge_with_limits};

/// One in this many grants to a process is followed by a pause.
const STOPPED_ONE_IN: usize = 10;
/// A paused process is resumed at most this long after its TTL.
const STOPPED_LONGER: Duration = Duration::from_secs(4);
/// Polling interval for the unfenced file and the stop flag.
const LOOK: Duration = Duration::from_millis(50);

/// Parameters of the lock workload.
#[derive(Debug, Clone)]
pub struct Contest {
    pub addresses: Vec<String>,
    pub lock: String,
    /// The key that is written under the lock.
    pub guarded: String,
    /// The file that is written without fencing.
    pub cell: PathBuf,
    pub ttl: Duration,
    /// The limits of the contenders' claims, in turn.
    pub limits: Vec<u64>,
    pub contenders: usize,
    /// Number of contenders that are separate processes.
    pub processes: usize,
    /// The program that contender processes run: this crate's `conclave-contender`.
    pub program: PathBuf,
    pub seed: u64,
}

/// Running contenders.
#[derive(Debug)]
pub struct Contenders {
    shared: Arc<ContestState>,
    tasks: Vec<JoinHandle<()>>,
}

#[derive(Debug, Default)]
struct ContestState {
    stop: AtomicBool,
    grants: AtomicUsize,
    stops: AtomicUsize,
    /// Writes to the guarded key that were refused because of an outdated token.
    refused: AtomicUsize,
    entries: Mutex<Vec<ContenderEntry>>,
}

impl ContestState {
    fn note(&self, entry: ContenderEntry) {
        if entry.what == ContenderAction::Granted {
            self.grants.fetch_add(1, Ordering::Relaxed);
        }
        if entry.what == ContenderAction::Guarded && matches!(entry.status, 412 | 423) {
            self.refused.fetch_add(1, Ordering::Relaxed);
        }
        let mut entries = self.entries.lock().unwrap_or_else(PoisonError::into_inner);
        entries.push(entry);
    }

    fn stopped(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }
}

impl Contenders {
    /// Starts all contenders.
    ///
    /// # Panics
    ///
    /// A process cannot be started.
    #[must_use]
    pub fn start(contest: &Contest) -> Self {
        let shared = Arc::new(ContestState::default());
        let tasks = (0..contest.contenders).map(|number| {
            let shared = Arc::clone(&shared);
            if number < contest.processes {
                let child = contest.spawn(number);
                let child = child.unwrap_or_else(|error| panic!("start a contender: {error}"));
                tokio::spawn(follow(child, contest.clone(), number, shared))
            } else {
                let contender = Contender::new(contest, number, LockLoss::Sometimes);
                tokio::spawn(async move {
                    contender
                        .run(|| shared.stopped(), |entry| shared.note(entry))
                        .await;
                })
            }
        });
        let tasks = tasks.collect();
        Self { shared, tasks }
    }

    /// Returns the number of grants so far.
    #[must_use]
    pub fn grants(&self) -> usize {
        self.shared.grants.load(Ordering::Relaxed)
    }

    /// Waits until the total number of grants reaches `wanted`.
    ///
    /// # Panics
    ///
    /// `deadline` passes first.
    pub async fn wait_grants(&self, wanted: usize, deadline: Duration) {
        wait_for(&format!("{wanted} grants"), deadline, async || {
            let grants = self.grants();
            if grants >= wanted {
                Ok(())
            } else {
                Err(grants.to_string())
            }
        })
        .await;
    }

    /// Waits until a process has been paused and a write with an outdated token has been refused.
    ///
    /// # Panics
    ///
    /// `deadline` passes first.
    pub async fn wait_lapse(&self, deadline: Duration) {
        wait_for("a pause and a refused write", deadline, async || {
            let stops = self.shared.stops.load(Ordering::Relaxed);
            let refused = self.shared.refused.load(Ordering::Relaxed);
            if stops > 0 && refused > 0 {
                Ok(())
            } else {
                Err(format!("{stops} pauses, {refused} refused"))
            }
        })
        .await;
    }

    /// Stops the contenders. Returns their entries and the number of process pauses.
    ///
    /// # Panics
    ///
    /// A contender does not finish within `deadline`, or has panicked.
    pub async fn finish(mut self, deadline: Duration) -> (Vec<ContenderEntry>, usize) {
        self.shared.stop.store(true, Ordering::Relaxed);
        for task in self.tasks.drain(..) {
            let ended = timeout(deadline, task).await;
            let ended = ended.expect("a contender ends");
            ended.expect("a contender does not panic");
        }
        let stops = self.shared.stops.load(Ordering::Relaxed);
        let mut entries = self.shared.entries.lock();
        let entries = entries
            .as_mut()
            .map(|entries| std::mem::take(&mut **entries));
        (entries.unwrap_or_default(), stops)
    }
}

impl Drop for Contenders {
    fn drop(&mut self) {
        self.shared.stop.store(true, Ordering::Relaxed);
        for task in &self.tasks {
            task.abort();
        }
    }
}

impl Contest {
    /// Returns the name under which a contender claims the lock, and the limit of its claims.
    #[must_use]
    pub fn claimant(&self, number: usize) -> (String, u64) {
        let limit = self.limits[number % self.limits.len()];
        (format!("contender-{number}"), limit)
    }

    fn spawn(&self, number: usize) -> io::Result<Child> {
        let mut command = Command::new(&self.program);
        if let Some(secret) = self.addresses.first().and_then(|it| secret_at(it)) {
            // The process makes its own token.
            command.env(settings::SECRET, &secret.file);
            command.env("CONCLAVE_BIN", conclave());
        }
        command
            .arg(self.addresses.join(","))
            .args([&self.lock, &self.guarded])
            .arg(&self.cell)
            .arg(self.ttl.as_millis().to_string())
            .arg(self.seed.to_string())
            .arg(number.to_string())
            .arg(self.claimant(number).1.to_string())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
    }

    /// Parses the arguments of `conclave-contender`.
    #[must_use]
    pub fn of_args(args: &[String]) -> Option<(Self, usize)> {
        let [addresses, lock, guarded, cell, ttl, seed, number, limit] = args else {
            return None;
        };
        let contest = Self {
            addresses: addresses.split(',').map(str::to_owned).collect(),
            lock: lock.clone(),
            guarded: guarded.clone(),
            cell: cell.into(),
            ttl: Duration::from_millis(ttl.parse().ok()?),
            limits: vec![limit.parse().ok()?],
            contenders: 0,
            processes: 0,
            program: PathBuf::new(),
            seed: seed.parse().ok()?,
        };
        Some((contest, number.parse().ok()?))
    }
}

/// Reads a process's output, and sometimes pauses the process while it holds the lock.
async fn follow(mut child: Child, contest: Contest, number: usize, shared: Arc<ContestState>) {
    let mut random = Random::new(contest.seed ^ (number as u64 + 1).wrapping_mul(0x9E37));
    let stdin = child.stdin.take();
    let stdout = child.stdout.take().expect("a pipe");
    let mut lines = BufReader::new(stdout).lines();
    let mut stdin = stdin;
    loop {
        if shared.stopped() {
            // Closing stdin asks the process to exit.
            stdin = None;
        }
        let line = match timeout(LOOK, lines.next_line()).await {
            Err(_) => continue,
            Ok(Ok(Some(line))) => line,
            Ok(Ok(None) | Err(_)) => break,
        };
        let entry = ContenderEntry::parse(&line)
            .unwrap_or_else(|| panic!("invalid contender output: `{line}`"));
        let token = entry.token;
        let granted = entry.what == ContenderAction::Granted;
        shared.note(entry);
        if granted && !shared.stopped() && random.one_in(STOPPED_ONE_IN) {
            shared.stops.fetch_add(1, Ordering::Relaxed);
            stop_for_a_while(&child, &contest, token).await;
        }
    }
    drop(stdin);
    let ended = child.wait().await;
    assert!(
        ended.as_ref().is_ok_and(std::process::ExitStatus::success),
        "a contender ended with {ended:?}"
    );
}

/// Pauses a process until a newer holder has written the unfenced file, or at most until
/// `STOPPED_LONGER` after the TTL.
async fn stop_for_a_while(child: &Child, contest: &Contest, token: u64) {
    let pid = child
        .id()
        .and_then(|id| Pid::from_raw(i32::try_from(id).ok()?));
    let Some(pid) = pid else {
        return;
    };
    let stopped = kill_process(pid, Signal::STOP);
    let longest = contest.ttl + STOPPED_LONGER;
    let began = std::time::Instant::now();
    while contender::read_cell(&contest.cell) <= token && began.elapsed() < longest {
        wait::pass(LOOK).await;
    }
    let resumed = kill_process(pid, Signal::CONT);
    assert!(
        stopped.is_ok() && resumed.is_ok(),
        "stop a contender: {stopped:?}, {resumed:?}"
    );
}
