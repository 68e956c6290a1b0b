//! `conclave mirror`: keeps a folder's keys as files, and runs a command after each change.

mod candidate;
mod directory;
mod feed;
mod file_names;
mod file_tree;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::process::Stdio;
use std::time::{Duration, Instant};

use bytes::Bytes;
use clap::Args;
use conclave_base::platform::files;
use conclave_base::runtime::clock;
use conclave_client::{Conclave, ReadLevel};

use super::check::{CheckFailure, CheckFlags};
use super::child::{self, ChildProcess, Signals, code_of};
use super::connection::{ClusterFlags, positive};
use super::folders::{folder_name, warn_of_empty};
use super::watch::{IGNORE_FAILURES, MIN_RETRY_PAUSE, next_pause};
use super::{CommandResult, NO, say};
use crate::tool::{ToolError, cannot_make};
use directory::MirrorDirectory;
use feed::{FolderFeed, MirroredFolder};
use file_names::{is_refused_name, split_usable};

pub(crate) use candidate::CandidateFiles;

pub(crate) const HELP: &str = "\
DIR/current is a link to the files of one whole revision. While the cluster is away, the files stay.
Replaced files stay for a minute, or for 100 further changes. Reads are consistent. Only a new DIR
gets a node's stale copy during an outage, unless you give --level consistent; --once needs
--level stale for that.
An empty folder replaces files only if they came from that folder of the same cluster.
While a key cannot be a file, such as `db` beside `db/host`, the last files stay.

COMMAND gets the revision in CONCLAVE_REVISION. The files do not change while it runs: changes that
come meanwhile cause one further run. If it fails, the new files stay, and it runs again until it
succeeds. At the start, it runs unless it has succeeded for the present files.

With --check, new files become current only if PROGRAM succeeds. Otherwise the last files stay, and
the newest revision is checked at each change, and after pauses that grow to a minute.

Examples:
  conclave mirror nginx/ /etc/nginx/live --check ./test-nginx -- nginx -s reload
  conclave mirror app/ config --once

Exit codes: 0 done, 1 an empty, incomplete or rejected folder was not published (with --once),
64 invalid command line, 69 no node or no leader (with --once), 73 DIR cannot be used, 74 disk error,
75 another mirror uses DIR, 77 refused, 78 invalid -c file; with --once or --stop that of COMMAND.";

/// Interval at which replaced files are removed, and a full disk is tried again.
const SWEEP_INTERVAL: Duration = Duration::from_secs(2);
/// Maximum number of keys that an error message lists.
const MAX_NAMED_KEYS: usize = 10;

const CHECK_HELP: &str = "Publish new files only if this program succeeds. Its argument is a private directory with all files";

/// Values by their key's name below the folder.
type MirrorFiles = BTreeMap<Vec<u8>, Bytes>;

// A mirror always reads at `consistent`. Its level only decides whether a new directory may begin with
// a stale copy, and only a level that was given may forbid that.
#[derive(Debug, Args)]
#[command(mut_arg("level", |level| level.default_value("default").hide_default_value(true)))]
#[command(mut_arg("check", |check| check.help(CHECK_HELP)))]
pub struct MirrorFlags {
    /// The folder whose keys become files.
    #[arg(value_name = "PREFIX")]
    prefix: String,
    /// The directory that gets the link `current`. It is created if it is missing.
    #[arg(value_name = "DIR")]
    directory: PathBuf,
    /// Write the present state, and end.
    #[arg(long)]
    once: bool,
    /// Let an empty folder replace files that came from another folder or cluster.
    #[arg(long)]
    allow_empty: bool,
    /// The files' permissions, such as 640 [default: 600 from a secured cluster, else 644 less the umask].
    #[arg(long, value_name = "OCTAL", value_parser = file_mode)]
    mode: Option<u32>,
    /// End when COMMAND fails, with its exit code.
    #[arg(long, requires = "command")]
    stop: bool,
    /// The pause before a failed COMMAND runs again, unless the files change [default: 1s, doubling up to 1m].
    #[arg(long, value_name = "TIME", value_parser = positive, requires = "command", conflicts_with_all = ["stop", "once"])]
    retry: Option<Duration>,
    #[command(flatten)]
    checking: CheckFlags,
    /// The command to run after changes, without a shell.
    #[arg(last = true)]
    command: Vec<OsString>,
    #[command(flatten)]
    connection: ClusterFlags,
}

