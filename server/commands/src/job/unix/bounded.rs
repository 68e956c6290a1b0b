//! A job with one deadline, and without input.
//!
//! The exit code comes through the channel, and not from `wait`: a job or command that runs beside
//! this one collects every child of this process.

use std::fs::File;
use std::io;
use std::os::fd::AsFd as _;
use std::process::Command;
use std::time::Duration;

use conclave_client::uptime;
use tokio::time::timeout;

use super::channel::{JobChannel, JobDeadline, ReaperOrder, ReaperReport};
use crate::tool::ToolError;

/// Longest wait for killed processes. One that hangs in the kernel runs no code of its own.
const KILL_TIMEOUT: Duration = Duration::from_secs(2);

/// Runs a [`command`](super::command), and then kills what it has left. Returns its exit code, or
/// `None` if it was killed at `limit`. Dropping the future kills all its processes.
pub(crate) async fn run_bounded(
    command: Command,
    limit: Duration,
) -> Result<Option<u8>, ToolError> {
    let (mut channel, mut reaper) = start(command).map_err(ToolError::system)?;
    let end = uptime().saturating_add(limit);
    channel.send(&ReaperOrder::Deadline(JobDeadline {
        term_at: end,
        kill_at: end,
    }));
    // The reaper keeps the deadline, unless it is stopped itself.
    let code = timeout(limit.saturating_add(KILL_TIMEOUT), exit_code(&mut channel)).await;
    let code = code.ok().flatten();
    // Without its wrapper, the reaper kills all processes and exits.
    drop(channel);
    drop(timeout(KILL_TIMEOUT, reaper.wait()).await);
    if code.is_none() && uptime() < end {
        let error = io::Error::other("its parent process has ended");
        return Err(ToolError::system(error));
    }
    Ok(code)
}

/// Consumes the command, because it holds the reaper's end of the channel.
fn start(mut command: Command) -> io::Result<(JobChannel, tokio::process::Child)> {
    let (channel, socket) = JobChannel::with_input(File::open("/dev/null")?.as_fd())?;
    command.stdin(socket);
    Ok((channel, tokio::process::Command::from(command).spawn()?))
}

async fn exit_code(channel: &mut JobChannel) -> Option<u8> {
    loop {
        match channel.receive::<ReaperReport>().await? {
            ReaperReport::CommandEnded(code) => return Some(code),
            ReaperReport::Expired => return None,
            ReaperReport::Signal(_) | ReaperReport::GroupEnded => {}
        }
    }
}
