//! `conclave watch`: prints changes, or runs a command after each burst of them.

use std::ffi::OsString;
use std::io::{Seek as _, Write as _};
use std::path::PathBuf;
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use clap::Args;
use conclave_base::platform;
use conclave_base::runtime::clock;
use conclave_base::util::text::escape_controls;
use conclave_client::{Conclave, Record, Update, Watch};
use futures::{FutureExt as _, StreamExt as _};
use tokio::time::{sleep, timeout};

use super::child::{self, ChildProcess, Signal, Signals, code_of};
use super::connection::{ClusterFlags, positive};
use super::terminal::print;
use super::watch_state::SavedPoint;
use super::{CommandResult, key_name, say};
use crate::tool::{Status, ToolError};

pub(crate) const HELP: &str = "\
A line is `put`, `delete` or `expire`, the revision and the key. A gap is the line `reset REVISION`,
followed by a `put` for every present key.

COMMAND gets the changes as lines of JSON on standard input, and the last one in CONCLAVE_REVISION and
CONCLAVE_KEY (or CONCLAVE_KEY_BASE64). Changes that come while it runs cause one further run.
If it fails, it runs again with the same and any newer changes, until it succeeds.

Examples:
  conclave watch jobs/ --json
  conclave watch config/ --state reload.state -- systemctl reload app

Exit codes: 0 done, 64 invalid command line, 65 invalid state file, 77 refused, 78 invalid -c file;
with --stop or --first that of COMMAND.";

/// A burst ends after this time without a change, or at the latest after the second time.
pub(crate) const BURST_TIMEOUTS: (Duration, Duration) =
    (Duration::from_millis(100), Duration::from_secs(1));
/// Size of the waiting changes from which no more are read. The node keeps them meanwhile.
const BATCH_BYTES: usize = 64 << 20;
/// Limits of the pause before a failed command or check runs again.
pub(crate) const MIN_RETRY_PAUSE: Duration = Duration::from_secs(1);
const MAX_RETRY_PAUSE: Duration = Duration::from_secs(60);
/// The step for a command whose exit code means no failure, such as that of `grep`.
pub(crate) const IGNORE_FAILURES: &str = "to ignore its failures, use sh -c 'COMMAND || true'";

/// Returns the pause after a further failure. `last` is zero before the first one.
pub(crate) fn next_pause(last: Duration) -> Duration {
    last.saturating_mul(2)
        .clamp(MIN_RETRY_PAUSE, MAX_RETRY_PAUSE)
}

#[derive(Debug, Args)]
pub struct WatchFlags {
    /// Watch the keys that start with one of these [default: all keys].
    #[arg(value_name = "PREFIX")]
    prefixes: Vec<String>,
    /// Begin after this revision.
    #[arg(long, value_name = "N", conflicts_with = "now")]
    since: Option<u64>,
    /// Keep the last handled revision in this file, and continue there after a restart.
    #[arg(long, value_name = "FILE")]
    state: Option<PathBuf>,
    /// Begin with the present state.
    #[arg(long)]
    now: bool,
    /// End after the first change, or the first run of COMMAND.
    #[arg(long)]
    first: bool,
    /// End when COMMAND fails, with its exit code.
    #[arg(long, requires = "command")]
    stop: bool,
    /// The pause before a failed COMMAND runs again, also with --first [default: 1s, doubling up to 1m].
    #[arg(long, value_name = "TIME", value_parser = positive, requires = "command", conflicts_with = "stop")]
    retry: Option<Duration>,
    /// Print the API's events, with the event's name in `type`.
    #[arg(long)]
    json: bool,
    /// The command to run after changes, without a shell.
    #[arg(last = true)]
    command: Vec<OsString>,
    #[command(flatten)]
    connection: ClusterFlags,
}

/// The changes that have not been handled yet.
#[derive(Default)]
struct ChangeBatch {
    lines: String,
    /// The last change's revision and key.
    last: (u64, Vec<u8>),
    /// The point at which to resume once the lines are handled.
    resume_point: Option<SavedPoint>,
}

struct BatchReader {
    watch: Watch,
    is_json: bool,
    batch: ChangeBatch,
}

impl BatchReader {
    /// Adds the next revision to the batch. A revision's updates are ready together, so cancelling
    /// this future loses nothing.
    async fn read(&mut self) -> Result<(), ToolError> {
        while let Some(update) = self.watch.next().await {
            match update? {
                Update::Change(change) => self.add(
                    &change.kind.to_string(),
                    change.revision,
                    change.key_bytes(),
                    &change.json,
                ),
                Update::Reset(state) => {
                    let json = format!("{{\"revision\":{}}}", state.revision);
                    self.add("reset", state.revision, b"", &json);
                    for record in state.records {
                        let json = snapshot_event(&record);
                        self.add("put", record.mod_revision, record.key_bytes(), &json);
                    }
                    self.batch.last.0 = state.revision;
                }
                Update::Progress(revision) => {
                    let cluster = self.watch.cluster_id();
                    self.batch.resume_point = Some(SavedPoint { revision, cluster });
                    return Ok(());
                }
                _ => {}
            }
        }
        Err(ToolError::new(Status::Unavailable, "the watch has ended"))
    }

