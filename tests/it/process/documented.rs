//! Tests the commands in the documentation. Each `sh run` block runs in a shell, in page order,
//! against the README's three nodes.
//!
//! `curl` is wrapped so that an HTTP error fails the script. A command that starts a node returns
//! once the node is ready. Ports are replaced by free ones. A `# ` line is the answer of the command
//! above it, and is compared.

use std::collections::HashMap;
use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use conclave_tests::cluster::conclave;
use conclave_tests::report::skipped;
use conclave_tests::{Cluster, Ports};
use tokio::process::Command;

use super::shown_answers;

/// The lines that the script prints before a command with a shown answer, and before that answer.
const COMMAND_MARK: &str = "== command\n";
const ANSWER_MARK: &str = "== answer\n";
const RUN: &str = "```sh run";
/// Timeout for all commands of one page, in seconds.
const LIMIT: &str = "120";
/// Number of nodes that the documentation starts. Their ports end with 0 to 3.
const NODES: u16 = 4;

const PRELUDE: &str = r#"
set -euo pipefail
mkdir bin && ln -s "$CONCLAVE" bin/conclave
export PATH=$PWD/bin:$PATH CONCLAVE_ADDR=localhost:11000 no_proxy='*'
trap 'kill $(jobs -p) 2>/dev/null || true; wait' EXIT
curl() { command curl --silent --show-error --fail-with-body "$@" && echo; }
conclave() {
  case "$1" in
    -*) ;;
    *) "$CONCLAVE" "$@"; return ;;
  esac
  local address="localhost:11000"
  for number in $(seq $(($# - 1))); do
    if [ "${!number}" = -haddr ]; then following=$((number + 1)); address="${!following}"; fi
  done
  CONCLAVE_HADDR=localhost:11000 CONCLAVE_RADDR=localhost:12000 "$CONCLAVE" "$@" 2>>nodes.log &
  for _ in $(seq 300); do
    if command curl --silent --fail --output /dev/null "$address/readyz"; then return; fi
    sleep 0.1
  done
  tail -5 nodes.log
  return 1
}
"#;

/// Returns each runnable block as (line number of its fence, lines).
fn blocks(page: &str) -> Vec<(usize, Vec<&str>)> {
    let mut blocks = Vec::new();
    let mut lines = (1..).zip(page.lines());
    while let Some((number, line)) = lines.next() {
        if line == RUN {
            let block = lines.by_ref().map(|(_, line)| line);
            blocks.push((number, block.take_while(|line| *line != "```").collect()));
        }
    }
    blocks
}

/// Returns a block as a script that also prints the shown answers.
fn with_marks(block: &[&str]) -> String {
    let (mut script, mut command_start) = (String::new(), 0);
    for lines in block.chunk_by(|_, next| next.starts_with("# ")) {
        // An indented line continues the command above it.
        if !lines[0].starts_with(' ') {
            command_start = script.len();
        }
        if lines.len() > 1 {
            script.insert_str(command_start, &format!("printf '{COMMAND_MARK}'\n"));
        }
        script += &format!("{}\n", lines[0]);
        for answer in &lines[1..] {
            script += &format!("cat <<'END'\n{ANSWER_MARK}{}\nEND\n", &answer[2..]);
        }
    }
    script
}

fn assert_shown_answers(page: &str, output: &str) {
    for command in output.split(COMMAND_MARK).skip(1) {
        let (printed, answers) = command.split_once(ANSWER_MARK).expect("a shown answer");
        for shown in answers
            .split(ANSWER_MARK)
            .filter_map(|it| it.lines().next())
        {
            assert!(
                shown_answers::is_in(printed, shown),
                "{page} shows\n{shown}\nbut the command prints\n{printed}"
            );
        }
    }
}

/// Replaces whole numbers in one pass, because a free port may contain a documented one.
fn with_ports(script: &str, free: &HashMap<u16, u16>) -> String {
    let same_kind = |a: &u8, b: &u8| a.is_ascii_digit() == b.is_ascii_digit();
    let runs = script.as_bytes().chunk_by(same_kind);
    runs.map(String::from_utf8_lossy)
        .map(|run| match run.parse().map(|port| free.get(&port)) {
            Ok(Some(port)) => port.to_string().into(),
            _ => run,
        })
        .collect()
}

#[test]
fn a_free_port_is_not_replaced_again() {
    let free = HashMap::from([(12_002, 23_799), (2379, 13_835)]);
    let script = with_ports("é:12002 :2379 :120020", &free);
    assert_eq!(script, "é:23799 :13835 :120020");
}

/// Starts the README's three nodes, then runs a page's blocks.
async fn run(name: &str) {
    let tools = Command::new("bash").args(["-c", "type curl jq"]).output();
    if !tools.await.is_ok_and(|output| output.status.success()) {
        return skipped("the documented commands need bash, curl and jq");
    }
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let read = |name: &str| fs::read_to_string(root.join(name)).expect("a readable page");
    let (readme, page) = (read("README.md"), read(name));
    let start = readme
        .lines()
        .filter(|line| line.starts_with("conclave -id node"));
    let start: Vec<_> = start.collect();
    assert_eq!(start.len(), 3, "the README starts three nodes");
    let mut script = format!("{PRELUDE}\n{}\n", start.join("\n"));
    let pages = [("README.md", &readme), (name, &page)];
    // The other pages continue from the README's final state.
    let needed = if name == "README.md" { 1 } else { 2 };
    for (name, page) in &pages[..needed] {
        let blocks = blocks(page);
        assert!(!blocks.is_empty(), "{name} has no block to run");
        for (line, block) in blocks {
            writeln!(script, "echo '== {name}:{line}'\n{}", with_marks(&block)).expect("a text");
        }
    }
    // Nothing is started here. The cluster reserves the machine's capacity for the script's nodes.
    let reserved = Cluster::builder().prepare().await;
    let home = reserved.folder().join("home");
    fs::create_dir(&home).expect("a folder");
    let mut free = HashMap::from([(2379, Ports::reserve().http)]);
    for node in 0..NODES {
        let ports = Ports::reserve();
        free.extend([(11_000 + node, ports.http), (12_000 + node, ports.raft)]);
    }
    let script = with_ports(&script, &free);
    // A process that the script has left behind would keep a pipe open.
    let files = ["stdout", "stderr"].map(|name| reserved.folder().join(name));
    let create = |path: &Path| fs::File::create(path).expect("a file for the output");
    // `timeout` kills the whole process group.
    let mut timeout = Command::new("timeout");
    timeout
        .args(["--kill-after=5", LIMIT, "bash", "-c", &script])
        .env("HOME", &home)
        .env("CONCLAVE", conclave())
        .current_dir(&home)
        .stdout(create(&files[0]))
        .stderr(create(&files[1]))
        .kill_on_drop(true);
    let status = timeout.status().await.expect("bash and timeout");
    let [out, errors] = files
        .map(|path| String::from_utf8_lossy(&fs::read(path).expect("the output")).into_owned());
    assert!(status.success(), "{status}:\n{out}\n{errors}");
    assert_shown_answers(name, &out);
}

#[tokio::test]
async fn commands_of_the_readme() {
    run("README.md").await;
}

#[tokio::test]
async fn commands_for_clusters_and_backups() {
    run("docs/cluster.md").await;
    run("docs/backup.md").await;
}

#[tokio::test]
async fn commands_of_the_http_api() {
    run("docs/http-api.md").await;
}

#[tokio::test]
async fn commands_for_keys_and_locks() {
    for page in [
        "concepts",
        "limits",
        "cli",
        "folders",
        "reads",
        "transactions",
        "locks",
        "leases",
        "multi-master",
    ] {
        run(&format!("docs/{page}.md")).await;
    }
}

#[tokio::test]
async fn commands_for_operators_and_other_projects() {
    for page in ["monitoring", "compatibility", "install", "security", "etcd"] {
        run(&format!("docs/{page}.md")).await;
    }
}
