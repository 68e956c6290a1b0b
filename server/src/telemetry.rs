//! Logging: readable lines by default, JSON on request, on standard error.
//!
//! A separate thread writes the lines, so logging never blocks the node. If standard error stalls
//! or its disk is full, lines are dropped and counted.

use std::io::{self, IsTerminal, Write};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

use tracing_appender::non_blocking::{ErrorCounter, NonBlockingBuilder, WorkerGuard};
use tracing_subscriber::EnvFilter;

use crate::config::LogFormat;

/// Filters for libraries that are too noisy at `info`. `raft_inner` logs an error even after a
/// clean stop; the node reports fatal errors itself.
const QUIET: &str = "openraft=error,openraft::raft::raft_inner=off,raft_log=warn,chunked_wal=warn,\
                     hyper=warn,sled=off";
/// Lines buffered for a slow reader before further ones are dropped.
const WAITING: usize = 16_384;

/// Lines that could not be written to standard error.
static REFUSED: AtomicU64 = AtomicU64::new(0);
/// Lines dropped because the buffer was full.
static CROWDED: OnceLock<ErrorCounter> = OnceLock::new();

/// Flushes buffered lines on drop, waiting at most a second.
#[derive(Debug)]
pub struct Logging {
    _writer: WorkerGuard,
}

/// Starts logging for this process.
///
/// # Errors
///
/// The filter cannot be parsed, or logging was started before.
pub fn start(filter: &str, format: LogFormat) -> Result<Logging, String> {
    let filter = EnvFilter::try_new(format!("{QUIET},{filter}"))
        .map_err(|error| format!("-log: `{filter}` is not a valid filter: {error}"))?;
    let (lines, writer) = NonBlockingBuilder::default()
        .buffered_lines_limit(WAITING)
        .thread_name("log")
        .finish(StandardError);
    CROWDED.get_or_init(|| lines.error_counter());
    let builder = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(lines);
    let started = match format {
        LogFormat::Text => builder
            .with_target(false)
            .with_ansi(io::stderr().is_terminal())
            .try_init(),
        LogFormat::Json => builder
            .json()
            .flatten_event(true)
            .with_ansi(false)
            .try_init(),
    };
    started.map_err(|error| error.to_string())?;
    Ok(Logging { _writer: writer })
}

/// Returns how many lines of the log are lost.
pub(crate) fn lost_lines() -> u64 {
    let crowded = CROWDED.get().map_or(0, ErrorCounter::dropped_lines);
    crowded as u64 + REFUSED.load(Ordering::Relaxed)
}

/// A writer to standard error that counts failed writes instead of returning errors.
struct StandardError;

impl Write for StandardError {
    /// Expects one whole line per call.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        if io::stderr().write_all(line).is_err() {
            REFUSED.fetch_add(1, Ordering::Relaxed);
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