fn file_mode(text: &str) -> Result<u32, &'static str> {
    let mode = u32::from_str_radix(text, 8).ok();
    mode.filter(|mode| (0o400..=0o777).contains(mode))
        .ok_or("expected an octal mode from 400 to 777, such as 640")
}

fn default_mode(connection: &ClusterFlags) -> u32 {
    if connection.credentials.logs_in() {
        return 0o600;
    }
    files::default_mode()
}

pub(crate) async fn run(mut flags: MirrorFlags) -> CommandResult {
    super::refuse_on_windows("conclave mirror")?;
    let _copies = flags.connection.credentials.copy_pipes()?;
    let level = std::mem::replace(&mut flags.connection.level, ReadLevel::Consistent);
    let (cluster, folder) = (flags.connection.open()?, folder_name(&flags.prefix));
    let mode = flags
        .mode
        .unwrap_or_else(|| default_mode(&flags.connection));
    let mut mirror = FolderMirror {
        directory: MirrorDirectory::open(&flags.directory, mode)?,
        signals: Signals::listen()?,
        revision: None,
        next_run: None,
        next_check: None,
        is_waiting_for_keys: false,
        unusable_keys: None,
        cluster,
        flags,
    };
    let allows_stale = match level {
        ReadLevel::Stale => true,
        ReadLevel::Default => !mirror.flags.once,
        ReadLevel::Consistent => false,
    };

    // A node that is behind would take existing files back to an earlier revision.
    let stale = if allows_stale && mirror.directory.is_new() {
        let builder = mirror.flags.connection.builder()?;
        Some(builder.level(ReadLevel::Stale).build()?)
    } else {
        None
    };
    if mirror.flags.once {
        mirror.write_once(&folder, stale.as_ref()).await
    } else {
        mirror.follow(folder, stale).await
    }
}

struct FolderMirror {
    flags: MirrorFlags,
    cluster: Conclave,
    directory: MirrorDirectory,
    signals: Signals,
    /// The revision that the files show, once the folder has been read.
    revision: Option<u64>,
    /// The command is due this long after this instant.
    next_run: Option<(Instant, Duration)>,
    /// The same for the check, while it has rejected the newest files.
    next_check: Option<(Instant, Duration)>,
    is_waiting_for_keys: bool,
    /// The reported keys, while they keep the newest revision from being published.
    unusable_keys: Option<String>,
}

/// The files that one revision of the folder gives.
struct RevisionFiles {
    origin: String,
    revision: u64,
    has_keys: bool,
    files: MirrorFiles,
    /// Describes each key that cannot be a file.
    unusable: Vec<String>,
}

impl RevisionFiles {
    fn of(state: &MirroredFolder) -> Self {
        let (files, unusable) = split_usable(&state.keys);
        Self {
            origin: state.origin.clone(),
            revision: state.revision,
            has_keys: !state.keys.is_empty(),
            files,
            unusable,
        }
    }
}

fn time_until(due: Option<(Instant, Duration)>) -> Option<Duration> {
    due.map(|(from, pause)| pause.saturating_sub(clock::since(from)))
}

impl FolderMirror {
    async fn write_once(&mut self, folder: &str, stale: Option<&Conclave>) -> CommandResult {
        let state = tokio::select! {
            state = MirroredFolder::read_or_stale(&self.cluster, stale, folder) => state?,
            signal = self.signals.next() => return Ok(code_of(signal)),
        };
        self.directory.sweep();
        let new = RevisionFiles::of(&state);
        let written = Box::pin(self.update(new, MIN_RETRY_PAUSE)).await;
        if let Ok(Some(code)) = written {
            return Ok(code);
        }
        let code = self.run_if_due().await?;
        // Also after a failure: a full disk needs the space.
        let interrupted = self.finish_sweep().await;
        written.map_err(|error| self.write_error(&error))?;
        let is_refused =
            self.is_waiting_for_keys || self.next_check.is_some() || self.unusable_keys.is_some();
        let refused = is_refused.then_some(NO);
        Ok(code.or(interrupted).or(refused).unwrap_or(0))
    }

