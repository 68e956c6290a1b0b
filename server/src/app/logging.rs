//! Logging: readable lines by default, JSON on request, on standard error.
//!
//! A separate thread writes the lines, so logging never blocks the node. If standard error stalls
//! or its disk is full, lines are dropped and counted. In systemd's journal, each line has the
//! priority of its level.

use std::io::{self, IsTerminal, Write};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{LazyLock, OnceLock};

use conclave_base::platform::is_journal;
use tracing::{Level, Metadata};
use tracing_appender::non_blocking::{ErrorCounter, NonBlocking, NonBlockingBuilder, WorkerGuard};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{self, FormatTime as _};

use crate::config::LogFormat;

/// Filters for libraries that are too noisy at `info`. `raft_inner` logs an error even after a
/// clean stop; the node reports fatal errors itself. `management` logs each refused membership
/// change, which the node handles. The WebSocket library would log the contents of messages,
/// and `object_store` each retry of a request.
const QUIET: &str = "openraft=error,openraft::raft::raft_inner=off,\
                     hyper=warn,sled=off,openraft::raft::api::management=off,\
                     tungstenite=off,tokio_tungstenite=off,object_store=off";
/// The crates and targets that write to the log.
const MODULES: [&str; 8] = [
    "audit", "conclave", PROGRAM, "hyper", "mdns_sd", "openraft", "rustls", "sled",
];
/// In a filter, the program's name stands for all of its crates.
const PROGRAM: &str = "conclave_server";
const OTHER_CRATES: [&str; 5] = [
    "conclave_api",
    "conclave_base",
    "conclave_commands",
    "conclave_core",
    "conclave_security",
];
/// Lines buffered for a slow reader before further ones are dropped.
const MAX_QUEUED_LINES: usize = 16_384;

/// Lines that could not be written to standard error.
static UNWRITTEN_LINES: AtomicU64 = AtomicU64::new(0);
/// Lines dropped because the buffer was full.
static CROWDED: OnceLock<ErrorCounter> = OnceLock::new();
static IS_JOURNAL: LazyLock<bool> = LazyLock::new(is_journal);

/// Flushes buffered lines on drop, waiting at most a second.
#[derive(Debug)]
pub(crate) struct Logging {
    _writer: WorkerGuard,
}

/// Starts logging for this process.
///
/// # Errors
///
/// The filter cannot be parsed, or logging was started before.
pub(crate) fn start(filter: &str, format: LogFormat) -> Result<Logging, String> {
    let (directives, unknown) = normalise(filter);
    let filter = EnvFilter::try_new(format!("{QUIET},{}", for_all_crates(&directives)))
        .map_err(|error| format!("-log: `{filter}` is not a valid filter: {error}"))?;
    let (lines, writer) = NonBlockingBuilder::default()
        .buffered_lines_limit(MAX_QUEUED_LINES)
        .thread_name("log")
        .finish(StandardError);
    CROWDED.get_or_init(|| lines.error_counter());
    let builder = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(LevelWriter {
            lines,
            level: Level::INFO,
        });
    let started = match format {
        LogFormat::Text => builder
            .with_target(false)
            .with_ansi(io::stderr().is_terminal() && !is_colour_off())
            .try_init(),
        LogFormat::Json => builder
            .json()
            .flatten_event(true)
            .with_ansi(false)
            .try_init(),
    };
    started.map_err(|error| error.to_string())?;
    for word in unknown {
        tracing::warn!(
            "-log: `{word}` is neither a level nor a module; the levels are error, warn, info, debug, trace and off"
        );
    }
    Ok(Logging { _writer: writer })
}

#[expect(
    clippy::disallowed_methods,
    reason = "a convention of terminals, not a setting"
)]
fn is_colour_off() -> bool {
    std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty())
}

/// Replaces other programs' names for levels, and returns the words that mean nothing. `EnvFilter`
/// would take either for a module, and then log nothing else.
fn normalise(filter: &str) -> (String, Vec<&str>) {
    let (mut directives, mut unknown, mut has_level) = (Vec::new(), Vec::new(), false);
    for directive in filter.split(',').map(str::trim).filter(|it| !it.is_empty()) {
        let (target, word) = directive.split_at(directive.rfind('=').map_or(0, |at| at + 1));
        let level = match &*word.to_ascii_lowercase() {
            "none" | "quiet" | "silent" => "off",
            "err" | "fatal" | "crit" | "critical" | "alert" | "emerg" | "panic" | "severe" => {
                "error"
            }
            "warning" | "warnings" => "warn",
            "notice" | "information" | "informational" => "info",
            "verbose" => "debug",
            _ => word,
        };
        let is_level = level.parse::<LevelFilter>().is_ok();
        let is_module = directive.contains([':', '[', ']', '='])
            || MODULES.contains(&directive)
            || OTHER_CRATES.contains(&directive);
        has_level |= is_level && target.is_empty();
        unknown.extend((!is_level && !is_module).then_some(directive));
        directives.push(format!("{target}{level}"));
    }
    if !has_level && !unknown.is_empty() {
        directives.insert(0, "info".to_owned());
    }
    (directives.join(","), unknown)
}

