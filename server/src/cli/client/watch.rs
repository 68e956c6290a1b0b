//! `conclave watch`: prints changes, or runs a command after each burst of them.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, Seek as _, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use conclave_client::{Conclave, Update, Watch};
use futures::{FutureExt as _, StreamExt as _};
use rustix::process::Signal;
use tokio::time::timeout;

use super::child::{self, ChildProcess, Signals, code_of};
use super::connection::ClusterFlags;
use super::terminal::print;
use super::{CommandResult, say};
use crate::cli::tool::{Status, ToolError};
use crate::util::text::{decode, escape_controls};
use crate::{clock, platform};

pub(super) const HELP: &str = "\
A line is `put`, `delete` or `expire`, the revision and the key. A gap is the line `reset REVISION`,
followed by a `put` for every present key.

COMMAND gets the changes as lines of JSON on standard input, and the last one in CONCLAVE_REVISION and
CONCLAVE_KEY. Changes that come while it runs cause one further run.

Examples:
  conclave watch jobs/ --json
  conclave watch config/ --state reload.state -- systemctl reload app

Exit codes: 0 done, 64 invalid command line, 65 invalid state file, 69 no node, 77 refused; with --stop
or --first that of COMMAND.";

/// A burst ends after this time without a change, or at the latest after the second time.
const BURST: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(1));
/// Size of the waiting changes from which no more are read. The node keeps them meanwhile.
const BATCH_BYTES: usize = 64 << 20;

#[derive(Debug, Args)]
pub(in crate::cli) struct WatchFlags {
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
    last: (u64, String),
    /// The point at which to resume once the lines are handled.
    resume_point: Option<u64>,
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
                    change.key,
                    &change.json,
                ),
                Update::Reset(state) => {
                    let json = format!("{{\"revision\":{}}}", state.revision);
                    self.add("reset", state.revision, String::new(), &json);
                    for record in state.records {
                        let (key, revision) = (serde_json::json!(record.key), record.mod_revision);
                        let json = format!(
                            "{{\"key\":{key},\"revision\":{revision},\"snapshot\":true,\"record\":{}}}",
                            record.json
                        );
                        self.add("put", revision, record.key, &json);
                    }
                    self.batch.last.0 = state.revision;
                }
                Update::Progress(revision) => {
                    self.batch.resume_point = Some(revision);
                    return Ok(());
                }
                _ => {}
            }
        }
        Err(ToolError::new(Status::Unavailable, "the watch has ended"))
    }

    fn add(&mut self, kind: &str, revision: u64, key: String, json: &str) {
        self.batch.lines += &match (self.is_json, key.as_str()) {
            (true, _) => format!("{{\"type\":\"{kind}\",{}\n", json.trim_start_matches('{')),
            (false, "") => format!("{kind} {revision}\n"),
            (false, key) => format!("{kind} {revision} {}\n", escape_controls(key)),
        };
        self.batch.last = (revision, key);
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
        while !self.batch.lines.is_empty() && self.has_room() && clock::since(began) < BURST.1 {
            match timeout(BURST.0, self.read()).await {
                Ok(read) => read?,
                Err(_elapsed) => break,
            }
        }
        Ok(())
    }
}

pub(super) async fn run(flags: WatchFlags) -> CommandResult {
    let cluster = flags.connection.open()?;
    let (first, more) = flags
        .prefixes
        .split_first()
        .map_or(("", &[][..]), |(it, more)| (it, more));
    let mut watch = more
        .iter()
        .fold(cluster.watch(first), |watch, prefix| watch.and(prefix));
    let saved = flags
        .state
        .as_deref()
        .map(read_state)
        .transpose()?
        .flatten();
    watch = match (flags.now, saved.or(flags.since)) {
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
        let mut child = start(flags, cluster, &batch)?;
        let (mut stopped_by, mut failure): (Option<Signal>, _) = (None, None);
        let code = loop {
            tokio::select! {
                biased;
                signal = signals.next() => child.pass_on(*stopped_by.insert(signal)),
                code = child.exit() => break code,
                read = reader.read(), if reader.has_room() && failure.is_none() => failure = read.err(),
            }
        };
        if let Some(signal) = stopped_by {
            return Ok(code_of(signal));
        }
        if code != 0 {
            say(&format!(
                "`{}` failed with exit code {code}",
                flags.command[0].display()
            ));
        }
        // Without a saved state, a restart repeats this run.
        if code != 0 && (flags.stop || flags.first) {
            return Ok(code);
        }
        save_state(flags, &batch)?;
        match failure {
            _ if flags.first => return Ok(0),
            Some(failure) => return Err(failure),
            None => {}
        }
    }
}

fn start(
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
    flags.connection.pass_to(&mut command, cluster);
    command.stdin(input.map_err(ToolError::system)?);
    command.env("CONCLAVE_REVISION", batch.last.0.to_string());
    // A variable cannot hold a zero byte.
    command.env("CONCLAVE_KEY", batch.last.1.replace('\0', "\\0"));
    ChildProcess::start(&mut command)
}

fn read_state(path: &Path) -> Result<Option<u64>, ToolError> {
    let bytes = match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        read => read.map_err(|error| ToolError::reading(path, &error))?,
    };
    match decode(&bytes).as_deref().map(str::trim) {
        Some("") => Ok(None),
        text => text
            .and_then(|text| text.parse().ok())
            .map(Some)
            .ok_or_else(|| {
                let text = format!(
                    "`{}` is not a state file: it must hold one revision",
                    path.display()
                );
                ToolError::new(Status::Data, text)
            }),
    }
}

fn save_state(flags: &WatchFlags, batch: &ChangeBatch) -> Result<(), ToolError> {
    let (Some(path), Some(revision)) = (&flags.state, batch.resume_point) else {
        return Ok(());
    };
    let unfinished = path.with_added_extension("unfinished");
    let saved = File::create(&unfinished).and_then(|mut file| {
        writeln!(file, "{revision}")?;
        file.sync_data()?;
        fs::rename(&unfinished, path)
    });
    saved.map_err(|error| ToolError::writing(path, &error))
}
