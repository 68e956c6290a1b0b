//! What keeps a command from outliving this process. Windows has job objects for that.

use std::ffi::CStr;
use std::io::{self, Write as _};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Stdio};

use rustix::process::Pid;

use super::process_list;

/// A process of this machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProcessEntry {
    pub id: Pid,
    pub parent: Pid,
    /// `None` for a group of another process namespace.
    pub group: Option<Pid>,
    pub name: String,
    /// Its main thread has ended, and its parent has not collected it.
    pub is_zombie: bool,
}

/// Returns whether this process was started with SIGHUP ignored, as by `nohup`. Call it before
/// installing a handler.
#[must_use]
pub fn ignores_hangup() -> bool {
    by_platform!(ignores_hangup() else {
        // A child inherits ignored signals, so it survives its own SIGHUP only under `nohup`.
        let status = Command::new("/bin/sh").args(["-c", "kill -HUP $$"]).status();
        status.is_ok_and(|status| status.success())
    })
}

/// Makes the kernel kill this process when the thread that started it ends. Other systems than Linux
/// need a [`ChildGuard`].
pub fn end_with_parent() {
    by_platform!(end_with_parent() else ());
}

/// Returns whether the kernel adopts orphans and signals the end of a parent.
#[must_use]
pub fn tracks_children() -> bool {
    by_platform!(tracks_children() else false)
}

/// Makes this process the parent of its orphaned descendants, at least in [`list_processes`].
pub fn adopt_orphans() {
    by_platform!(adopt_orphans() else process_list::follow_descendants());
}

/// Returns the processes that have a parent. The fallback returns only descendants of this one.
#[must_use]
pub fn list_processes() -> Vec<ProcessEntry> {
    by_platform!(list_processes() else process_list::descendants())
}

/// Sets the name that `ps` and `killall` know this process by. The fallback keeps argument 0.
pub fn set_process_name(name: &CStr) {
    by_platform!(set_process_name(name) else _ = name);
}

/// A shell that kills a child and its group when this process ends, which closes the shell's input.
#[derive(Debug)]
pub struct ChildGuard(Option<Child>);

impl ChildGuard {
    /// Starts no shell on Linux. If the shell cannot be started, the child is killed.
    pub fn start(child: &mut Child) -> io::Result<Self> {
        if tracks_children() {
            return Ok(Self(None));
        }
        let mut shell = Command::new("/bin/sh");
        shell.args([
            "-c",
            "read -r line || kill -s KILL -- $0 -$0",
            &child.id().to_string(),
        ]);
        shell
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        Ok(Self(Some(
            shell.spawn().inspect_err(|_| drop(child.kill()))?,
        )))
    }

    /// Ends the shell. Call it once the child has ended: its id may be given to another process.
    pub fn dismiss(&mut self) {
        if let Some(mut shell) = self.0.take() {
            drop(shell.stdin.take().map(|mut input| input.write_all(b"\n")));
            drop(shell.wait());
        }
    }
}
