//! The messages between a wrapper and its reaper: lines of JSON on a Unix socket.
//!
//! The socket is the reaper's standard input. The command's standard input is sent through it first.

use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};
use std::os::unix::net;
use std::time::Duration;

use rustix::io::{FdFlags, fcntl_setfd};
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, recvmsg, sendmsg,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt as _, BufReader, Lines};
use tokio::net::UnixStream;

const DESCRIPTOR_BYTES: usize = rustix::cmsg_space!(ScmRights(1));

/// The [`uptime`](conclave_client::uptime) at which all processes get TERM, and KILL.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct JobDeadline {
    pub(super) term_at: Duration,
    pub(super) kill_at: Duration,
}

/// The processes that get a signal.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) enum SignalScope {
    Command,
    /// The command's process group; on a terminal, the command.
    Group,
    Descendants,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum ReaperOrder {
    /// The first order, and the one after each renewal.
    Deadline(JobDeadline),
    Signal(i32, SignalScope),
    /// End all processes: TERM now, and KILL after this time at the latest.
    Stop(Duration),
    /// Exit, and leave the remaining processes running.
    Leave,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum ReaperReport {
    /// The reaper has got this signal, as from `kill $PPID` in the command.
    Signal(i32),
    CommandEnded(u8),
    /// The command and its process group have ended.
    GroupEnded,
    /// The deadline has come, and the processes are being stopped.
    Expired,
}

pub(super) struct JobChannel {
    lines: Lines<BufReader<UnixStream>>,
    writer: net::UnixStream,
}

impl JobChannel {
    /// Returns the wrapper's end, and the standard input for the reaper.
    pub(super) fn of_wrapper() -> io::Result<(Self, OwnedFd)> {
        Self::with_input(io::stdin().as_fd())
    }

    /// As [`Self::of_wrapper`], for a command that does not share this process's standard input.
    pub(super) fn with_input(input: BorrowedFd<'_>) -> io::Result<(Self, OwnedFd)> {
        let (own, other) = net::UnixStream::pair()?;
        let (input, mut space) = ([input], [MaybeUninit::uninit(); DESCRIPTOR_BYTES]);
        let mut rights = SendAncillaryBuffer::new(&mut space);
        rights.push(SendAncillaryMessage::ScmRights(&input));
        sendmsg(&own, &[IoSlice::new(&[0])], &mut rights, SendFlags::empty())?;
        Ok((Self::new(own)?, other.into()))
    }

    /// Returns the reaper's end, and the standard input for the command.
    pub(super) fn of_reaper() -> io::Result<(Self, OwnedFd)> {
        let socket = io::stdin().as_fd().try_clone_to_owned()?;
        let mut space = [MaybeUninit::uninit(); DESCRIPTOR_BYTES];
        let mut rights = RecvAncillaryBuffer::new(&mut space);
        recvmsg(
            &socket,
            &mut [IoSliceMut::new(&mut [0])],
            &mut rights,
            RecvFlags::empty(),
        )?;
        let input = rights.drain().find_map(|message| match message {
            RecvAncillaryMessage::ScmRights(mut descriptors) => descriptors.next(),
            _ => None,
        });
        let input =
            input.ok_or_else(|| io::Error::other("the command's standard input is missing"))?;
        fcntl_setfd(&input, FdFlags::CLOEXEC)?;
        Ok((Self::new(socket.into())?, input))
    }

    fn new(writer: net::UnixStream) -> io::Result<Self> {
        writer.set_nonblocking(true)?;
        let lines = BufReader::new(UnixStream::from_std(writer.try_clone()?)?).lines();
        Ok(Self { lines, writer })
    }

    /// Never waits, because the other process may be stopped. Returns false if that process has ended,
    /// or if the socket is full.
    pub(super) fn send(&self, message: &impl Serialize) -> bool {
        let line = serde_json::json!(message).to_string() + "\n";
        io::Write::write_all(&mut &self.writer, line.as_bytes()).is_ok()
    }

    /// Returns `None` when the other process has ended. Cancelling this future loses nothing.
    pub(super) async fn receive<T: DeserializeOwned>(&mut self) -> Option<T> {
        serde_json::from_str(&self.lines.next_line().await.ok()??).ok()
    }
}
