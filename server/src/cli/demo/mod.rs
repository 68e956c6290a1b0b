//! `conclave demo`: three real nodes in a temporary folder. Outside the container image, they listen
//! only on loopback.

mod clients;
mod node;
mod relay;

use std::io::{self, IsTerminal as _};
use std::path::Path;
use std::time::{Duration, Instant};

use clap::Args;
use conclave_base::platform::IS_WINDOWS;
use conclave_base::platform::terminal::Keyboard;
use conclave_base::runtime::clock;
use conclave_commands::CommandResult;
use conclave_commands::child::{IsolatedProcess, Signal, Signals};
use conclave_commands::terminal::print_line;
use conclave_commands::tool::ToolError;
use conclave_shared::verdict::is_cut_off;
use conclave_shared::{NodeStatus, Role};

use self::clients::DemoClients;
use self::node::{DemoNode, free_etcd_ports, free_ports};
use self::relay::PeerRelay;
use crate::config::image::is_in_image;

/// The node that founds the cluster, and so leads first. Not node0, which serves the dashboard.
const BOOTSTRAP_NODE: u16 = 2;
/// Enter is ignored this soon after a letter, because people type it out of habit.
const ENTER_DELAY: Duration = Duration::from_millis(700);
const KEYS: &str = "
Keys in this terminal:
  c      cut a follower off, or reconnect it
  k      kill the leader
  Enter  start stopped nodes again";
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct DemoFlags {
    /// Also serve etcd's API, on the ports 2379 to 2381 if they are free.
    #[arg(long)]
    etcd: bool,
    /// Also admit clients with public addresses, as behind a tunnel or a port forwarder.
    #[arg(long)]
    insecure: bool,
    /// Additional host names under which browsers reach the nodes, such as that of a tunnel.
    #[arg(long, value_name = "NAME,…")]
    hosts: Vec<String>,
}