    /// Returns an exit code if a signal ends the wait.
    async fn finish_sweep(&mut self) -> Option<u8> {
        tokio::select! {
            () = self.directory.swept() => None,
            signal = self.signals.next() => Some(code_of(signal)),
        }
    }

    async fn follow(&mut self, folder: String, stale: Option<Conclave>) -> CommandResult {
        let mut feed =
            FolderFeed::start(&self.cluster, stale, folder, &self.flags.connection.notices);
        let mut is_disk_full = false;
        loop {
            let due = [self.next_run, self.next_check].into_iter();
            let pause = due
                .filter_map(time_until)
                .fold(SWEEP_INTERVAL, Duration::min);
            let has_changed = tokio::select! {
                changed = feed.next_burst(pause) => changed?,
                signal = self.signals.next() => return Ok(code_of(signal)),
            };
            if has_changed || is_disk_full || time_until(self.next_check) == Some(Duration::ZERO) {
                let check_pause = match self.next_check {
                    Some((_, last)) if !has_changed => next_pause(last),
                    _ => MIN_RETRY_PAUSE,
                };
                // The feed cannot go on while its state is borrowed.
                let new = RevisionFiles::of(&feed.state());
                match Box::pin(self.update(new, check_pause)).await {
                    Ok(Some(code)) => return Ok(code),
                    Ok(None) => is_disk_full = false,
                    Err(error)
                        if matches!(
                            error.kind(),
                            ErrorKind::StorageFull | ErrorKind::QuotaExceeded
                        ) =>
                    {
                        if !std::mem::replace(&mut is_disk_full, true) {
                            say(&format!(
                                "warning: {}; the last files stay until there is space",
                                self.write_error(&error)
                            ));
                        }
                    }
                    Err(error) => return Err(self.write_error(&error)),
                }
            }
            if let Some(code) = self.run_if_due().await? {
                return Ok(code);
            }
            if self.directory.is_sweep_behind()
                && let Some(code) = self.finish_sweep().await
            {
                return Ok(code);
            }
            self.directory.sweep();
        }
    }

    /// Publishes the files, unless a guard keeps the last ones. Returns an exit code if a signal ends
    /// the check.
    async fn update(
        &mut self,
        new: RevisionFiles,
        check_pause: Duration,
    ) -> io::Result<Option<u8>> {
        let was_rejected = self.next_check.take().is_some();
        let (revision, reported) = (new.revision, self.unusable_keys.take());
        if !new.unusable.is_empty() {
            self.refuse_incomplete(&new.unusable, revision, reported.as_deref());
            return Ok(None);
        }
        let must_wait = new.files.is_empty()
            && !self.flags.allow_empty
            && self.directory.has_foreign_files(&new.origin);
        let has_waited = std::mem::replace(&mut self.is_waiting_for_keys, must_wait);
        if must_wait {
            if !has_waited {
                self.say_kept();
            }
            return Ok(None);
        }
        if let Some(check) = self.flags.checking.check()
            && !self.directory.shows(&new.files)
        {
            let candidate = self.directory.candidate(&new.files)?;
            let connection = &self.flags.connection;
            let verdict = tokio::select! {
                biased;
                signal = self.signals.next() => return Ok(Some(code_of(signal))),
                verdict = candidate.check(&check, connection, &self.cluster, Some(revision)) => verdict,
            };
            if let Err(failure) = verdict {
                self.say_rejected(&failure, revision, check_pause);
                self.next_check = Some((clock::now(), check_pause));
                return Ok(None);
            }
        }
        match self.publish(new, has_waited || was_rejected || reported.is_some()) {
            Err(error) if is_refused_name(&error) => {
                self.refuse_incomplete(&[error.to_string()], revision, reported.as_deref());
            }
            published => published?,
        }
        Ok(None)
    }

    /// Names the keys that cannot be files, unless the last message has named the same ones.
    fn refuse_incomplete(&mut self, unusable: &[String], revision: u64, reported: Option<&str>) {
        let mut keys = unusable[..unusable.len().min(MAX_NAMED_KEYS)].join(", ");
        if unusable.len() > MAX_NAMED_KEYS {
            keys += " and others";
        }
        if reported != Some(keys.as_str()) {
            let folder = folder_name(&self.flags.prefix);
            let cause = format!("the folder `{folder}` has keys that cannot be files: {keys}");
            let step = "; rename or delete these keys, or mirror a folder without them";
            self.say_unpublished(&cause, revision, step);
        }
        self.unusable_keys = Some(keys);
    }

