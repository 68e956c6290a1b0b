//! One node of the demo, and its ports.

use std::fs::{self, File};
use std::net::TcpListener;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use conclave_base::platform;
use conclave_base::runtime::clock;
use conclave_client::Conclave;
use conclave_commands::child::{self, IsolatedProcess};
use conclave_commands::tool::{Status, ToolError};
use conclave_shared::NodeStatus;

use super::{CHECK_INTERVAL, DemoFlags};
use crate::config::demo::IN_DEMO;
use crate::config::image::is_in_image;

/// The distances from a node's HTTP port to its Raft port, where the relay listens, and to the port
/// behind the relay.
pub(super) const RAFT_OFFSET: u16 = 1_000;
pub(super) const LISTEN_OFFSET: u16 = RAFT_OFFSET + 5;
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// A node of the demo. Dropping it kills its process.
pub(super) struct DemoNode {
    pub(super) name: String,
    /// The HTTP port.
    pub(super) port: u16,
    pub(super) etcd_port: Option<u16>,
    pub(super) join: Option<u16>,
    pub(super) folder: PathBuf,
    /// The demo's terminal takes keys, so the dashboard may suggest one.
    pub(super) has_keyboard: bool,
    pub(super) flags: DemoFlags,
    pub(super) process: Option<IsolatedProcess>,
}

impl DemoNode {
    fn log(&self) -> PathBuf {
        self.folder.with_extension("log")
    }

    pub(super) fn start(&mut self) -> Result<(), ToolError> {
        let program = platform::own_program().map_err(ToolError::system)?;
        let mut command = child::command(&[program.into()])?;
        command.args([
            "-id",
            &self.name,
            "-haddr",
            &format!("localhost:{}", self.port),
        ]);
        command.args(["-raddr", &format!("localhost:{}", self.port + RAFT_OFFSET)]);
        command.args([
            "-rlisten",
            &format!("127.0.0.1:{}", self.port + LISTEN_OFFSET),
        ]);
        command.args(
            self.join
                .iter()
                .flat_map(|port| ["-join".to_owned(), format!(":{port}")]),
        );
        command.args(self.flags.insecure.then_some("-insecure"));
        command.args(self.flags.hosts.iter().flat_map(|it| ["-hosts", it]));
        // The node does not inherit the image's `CONCLAVE_SECURE`.
        if is_in_image() {
            command.args(["-hlisten", &format!("[::]:{}", self.port)]);
        }
        if let Some(port) = self.etcd_port {
            command.args(["-etcd-addr", &format!("localhost:{port}")]);
            if is_in_image() {
                command.args(["-etcd-listen", &format!("[::]:{port}")]);
            }
        }
        let log = File::options().create(true).append(true).open(self.log());
        command
            .arg(&self.folder)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log.map_err(ToolError::system)?);
        let process = IsolatedProcess::start(command, &[(IN_DEMO, &self.has_keyboard.to_string())]);
        self.process = Some(process.map_err(ToolError::system)?);
        Ok(())
    }

    /// Returns true once after the process has ended.
    pub(super) fn has_just_ended(&mut self) -> bool {
        self.process.take_if(IsolatedProcess::has_ended).is_some()
    }

    pub(super) async fn status(&self) -> Option<NodeStatus> {
        let node = Conclave::builder(&format!(":{}", self.port)).direct();
        let node = node.timeout(Duration::from_secs(1)).build().ok()?;
        node.request("GET", "/api/status")
            .send()
            .await
            .ok()?
            .json()
            .ok()
    }

    /// Starts the node, and waits until it is a voter.
    pub(super) async fn start_as_voter(&mut self) -> Result<(), ToolError> {
        self.start()?;
        let began = clock::now();
        let is_voter = |it: NodeStatus| {
            !it.joint
                && it
                    .members
                    .iter()
                    .any(|member| member.id == it.id && member.voter)
        };
        while !self.status().await.is_some_and(is_voter) {
            if self.has_just_ended() || clock::since(began) > START_TIMEOUT {
                let log = fs::read_to_string(self.log()).unwrap_or_default();
                let text = format!(
                    "{} did not start: {}",
                    self.name,
                    log.lines().last().unwrap_or_default()
                );
                return Err(ToolError::new(Status::Unavailable, text));
            }
            tokio::time::sleep(CHECK_INTERVAL / 4).await;
        }
        Ok(())
    }
}

fn is_free(port: u16) -> bool {
    let is_used = |host| {
        TcpListener::bind((host, port)).is_err_and(|it| platform::bind_advice(&it).is_some())
    };
    !is_used("127.0.0.1") && !is_used("::1")
}

/// Returns the first of three free ports for etcd's API.
pub(super) fn free_etcd_ports() -> Result<u16, ToolError> {
    let mut firsts = (2_379_u16..2_990).step_by(10);
    let first = firsts.find(|&first| (first..first + 3).all(is_free));
    first.ok_or_else(|| ToolError::new(Status::Unavailable, "no free ports between 2379 and 2991"))
}

/// Returns the first of three free HTTP ports whose Raft ports are free too.
pub(super) fn free_ports() -> Result<u16, ToolError> {
    let mut firsts = (11_000..11_990).step_by(10);
    let first = firsts.find(|first| {
        (0..3).all(|n| {
            [0, RAFT_OFFSET, LISTEN_OFFSET]
                .iter()
                .all(|offset| is_free(first + n + offset))
        })
    });
    first
        .ok_or_else(|| ToolError::new(Status::Unavailable, "no free ports between 11000 and 12999"))
}
