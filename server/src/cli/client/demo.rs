//! `conclave demo`: three real nodes on loopback, in a temporary folder.

use std::fs::{self, File};
use std::net::TcpListener;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::time::Duration;

use conclave_client::Conclave;
use conclave_shared::NodeStatus;
use conclave_shared::verdict::is_cut_off;
use rustix::process::Signal;

use super::CommandResult;
use super::child::{self, Signals};
use super::demo_clients::DemoClients;
use super::terminal::print_line;
use crate::cli::tool::{Status, ToolError};
use crate::{clock, platform};

/// The node that founds the cluster, and so leads first. Not node0, which serves the dashboard.
const FOUNDER: u16 = 2;
const START_TIMEOUT: Duration = Duration::from_secs(60);
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// A node of the demo. Dropping it kills its process.
struct DemoNode {
    name: String,
    /// The HTTP port. The Raft port is 1,000 higher.
    port: u16,
    join: Option<u16>,
    folder: PathBuf,
    process: Option<Child>,
}

impl DemoNode {
    fn log(&self) -> PathBuf {
        self.folder.with_extension("log")
    }

    fn start(&mut self) -> Result<(), ToolError> {
        let program = platform::own_program().map_err(ToolError::system)?;
        let mut command = child::command(&[program.into()])?;
        command.args([
            "-id",
            &self.name,
            "-haddr",
            &format!("localhost:{}", self.port),
        ]);
        command.args(["-raddr", &format!("localhost:{}", self.port + 1_000)]);
        command.args(
            self.join
                .iter()
                .flat_map(|port| ["-join".to_owned(), format!(":{port}")]),
        );
        let log = File::options().create(true).append(true).open(self.log());
        // The user's variables would configure the node. Its own group keeps Ctrl-C from it.
        command.arg(&self.folder).env_clear().process_group(0);
        command
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log.map_err(ToolError::system)?);
        self.process = Some(command.spawn().map_err(ToolError::system)?);
        Ok(())
    }

    /// Returns true once after the process has ended.
    fn has_just_ended(&mut self) -> bool {
        self.process
            .take_if(|it| !matches!(it.try_wait(), Ok(None)))
            .is_some()
    }

    async fn status(&self) -> Option<NodeStatus> {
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
    async fn start_as_voter(&mut self) -> Result<(), ToolError> {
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

impl Drop for DemoNode {
    fn drop(&mut self) {
        if let Some(process) = &mut self.process {
            drop(process.kill());
            drop(process.wait());
        }
    }
}

/// Returns the first of three free HTTP ports whose Raft ports are free too.
fn free_ports() -> Result<u16, ToolError> {
    let is_free = |port: u16| {
        let is_used = |host| {
            TcpListener::bind((host, port))
                .is_err_and(|it| it.kind() == std::io::ErrorKind::AddrInUse)
        };
        !is_used("127.0.0.1") && !is_used("::1")
    };
    let mut firsts = (11_000..11_990).step_by(10);
    let first =
        firsts.find(|first| (0..3).all(|n| is_free(first + n) && is_free(first + n + 1_000)));
    first
        .ok_or_else(|| ToolError::new(Status::Unavailable, "no free ports between 11000 and 12999"))
}

pub(super) async fn run() -> CommandResult {
    let mut signals = Signals::listen()?;
    let folder = tempfile::Builder::new()
        .prefix("conclave-demo-")
        .tempdir()
        .map_err(ToolError::system)?;
    if cfg!(debug_assertions) {
        super::say(crate::cli::UNOPTIMISED);
    }
    let first = free_ports()?;
    // Declared after the folder, so that the nodes end before it is removed.
    let mut nodes = [0, 1, 2].map(|n| DemoNode {
        name: format!("node{n}"),
        port: first + n,
        join: (n != FOUNDER).then_some(first + FOUNDER),
        folder: folder.path().join(format!("node{n}")),
        process: None,
    });
    let _clients = tokio::select! {
        clients = set_up(&mut nodes, folder.path()) => clients?,
        _ = signals.next() => return Ok(0),
    };
    let mut leader = None;
    loop {
        report(&mut nodes, &mut leader).await?;
        match tokio::time::timeout(CHECK_INTERVAL, signals.next()).await {
            Ok(Signal::USR1) => {
                for node in nodes.iter_mut().filter(|node| node.process.is_none()) {
                    node.start()?;
                    print_line(&format!("{} starts again, and catches up.", node.name))?;
                }
            }
            Ok(_) => return Ok(0),
            Err(_elapsed) => {}
        }
    }
}

async fn set_up(nodes: &mut [DemoNode; 3], folder: &Path) -> Result<DemoClients, ToolError> {
    for node in nodes.iter_mut().rev() {
        node.start_as_voter().await?;
    }
    let addresses = nodes
        .each_ref()
        .map(|node| format!("localhost:{}", node.port));
    let clients = DemoClients::start(&addresses.join(",")).await?;
    print_line(&format!(
        "Three nodes are running in {}. Ctrl-C stops them, and removes their data.\n\n\
         Dashboard: http://{}/ui/\n\n\
         In another terminal:\n  export CONCLAVE_ADDR={}\n  conclave status\n  conclave get greeting\n  \
         conclave put greeting hi\n  conclave locks\n  conclave history --prefix prod\n  conclave diff prod --with staging",
        folder.display(),
        addresses[0],
        addresses.join(","),
    ))?;
    Ok(clients)
}

/// Prints which node has stopped, and the commands for a new leader.
async fn report(nodes: &mut [DemoNode; 3], known: &mut Option<u32>) -> Result<(), ToolError> {
    let restart = format!("kill -USR1 {}", std::process::id());
    for node in nodes {
        if node.has_just_ended() {
            print_line(&format!(
                "\n{} has stopped. Start it again:\n  {restart}",
                node.name
            ))?;
        }
        let id = node.process.as_ref().map(Child::id);
        let leads = |it: NodeStatus| it.role == conclave_shared::Role::Leader && !is_cut_off(&it);
        if let Some(id) = id.filter(|id| *known != Some(*id))
            && node.status().await.is_some_and(leads)
        {
            *known = Some(id);
            print_line(&format!(
                "\n{} is the leader. Stop it, and start it again:\n  kill -9 {id}\n  {restart}",
                node.name
            ))?;
        }
    }
    Ok(())
}