    fn say_rejected(&self, failure: &CheckFailure, revision: u64, pause: Duration) {
        let next = if self.flags.once {
            String::new()
        } else {
            let pause = humantime::format_duration(pause);
            format!("; it runs again in {pause}, or at the next change")
        };
        self.say_unpublished(&failure.to_string(), revision, &next);
    }

    fn say_unpublished(&self, cause: &str, revision: u64, next: &str) {
        let link = self.flags.directory.join("current");
        let state = if self.directory.is_new() {
            "does not exist yet"
        } else {
            "stays as it is"
        };
        say(&format!(
            "{cause}, so revision {revision} is not published, and `{}` {state}{next}",
            link.display()
        ));
    }

    fn publish(&mut self, new: RevisionFiles, has_waited: bool) -> io::Result<()> {
        let (count, revision) = (new.files.len(), new.revision);
        let has_changed = self.directory.publish(&new.origin, revision, new.files)?;
        let is_first = self.revision.replace(revision).is_none();
        if has_changed || is_first || has_waited {
            if !new.has_keys {
                warn_of_empty(&folder_name(&self.flags.prefix));
            }
            let (link, plural) = (
                self.flags.directory.join("current"),
                if count == 1 { "" } else { "s" },
            );
            let verb = if has_changed {
                "is now"
            } else {
                "is up to date"
            };
            say(&format!(
                "`{}` {verb} at revision {revision}: {count} file{plural}",
                link.display()
            ));
            if !self.flags.command.is_empty() && !self.directory.is_handled() {
                self.next_run = Some((clock::now(), Duration::ZERO));
            }
        }
        Ok(())
    }

    fn say_kept(&self) {
        say(&format!(
            "the folder `{}` has no keys to mirror, and the files in `{}` may be from another folder or cluster, \
             so they stay{}; check the name and the cluster, or add --allow-empty",
            folder_name(&self.flags.prefix),
            self.flags.directory.join("current").display(),
            if self.flags.once {
                ""
            } else {
                " until it has keys"
            }
        ));
    }

    fn write_error(&self, error: &io::Error) -> ToolError {
        if error.kind() == ErrorKind::AlreadyExists {
            cannot_make(&self.flags.directory.join("current"), &error.to_string())
        } else {
            ToolError::writing(&self.flags.directory, error)
        }
    }

    /// Returns an exit code if the mirror must end.
    async fn run_if_due(&mut self) -> Result<Option<u8>, ToolError> {
        let (Some(Duration::ZERO), Some(revision)) = (time_until(self.next_run), self.revision)
        else {
            return Ok(None);
        };
        let flags = &self.flags;
        let mut command = child::command(&flags.command)?;
        flags.connection.pass_to(&mut command, &self.cluster).await;
        command
            .stdin(Stdio::null())
            .env("CONCLAVE_REVISION", revision.to_string());
        let (mut child, mut stopped_by) = (ChildProcess::start(&mut command)?, None);
        let code = loop {
            tokio::select! {
                biased;
                signal = self.signals.next() => child.pass_on(*stopped_by.insert(signal)),
                code = child.exit() => break code,
            }
        };
        if let Some(signal) = stopped_by {
            return Ok(Some(code_of(signal)));
        }
        let last_pause = self.next_run.take().map_or(Duration::ZERO, |it| it.1);
        if code == 0 {
            self.directory.set_handled();
            return Ok(None);
        }
        let must_end = flags.stop || flags.once;
        let when = if must_end {
            "at the next start".to_owned()
        } else {
            let pause = flags.retry.unwrap_or_else(|| next_pause(last_pause));
            self.next_run = Some((clock::now(), pause));
            let pause = humantime::format_duration(pause);
            format!("in {pause}, or at the next change; {IGNORE_FAILURES}")
        };
        let program = flags.command[0].display();
        say(&format!(
            "`{program}` failed with exit code {code}; the new files stay, and it runs again {when}"
        ));
        Ok(must_end.then_some(code))
    }
}
