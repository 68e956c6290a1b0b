//! The calls and long-running jobs of the client crate and the commands, with one node.
//! `tests/faults/clients` has the faults of whole clusters.

mod bulk;
mod counters;
mod credentials;
mod failed_commands;
mod guards;
mod holders;
mod listings;
mod locks;
mod proxy;
mod quotas;
mod registration;
mod renamed_tokens;
mod silent_nodes;

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Stdio;

use conclave_tests::cluster::run::Exit;
use conclave_tests::cluster::{RECOVERED_WITHIN as SOON, conclave};
use conclave_tests::tools::run;
use conclave_tests::{Cluster, wait_for};
use tokio::process::{Child, Command};

/// Runs `conclave` with the words of `line` against the first node, and checks its exit code.
async fn command(cluster: &Cluster, line: &str, status: i32) -> Exit {
    let line = format!("-a {} {line}", cluster[0].http_address());
    run(cluster.folder(), &Vec::from_iter(line.split(' ')), status).await
}

/// Returns the cells of a table that a command has printed.
fn cells(exit: &Exit) -> Vec<Vec<&str>> {
    let lines = exit.stdout.lines();
    lines.map(|line| line.split('\t').collect()).collect()
}

/// A command that runs until it is dropped.
struct RunningCommand {
    child: Child,
    messages: PathBuf,
}

impl RunningCommand {
    /// Starts `conclave` with the words of `line`.
    fn start(folder: &Path, line: &str) -> Self {
        let messages = folder.join("messages");
        let child = Command::new(conclave())
            .args(line.split(' '))
            .current_dir(folder)
            .stdout(Stdio::null())
            .stderr(File::create(&messages).expect("a new file"))
            .kill_on_drop(true)
            .spawn()
            .expect("a command");
        Self { child, messages }
    }

    /// Waits for a message with `text`, and returns all messages.
    async fn says(&self, text: &str) -> Vec<String> {
        wait_for(text, SOON, async || {
            let all = fs::read_to_string(&self.messages).expect("a file");
            let is_said = all.contains(text) && all.ends_with('\n');
            let lines = all.lines().map(str::to_owned).collect();
            is_said.then_some(lines).ok_or(all)
        })
        .await
    }
}

/// Checks that `messages` are one warning with `text`, and one line that ends the trouble.
fn assert_one_trouble(messages: &[String], text: &str) {
    let [begin, end] = messages else {
        panic!("{messages:#?}");
    };
    assert!(
        begin.contains("warning:") && begin.contains(text),
        "{begin}"
    );
    assert!(!end.contains("warning:"), "{end}");
}