pub(super) async fn run(flags: DemoFlags) -> CommandResult {
    let mut signals = Signals::listen()?;
    let folder = tempfile::Builder::new()
        .prefix("conclave-demo-")
        .tempdir()
        .map_err(ToolError::system)?;
    if cfg!(debug_assertions) {
        conclave_commands::say(crate::cli::UNOPTIMISED);
    }
    let first = free_ports()?;
    let first_etcd = flags.etcd.then(free_etcd_ports).transpose()?;
    let has_keyboard = io::stdin().is_terminal() && io::stdout().is_terminal();
    // Declared after the folder, so that the nodes end before it is removed.
    let mut nodes = [0, 1, 2].map(|n| DemoNode {
        name: format!("node{n}"),
        port: first + n,
        etcd_port: first_etcd.map(|port| port + n),
        join: (n != BOOTSTRAP_NODE).then_some(first + BOOTSTRAP_NODE),
        folder: folder.path().join(format!("node{n}")),
        has_keyboard,
        flags: flags.clone(),
        process: None,
    });
    let relay = PeerRelay::start(&nodes).map_err(ToolError::system)?;
    let clients = tokio::select! {
        clients = set_up(&mut nodes, folder.path()) => clients?,
        _ = signals.next() => return Ok(0),
    };
    let keyboard = has_keyboard.then(Keyboard::default);
    if keyboard.is_some() {
        print_line(KEYS)?;
    } else if is_in_image() {
        print_line(
            "\nWith `docker run -it`, keys in this terminal kill the leader and cut a follower off.",
        )?;
    }
    let mut demo = DemoCluster {
        clients,
        nodes,
        relay,
        keyboard,
        leader: None,
        last_letter: None,
    };
    loop {
        demo.report().await?;
        demo.handle_keys()?;
        match tokio::time::timeout(CHECK_INTERVAL, signals.next()).await {
            Ok(Signal::USR1) => demo.restart()?,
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
    let all = addresses.join(",");
    let clients = DemoClients::start(&all).await?;
    let variable = match IS_WINDOWS {
        // Docker gives a container its id as the host name.
        _ if is_in_image() => format!(
            "alias conclave='docker exec -e CONCLAVE_ADDR={all} {} conclave'",
            gethostname::gethostname().display()
        ),
        true => format!("$env:CONCLAVE_ADDR = \"{all}\""),
        false => format!("export CONCLAVE_ADDR={all}"),
    };
    print_line(&format!(
        "Three nodes are running in {}. Ctrl-C stops them, and removes their data.\n\n\
         Dashboard: http://{}/ui/\n\n\
         In another terminal:\n  {variable}\n  conclave status\n  conclave get greeting\n  \
         conclave put greeting hi\n  conclave locks\n  conclave history --prefix prod\n  conclave diff prod --with staging",
        folder.display(),
        addresses[0],
    ))?;
    let etcd_ports = nodes.iter().filter_map(|node| node.etcd_port);
    let endpoints: Vec<_> = etcd_ports.map(|port| format!("localhost:{port}")).collect();
    if !endpoints.is_empty() {
        print_line(&format!(
            "  etcdctl --endpoints {} get greeting",
            endpoints.join(",")
        ))?;
    }
    Ok(clients)
}

struct DemoCluster {
    clients: DemoClients,
    nodes: [DemoNode; 3],
    relay: PeerRelay,
    keyboard: Option<Keyboard>,
    /// The process id of the last leader that was reported.
    leader: Option<u32>,
    last_letter: Option<Instant>,
}

impl DemoCluster {
    /// Prints which node has stopped, and the commands for a new leader.
    async fn report(&mut self) -> Result<(), ToolError> {
        let (kill, restart) = match IS_WINDOWS {
            true => ("taskkill /f /pid", "press Enter here".to_owned()),
            false => ("kill -9", format!("kill -USR1 {}", std::process::id())),
        };
        // The process ids of a container name other processes on its host.
        let advice = |text: String| if is_in_image() { String::new() } else { text };
        for node in &mut self.nodes {
            if node.has_just_ended() {
                let advice = advice(format!(" Start it again:\n  {restart}"));
                print_line(&format!("\n{} has stopped.{advice}", node.name))?;
            }
            let id = node.process.as_ref().map(IsolatedProcess::id);
            let leads = |it: NodeStatus| it.role == Role::Leader && !is_cut_off(&it);
            if let Some(id) = id.filter(|id| self.leader != Some(*id))
                && node.status().await.is_some_and(leads)
            {
                self.leader = Some(id);
                let advice = advice(format!(
                    " Stop it, and start it again:\n  {kill} {id}\n  {restart}"
                ));
                print_line(&format!("\n{} is the leader.{advice}", node.name))?;
            }
        }
        Ok(())
    }

    fn handle_keys(&mut self) -> Result<(), ToolError> {
        // Only lower case counts: the right arrow sends a `C`.
        while let Some(key) = self.keyboard.as_mut().and_then(Keyboard::pressed) {
            let follows_letter = self
                .last_letter
                .take()
                .is_some_and(|at| clock::since(at) < ENTER_DELAY);
            self.last_letter = key.is_alphabetic().then(clock::now);
            match key {
                'c' => self.cut_or_reconnect()?,
                'k' => self.kill_leader()?,
                '\n' | '\r' if !follows_letter => self.restart()?,
                _ => {}
            }
        }
        Ok(())
    }

    fn restart(&mut self) -> Result<(), ToolError> {
        for node in self.nodes.iter_mut().filter(|node| node.process.is_none()) {
            node.start()?;
            print_line(&format!("{} starts again, and catches up.", node.name))?;
        }
        Ok(())
    }

    fn kill_leader(&mut self) -> Result<(), ToolError> {
        for node in &mut self.nodes {
            if node
                .process
                .take_if(|it| Some(it.id()) == self.leader)
                .is_some()
            {
                return print_line(&format!(
                    "\n{} was killed. Enter starts it again.",
                    node.name
                ));
            }
        }
        print_line("\nThere is no leader at the moment.")
    }

    fn cut_or_reconnect(&self) -> Result<(), ToolError> {
        if let Some(name) = self.relay.cut_off.send_replace(None) {
            return print_line(&format!("\n{name} is connected again, and catches up."));
        }
        // node0 comes last, because it serves the dashboard.
        let follows = |node: &&DemoNode| {
            node.process
                .as_ref()
                .is_some_and(|it| Some(it.id()) != self.leader)
        };
        let Some(DemoNode { name, .. }) = self.nodes.iter().rfind(follows) else {
            return print_line("\nNo follower is running.");
        };
        self.relay.cut_off.send_replace(Some(name.clone()));
        self.clients.next_order.notify_one();
        print_line(&format!(
            "\n{name} is cut off from the other nodes, so its copy grows old. Press c to reconnect it.\n\
             Compare the read levels: http://localhost:{}/ui/lab?key=stats/orders",
            self.nodes[0].port
        ))
    }
}