    fn add(&mut self, kind: &str, revision: u64, key: &[u8], json: &str) {
        self.batch.lines += &match (self.is_json, key) {
            (true, _) => format!("{{\"type\":\"{kind}\",{}\n", json.trim_start_matches('{')),
            (false, []) => format!("{kind} {revision}\n"),
            (false, key) => format!(
                "{kind} {revision} {}\n",
                escape_controls(&key_name::shown(key))
            ),
        };
        self.batch.last = (revision, key.to_vec());
    }

    /// Puts the changes of a failed run before those that have come since.
    fn put_back(&mut self, failed: ChangeBatch) {
        let newer = std::mem::replace(&mut self.batch, failed);
        self.batch.lines += &newer.lines;
        if !newer.lines.is_empty() {
            self.batch.last = newer.last;
        }
        self.batch.resume_point = newer.resume_point.or(self.batch.resume_point.take());
    }

    /// Keeps a failed run's changes, and waits for `pause`. After `least`, a newer change ends the
    /// wait, because it may correct the cause.
    async fn wait_for_retry(
        &mut self,
        failed: ChangeBatch,
        least: Duration,
        pause: Duration,
    ) -> Result<(), ToolError> {
        let failed_bytes = failed.lines.len();
        self.put_back(failed);
        sleep(if self.has_room() { least } else { pause }).await;
        let newer_change = async {
            while self.has_room() && self.batch.lines.len() == failed_bytes {
                self.read().await?;
            }
            Ok(())
        };
        timeout(pause.saturating_sub(least), newer_change)
            .await
            .unwrap_or(Ok(()))
    }

    fn has_room(&self) -> bool {
        self.batch.lines.len() < BATCH_BYTES
    }

    /// Waits for a change or a new resume point, and then for the end of its burst.
    async fn read_burst(&mut self) -> Result<(), ToolError> {
        if self.batch.resume_point.is_none() {
            self.read().await?;
        }
        let began = clock::now();
        while !self.batch.lines.is_empty()
            && self.has_room()
            && clock::since(began) < BURST_TIMEOUTS.1
        {
            match timeout(BURST_TIMEOUTS.0, self.read()).await {
                Ok(read) => read?,
                Err(_elapsed) => break,
            }
        }
        Ok(())
    }
}

fn snapshot_event(record: &Record) -> String {
    let (key, revision) = (serde_json::json!(record.key), record.mod_revision);
    let encoded = record.binary_key.as_ref().map_or_else(String::new, |key| {
        format!(",\"key_base64\":\"{}\"", BASE64_STANDARD.encode(key))
    });
    format!(
        "{{\"key\":{key}{encoded},\"revision\":{revision},\"snapshot\":true,\"record\":{}}}",
        record.json
    )
}

pub(crate) async fn run(mut flags: WatchFlags) -> CommandResult {
    let _copies = flags.connection.credentials.copy_pipes()?;
    let cluster = flags.connection.open()?;
    let (first, more) = flags
        .prefixes
        .split_first()
        .map_or(("", &[][..]), |(it, more)| (it, more));
    let mut watch = more
        .iter()
        .fold(cluster.watch(first), |watch, prefix| watch.and(prefix))
        .wait_for_cluster()
        .on_outage(flags.connection.notices.on_outage());
    let saved = flags
        .state
        .as_deref()
        .map(SavedPoint::read)
        .transpose()?
        .flatten();
    if let Some(id) = saved.as_ref().and_then(|it| it.cluster.as_ref()) {
        watch = watch.of_cluster(id);
    }
    watch = match (flags.now, saved.map(|it| it.revision).or(flags.since)) {
        (true, _) => watch.with_state(),
        (false, Some(revision)) => watch.resume(revision),
        (false, None) => watch,
    };
    let is_json = flags.json || !flags.command.is_empty();
    let mut reader = BatchReader {
        watch: if is_json {
            watch
        } else {
            watch.without_values()
        }
        .with_progress(),
        is_json,
        batch: ChangeBatch::default(),
    };
    match flags.command.is_empty() {
        true => print_changes(&flags, &mut reader).await,
        false => run_commands(&flags, &cluster, &mut reader).await,
    }
}

