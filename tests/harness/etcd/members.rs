//! Three local etcd members with default settings, so they sync their log as Conclave does.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Result, bail};
use rustix::process::Signal;
use tempfile::TempDir;

use super::tls::{member_flags, url};
use crate::cluster::Ports;
use crate::cluster::process::Process;
use crate::faults::links::{Links, ProcessId};

pub(super) const MEMBERS: usize = 3;

/// The members of one cluster, running or not. Dropping this value kills them and removes their
/// directory.
#[derive(Debug)]
pub struct Members {
    members: Vec<EtcdMember>,
    binary: PathBuf,
    /// The value of `--initial-cluster`.
    peers: String,
    root: TempDir,
}

#[derive(Debug)]
struct EtcdMember {
    name: String,
    ports: Ports,
    process: Process,
    process_id: ProcessId,
}

impl Members {
    /// Starts the processes and does not wait for them.
    ///
    /// # Panics
    ///
    /// The binary cannot be started.
    #[must_use]
    pub fn start(binary: &Path) -> Self {
        Self::start_behind(binary, None)
    }

    /// As [`Self::start`]. With `links`, each member's peer port gets a proxy.
    pub(super) fn start_behind(binary: &Path, links: Option<&Links>) -> Self {
        let root = TempDir::with_prefix("conclave-etcd-").expect("a temporary folder");
        let member = |number: usize| {
            let name = format!("e{number}");
            let folder = root.path().join(&name);
            fs::create_dir(&folder).expect("the member's directory can be created");
            let process_id = ProcessId::default();
            EtcdMember {
                ports: links.map_or_else(Ports::reserve, |it| it.add(number - 1, &process_id)),
                process_id,
                process: Process::new(&name, &folder),
                name,
            }
        };
        let members: Vec<_> = (1..=MEMBERS).map(member).collect();
        let peer = |member: &EtcdMember| format!("{}={}", member.name, url(member.ports.raft));
        let peers: Vec<_> = members.iter().map(peer).collect();
        let mut members = Self {
            members,
            // Members run in their own folders, where a relative path would not be found.
            binary: binary.canonicalize().unwrap_or_else(|_| binary.to_owned()),
            peers: peers.join(","),
            root,
        };
        for index in 0..MEMBERS {
            members.spawn(index);
        }
        members
    }

    /// Starts a stopped member with its existing data, without waiting for readiness.
    ///
    /// # Panics
    ///
    /// The process is already running or cannot be started.
    pub fn spawn(&mut self, index: usize) {
        let mut command = self.command(&self.members[index]);
        let member = &mut self.members[index];
        member.process.spawn(&mut command);
        let pid = member.process.pid().as_raw_nonzero().get();
        member.process_id.set(pid.unsigned_abs());
    }

    fn command(&self, member: &EtcdMember) -> Command {
        let mut command = Command::new(&self.binary);
        for (variable, _) in std::env::vars_os() {
            if variable.to_string_lossy().starts_with("ETCD") {
                command.env_remove(variable);
            }
        }
        let folder = self.root.path().join(&member.name);
        let (client, peer) = (url(member.ports.http), url(member.ports.raft));
        command
            .args(["--name", &member.name, "--data-dir"])
            .arg(folder.join("data"))
            .args(["--listen-client-urls", &client])
            .args(["--advertise-client-urls", &client])
            .args(["--listen-peer-urls", &url(member.ports.listen)])
            .args(["--initial-advertise-peer-urls", &peer])
            .args(["--initial-cluster", &self.peers])
            // Only applies to a member without data.
            .args(["--initial-cluster-state", "new"])
            .args(["--log-level", "error"])
            // Five rounds of large puts exceed the default of 2 GiB.
            .args(["--quota-backend-bytes", "8589934592"])
            .args(member_flags(Ports::reserve().http))
            .current_dir(folder)
            .stdin(Stdio::null());
        command
    }

    /// Kills a member as `kill -9` does; does nothing when it is down.
    pub fn kill(&mut self, index: usize) {
        self.members[index].process.kill();
    }

    /// Freezes a member (`SIGSTOP`).
    ///
    /// # Panics
    ///
    /// The member is down.
    pub fn pause(&self, index: usize) {
        self.members[index].process.signal(Signal::STOP);
    }

    /// Resumes a paused process.
    ///
    /// # Panics
    ///
    /// The member is down.
    pub fn resume(&self, index: usize) {
        self.members[index].process.signal(Signal::CONT);
    }

    /// Checks that no member has exited unexpectedly.
    ///
    /// # Errors
    ///
    /// A member has exited. The error includes its output.
    pub fn check_alive(&mut self) -> Result<()> {
        for member in &mut self.members {
            if let Some(status) = member.process.exited() {
                let log = member.process.log_tail();
                bail!("etcd has ended with {status}:\n{log}");
            }
        }
        Ok(())
    }

    /// Returns `host:port` of each member's API.
    #[must_use]
    pub fn addresses(&self) -> Vec<String> {
        let ports = self.members.iter().map(|member| member.ports.http);
        ports.map(|port| format!("127.0.0.1:{port}")).collect()
    }

    /// Returns the name and process id of each member.
    ///
    /// # Panics
    ///
    /// A member is down.
    #[must_use]
    pub fn processes(&self) -> Vec<(String, u32)> {
        let process = |member: &EtcdMember| {
            let pid = member.process.pid().as_raw_nonzero().get();
            (member.name.clone(), pid.unsigned_abs())
        };
        self.members.iter().map(process).collect()
    }

    /// Returns the indexes of the running members.
    pub(super) fn running(&self) -> Vec<usize> {
        let runs = |index: &usize| self.members[*index].process.is_started();
        (0..self.members.len()).filter(runs).collect()
    }

    /// Returns what each member wrote to stderr.
    pub(super) fn stderr(&self) -> impl Iterator<Item = String> {
        self.members.iter().map(|member| member.process.stderr())
    }

    /// Returns the last lines of every member's output.
    pub(super) fn log_tails(&self) -> String {
        let tails = self.members.iter().map(|member| member.process.log_tail());
        tails.collect()
    }
}