/// Repeats each directive about [`PROGRAM`] for its other crates. The copies come first, so that a
/// directive which names such a crate replaces its copy.
fn for_all_crates(directives: &str) -> String {
    let rests = directives
        .split(',')
        .filter_map(|it| it.strip_prefix(PROGRAM));
    let copies = rests.flat_map(|rest| OTHER_CRATES.map(|name| format!("{name}{rest},")));
    copies.collect::<String>() + directives
}

/// Returns the JSON log line for the error that ends the process.
#[must_use]
pub(crate) fn fatal_as_json(message: &str) -> String {
    let mut timestamp = String::new();
    // Writing to a string cannot fail.
    let (Ok(()) | Err(_)) = time::SystemTime.format_time(&mut Writer::new(&mut timestamp));
    let line = serde_json::json!({"timestamp": timestamp, "level": "ERROR", "message": message, "target": "conclave"});
    line.to_string()
}

/// Returns `text` for standard error. For the journal, each line starts with the priority of
/// `level`, as in `sd-daemon(3)`.
pub(crate) fn with_priority(level: Level, text: &str) -> String {
    let priority = match level {
        _ if !*IS_JOURNAL => "",
        Level::ERROR => "<3>",
        Level::WARN => "<4>",
        Level::INFO => "<6>",
        _ => "<7>",
    };
    text.split_inclusive('\n')
        .flat_map(|line| [priority, line])
        .collect()
}

/// Queues the events of one level for the log's thread.
#[derive(Clone)]
struct LevelWriter {
    lines: NonBlocking,
    level: Level,
}

impl MakeWriter<'_> for LevelWriter {
    type Writer = Self;

    fn make_writer(&self) -> Self {
        self.clone()
    }

    fn make_writer_for(&self, event: &Metadata<'_>) -> Self {
        Self {
            lines: self.lines.clone(),
            level: *event.level(),
        }
    }
}

impl Write for LevelWriter {
    /// Expects one whole event per call.
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        let text = with_priority(self.level, &String::from_utf8_lossy(event));
        self.lines.write_all(text.as_bytes())?;
        Ok(event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.lines.flush()
    }
}

/// Returns how many lines of the log are lost.
pub(crate) fn lost_lines() -> u64 {
    let crowded = CROWDED.get().map_or(0, ErrorCounter::dropped_lines);
    crowded as u64 + UNWRITTEN_LINES.load(Ordering::Relaxed)
}

/// A writer to standard error that counts failed writes instead of returning errors.
struct StandardError;

impl Write for StandardError {
    /// Expects one whole line per call.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        if io::stderr().write_all(line).is_err() {
            UNWRITTEN_LINES.fetch_add(1, Ordering::Relaxed);
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_for_the_program_selects_the_modules_of_its_crates() {
        let filter = for_all_crates(
            "warn,conclave_base=off,conclave_server=info,conclave_server::node=debug",
        );
        let subscriber = tracing_subscriber::fmt().with_env_filter(filter).finish();
        tracing::subscriber::with_default(subscriber, || {
            assert!(tracing::enabled!(target: "conclave_server::app", Level::INFO));
            assert!(tracing::enabled!(target: "conclave_api::etcd", Level::INFO));
            assert!(tracing::enabled!(target: "conclave_core::node::read", Level::DEBUG));
            assert!(!tracing::enabled!(target: "conclave_core::storage", Level::DEBUG));
            assert!(!tracing::enabled!(target: "conclave_base::platform", Level::WARN));
            assert!(!tracing::enabled!(target: "hyper", Level::INFO));
        });
    }

    #[test]
    fn no_word_turns_the_log_off_by_accident() {
        for (filter, meant, unknown) in [
            ("WARNING", "warn", &[][..]),
            ("fatal, audit=notice", "error,audit=info", &[]),
            ("conclave_server", "conclave_server", &[]),
            (
                "conclave_server::http=debug",
                "conclave_server::http=debug",
                &[],
            ),
            ("inof", "info,inof", &["inof"]),
            ("debug,x", "debug,x", &["x"]),
        ] {
            assert_eq!(normalise(filter), (meant.to_owned(), unknown.to_vec()));
        }
    }
}