async fn print_changes(flags: &WatchFlags, reader: &mut BatchReader) -> CommandResult {
    loop {
        reader.read().await?;
        // What has arrived already shares one write of the state file.
        while !flags.first
            && reader.has_room()
            && reader.read().now_or_never().transpose()?.is_some()
        {}
        let batch = std::mem::take(&mut reader.batch);
        print(batch.lines.as_bytes())?;
        save_state(flags, &batch)?;
        if flags.first && !batch.lines.is_empty() {
            return Ok(0);
        }
    }
}

async fn run_commands(
    flags: &WatchFlags,
    cluster: &Conclave,
    reader: &mut BatchReader,
) -> CommandResult {
    let mut signals = Signals::listen()?;
    let repeats = flags.retry.is_some() || !(flags.stop || flags.first);
    let mut pause = Duration::ZERO;
    loop {
        tokio::select! {
            read = reader.read_burst() => read?,
            signal = signals.next() => return Ok(code_of(signal)),
        }
        let batch = std::mem::take(&mut reader.batch);
        if batch.lines.is_empty() {
            save_state(flags, &batch)?;
            continue;
        }
        let mut child = start(flags, cluster, &batch).await?;
        let (mut stopped_by, mut failure): (Option<Signal>, _) = (None, None);
        // A failed run's changes are kept for the retry, so they count towards the limit.
        let kept = if repeats { batch.lines.len() } else { 0 };
        let has_room = |reader: &BatchReader| kept + reader.batch.lines.len() < BATCH_BYTES;
        let code = loop {
            tokio::select! {
                biased;
                signal = signals.next() => child.pass_on(*stopped_by.insert(signal)),
                code = child.exit() => break code,
                read = reader.read(), if has_room(reader) && failure.is_none() => failure = read.err(),
            }
        };
        if let Some(signal) = stopped_by {
            return Ok(code_of(signal));
        }
        // The state is not saved after a failure, so a restart repeats this run.
        if code != 0 && !repeats {
            say_failed(flags, code, None);
            return Ok(code);
        }
        if code != 0 {
            pause = flags.retry.unwrap_or_else(|| next_pause(pause));
            say_failed(flags, code, failure.is_none().then_some(pause));
            failure.map_or(Ok(()), Err)?;
            let least = flags.retry.unwrap_or(MIN_RETRY_PAUSE);
            tokio::select! {
                waited = reader.wait_for_retry(batch, least, pause) => waited?,
                signal = signals.next() => return Ok(code_of(signal)),
            }
            continue;
        }
        pause = Duration::ZERO;
        save_state(flags, &batch)?;
        match failure {
            _ if flags.first => return Ok(0),
            Some(failure) => return Err(failure),
            None => {}
        }
    }
}

async fn start(
    flags: &WatchFlags,
    cluster: &Conclave,
    batch: &ChangeBatch,
) -> Result<ChildProcess, ToolError> {
    // A file instead of a pipe, because the command need not read it.
    let input = platform::memory_file().and_then(|mut file| {
        file.write_all(batch.lines.as_bytes())?;
        file.rewind().map(|()| file)
    });
    let mut command = child::command(&flags.command)?;
    flags.connection.pass_to(&mut command, cluster).await;
    command.stdin(input.map_err(ToolError::system)?);
    command.env("CONCLAVE_REVISION", batch.last.0.to_string());
    // A variable cannot hold a zero byte.
    let parts: Vec<_> = batch.last.1.split(|byte| *byte == 0).collect();
    command.env(
        "CONCLAVE_KEY",
        platform::os_string(&parts.join(&b"\\0"[..])),
    );
    command.env("CONCLAVE_KEY_BASE64", BASE64_STANDARD.encode(&batch.last.1));
    ChildProcess::start(&mut command)
}

fn say_failed(flags: &WatchFlags, code: u8, pause: Option<Duration>) {
    let next = pause.map_or_else(String::new, |pause| {
        let pause = humantime::format_duration(pause);
        format!(
            "; it runs again in {pause}, with the same and any newer changes; {IGNORE_FAILURES}"
        )
    });
    say(&format!(
        "`{}` failed with exit code {code}{next}",
        flags.command[0].display()
    ));
}

fn save_state(flags: &WatchFlags, batch: &ChangeBatch) -> Result<(), ToolError> {
    match (&flags.state, &batch.resume_point) {
        (Some(path), Some(point)) => point.save(path),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::{Duration, next_pause};

    #[test]
    fn pauses_double_from_a_second_to_a_minute() {
        let pauses = [0, 1, 2, 32, 60].map(|it| next_pause(Duration::from_secs(it)).as_secs());
        assert_eq!(pauses, [1, 2, 4, 60, 60]);
    }
}
