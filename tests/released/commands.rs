//! Every command of the program and its exit code.

use std::fs::{self, File};
use std::os::fd::AsFd as _;
use std::path::Path;
use std::process::{Command, Output, id};

use conclave_tests::cluster::conclave;
use conclave_tests::cluster::run::{Exit, run_in};
use conclave_tests::tools::DONE_WITHIN;
use conclave_tests::{Cluster, Ports, TestNode, report};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use serde_json::{Value, json};

use crate::answers::without_digits;
use crate::recording::{self, RecordedFacts};
use crate::shape::Shape;

/// Command lines as recorded. `{http}`, `{raft}` and `{data}` are a node's
/// addresses and directory; `{free}` and `{other}` are free ports.
const ANYWHERE: &[&str] = &[
    "help",
    "-h",
    "--help",
    "version",
    "-V",
    "--version",
    "help config",
    "help doctor",
    "help backup",
    "help restore",
    "help recover",
    "help reset",
    "help secret",
    "help token",
    "config",
    "config --help",
    "config -unknown",
    "config -c absent.toml",
    "config -c wrong.toml",
    "config -secure -insecure",
    "config -round-trip 1ms",
    "doctor --help",
    "doctor -unknown",
    "doctor -c wrong.toml",
    "backup --help",
    "backup",
    "restore --help",
    "restore",
    "recover --help",
    "recover",
    "reset --help",
    "reset",
    "set a 1",
    "-unknown",
    "-haddr nowhere data",
    "-c absent.toml data",
    "-c wrong.toml data",
    "-id n -haddr localhost:{free} -raddr localhost:{other} foreign",
    "-id n -haddr localhost:{free} -raddr localhost:{other} -secret foreign unreadable-secret",
];

const WHILE_A_NODE_RUNS: &[&str] = &[
    "backup --from {http} --out saved",
    "backup --from {http} --out saved-stale --level stale",
    "backup --from {http} --out saved",
    "backup --from {http} --out other --level fresh",
    "backup --from {http} --out -",
    "backup --addr {http} --out saved-by-addr",
    "backup --from {raft} --out other",
    "backup --data-dir {data} --out other",
    "recover --data-dir {data} --out other",
    "reset --data-dir {data}",
];

const WHEN_IT_HAS_STOPPED: &[&str] = &[
    "backup --data-dir {data} --out saved-stopped",
    "backup --data-dir absent --out other",
    "backup --data-dir foreign --out other",
    "restore --in saved --out restored --id other",
    "restore --in saved --out restored",
    "restore --in saved --out same-revisions --keep-revisions",
    "backup --data-dir {data} --out saved-accepted --accept-damage",
    "restore --in saved --dry-run",
    "restore --in wrong.toml --dry-run",
    "restore --in absent --out other",
    "restore --in wrong.toml --out other",
    "recover --data-dir {data} --dry-run",
    "recover --data-dir {data} --out recovered",
    "recover --data-dir {data} --out recovered",
    "recover --data-dir {data} --out accepted --accept-damage",
    "recover --data-dir absent --out other",
    "recover --data-dir foreign --out other",
    "reset --data-dir absent",
    "reset --data-dir foreign",
    "reset --data-dir {data} --keep-data",
    "reset --data-dir {data} --original-gone --keep-data",
    "reset --data-dir {data} --id other",
    "reset --data-dir {data} --without-multi",
    "reset --data-dir {data} --original-gone --keep-data",
    "reset --data-dir {data}/left-1",
    "recover --data-dir {data}/left-1 --dry-run",
    "reset --data-dir {data} --delete raft",
    "reset --data-dir {data} --delete left-1",
    "reset --data-dir {data} --delete left-1",
];

/// `doctor` sends multicast packets, so these commands run in an isolated network.
const ALONE: &[&str] = &[
    "doctor --json -inmem -haddr localhost:{free} -raddr localhost:{other}",
    "doctor -id n -haddr localhost:{free} -raddr localhost:{other} foreign",
];

/// What scripts may rely on in a command's standard output.
#[derive(Clone, Copy)]
pub(crate) enum Printed {
    /// Every byte.
    Exact,
    /// Everything but the digits, which are revisions, times or ports.
    Numbers,
    /// The number of lines, and the shape of the JSON on them.
    Json,
    /// Only whether there is output.
    Prose,
}

/// Runs command lines in a folder, substituting their placeholders.
pub(crate) struct Shell<'a> {
    folder: &'a Path,
    pub(crate) names: Vec<(&'static str, String)>,
    /// The value of `CONCLAVE_ADDR`.
    pub(crate) address: Option<String>,
    pub(crate) facts: RecordedFacts,
}

impl<'a> Shell<'a> {
    /// Returns a shell whose placeholders are the addresses and the directory of `node`.
    pub(crate) fn new(folder: &'a Path, node: &TestNode) -> Self {
        Self {
            folder,
            names: names(node),
            address: None,
            facts: RecordedFacts::new(),
        }
    }

    pub(crate) async fn run(&self, line: &str) -> Exit {
        let names = self.names.iter();
        let line = names.fold(line.to_owned(), |line, (name, value)| {
            line.replace(name, value)
        });
        let words: Vec<_> = line.split(' ').collect();
        let env = Vec::from_iter(self.address.as_deref().map(|it| ("CONCLAVE_ADDR", it)));
        run_in(self.folder, &words, &env, DONE_WITHIN).await
    }

    pub(crate) async fn run_all(&mut self, lines: &[&str]) {
        for line in lines {
            let exit = self.run(line).await;
            self.add(line, &exit, Printed::Prose);
        }
    }

    pub(crate) async fn record(&mut self, lines: &[(&str, Printed)]) {
        for (line, printed) in lines {
            let exit = self.run(line).await;
            self.add(line, &exit, *printed);
        }
    }

    /// Skips commands that cannot run on this machine and reuses their recorded results.
    fn skip(&mut self, lines: &[&str], missing: &str) {
        assert!(recording::target().is_none(), "{lines:?}: {missing}");
        report::skipped(&format!("exit codes of {lines:?}: {missing}"));
        let released = recording::read(recording::newest(), "commands");
        for line in lines {
            let at = format!("conclave {line}");
            self.facts.insert(at.clone(), released["facts"][at].clone());
        }
    }

    fn add(&mut self, line: &str, exit: &Exit, printed: Printed) {
        let mut facts = json!({"exit code": exit.status.code()});
        match printed {
            Printed::Exact => facts["output"] = exit.stdout.as_str().into(),
            Printed::Numbers => facts["output"] = without_digits(&exit.stdout).into(),
            Printed::Json => {
                let parse = |line| serde_json::from_str(line).unwrap_or(Value::Null);
                let lines: Vec<_> = exit.stdout.lines().map(parse).collect();
                facts["lines"] = lines.len().into();
                facts["json"] = Shape::of_all(&lines).to_json();
            }
            Printed::Prose => facts["has output"] = (!exit.stdout.is_empty()).into(),
        }
        if line.contains("--json")
            && let Ok(printed) = serde_json::from_str::<Value>(&exit.stdout)
        {
            facts["json"] = Shape::of(&printed).to_json();
        }
        let mut at = format!("conclave {line}");
        while self.facts.contains_key(&at) {
            at.push_str(" (again)");
        }
        self.facts.insert(at, facts);
    }
}

/// Runs every command.
pub(crate) async fn facts() -> RecordedFacts {
    let mut cluster = Cluster::single().await;
    let folder = cluster.folder().join("commands");
    fs::create_dir_all(folder.join("foreign")).expect("a folder");
    fs::write(folder.join("foreign/letter"), "no node wrote this").expect("a file");
    fs::write(folder.join("wrong.toml"), "haddr = 1\n").expect("a file");
    let mut shell = Shell::new(&folder, &cluster[0]);
    cluster[0].put("/api/keys/a", "1").await.expect_status(201);
    shell.run_all(ANYWHERE).await;
    shell.run_all(WHILE_A_NODE_RUNS).await;
    let stopped = cluster[0].stop().await;
    let stopped = json!({"exit code": stopped.code()});
    shell
        .facts
        .insert("conclave, told to stop".to_owned(), stopped);
    shell.run_all(WHEN_IT_HAS_STOPPED).await;
    match LoopbackNetwork::create() {
        Ok(alone) => alone.run(&mut shell),
        Err(missing) => shell.skip(ALONE, &missing),
    }
    shell.facts
}

fn names(node: &TestNode) -> Vec<(&'static str, String)> {
    let free = Ports::reserve();
    let data = node.data_dir();
    let data = data.to_str().expect("a path of plain characters");
    vec![
        ("{conclave}", conclave().display().to_string()),
        ("{http}", node.http_address()),
        ("{raft}", node.raft_address()),
        ("{data}", data.to_owned()),
        ("{free}", free.http.to_string()),
        ("{other}", free.raft.to_string()),
    ]
}

/// A network namespace with only a loopback interface, removed on drop.
struct LoopbackNetwork {
    name: String,
}

impl LoopbackNetwork {
    /// Creates the namespace.
    ///
    /// # Errors
    ///
    /// Fails without root or `ip`.
    fn create() -> Result<Self, String> {
        let name = format!("alone-{}", id());
        ip(&["netns", "add", &name])?;
        let alone = Self { name };
        ip(&["-n", &alone.name, "link", "set", "lo", "up"])?;
        Ok(alone)
    }

    fn run(&self, shell: &mut Shell<'_>) {
        let network = Path::new("/var/run/netns").join(&self.name);
        // A process inherits the network namespace of the thread that spawns it.
        let inside = || {
            let network = File::open(network).expect("the namespace file");
            move_into_link_name_space(network.as_fd(), Some(LinkNameSpaceType::Network))
                .expect("permission to enter the namespace");
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build();
            runtime.expect("a runtime").block_on(shell.run_all(ALONE));
        };
        std::thread::scope(|scope| scope.spawn(inside).join().expect("the doctor is run"));
    }
}

impl Drop for LoopbackNetwork {
    fn drop(&mut self) {
        drop(ip(&["netns", "del", &self.name]));
    }
}

fn ip(words: &[&str]) -> Result<Output, String> {
    let output = Command::new("ip").args(words).output();
    match output {
        Ok(output) if output.status.success() => Ok(output),
        Ok(output) => Err(String::from_utf8_lossy(&output.stderr).trim().to_owned()),
        Err(error) => Err(format!("ip: {error}")),
    }
}
