//! A folder with a few early mistakes, and the jobs that find and undo them. Each job is timed once,
//! as a user runs it, and its answer is checked.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use conclave_tests::TestNode;
use conclave_tests::api::watch::{put, revision};
use conclave_tests::load::fleet::FleetApi;
use conclave_tests::run_node;
use conclave_tests::tools::DONE_WITHIN;
use serde_json::{Value, json};

const MAX_COMMAND_TIME: Duration = Duration::from_millis(100);
const MAX_CATCH_UP_TIME: Duration = Duration::from_secs(1);

pub(super) struct TimedJob {
    pub(super) name: &'static str,
    pub(super) took: Duration,
    pub(super) limit: Duration,
}

pub(super) struct RareFolder {
    name: &'static str,
    /// An overwritten key, a deleted one, and another overwritten one.
    keys: [String; 3],
    /// The revision that stored each key's good value.
    good: [u64; 3],
    /// The revision of each key's mistake.
    bad: [u64; 3],
}

/// Runs commands against a node, and notes their times.
struct TimedCommands {
    address: String,
    jobs: Vec<TimedJob>,
}

impl TimedCommands {
    /// Returns one field of each line that the command prints.
    async fn run(&mut self, name: &'static str, args: &[&str], field: &str) -> Result<Value> {
        let args = [args, &["--json", "--addr", &self.address]].concat();
        let exit = run_node(&args, &[], DONE_WITHIN).await;
        // `diff` exits with 1 when it finds a difference.
        let code = i32::from(args[0] == "diff");
        ensure!(
            exit.status.code() == Some(code),
            "{name}: {}: {}",
            exit.status,
            exit.stderr
        );
        self.jobs.push(TimedJob {
            name,
            took: exit.took,
            limit: MAX_COMMAND_TIME,
        });
        let pick = |line| Ok(serde_json::from_str::<Value>(line)?[field].take());
        exit.stdout.lines().map(pick).collect()
    }

    async fn expect(
        &mut self,
        name: &'static str,
        args: &[&str],
        (field, expected): (&str, Value),
    ) -> Result<()> {
        let found = self.run(name, args, field).await?;
        ensure!(
            found == expected,
            "{name}: `{field}` is {found} instead of {expected}"
        );
        Ok(())
    }
}

impl RareFolder {
    pub(super) async fn write(node: &TestNode, name: &'static str) -> Self {
        let keys = ["a", "b", "c"].map(|key| format!("{name}{key}"));
        let mut good = [0; 3];
        for (revision, key) in good.iter_mut().zip(&keys) {
            *revision = put(node, key, "good").await;
        }
        let bad = [
            put(node, &keys[0], "bad").await,
            revision(&node.delete(&format!("/api/keys/{}", keys[1])).await),
            put(node, &keys[2], "bad").await,
        ];
        Self {
            name,
            keys,
            good,
            bad,
        }
    }

    /// # Errors
    ///
    /// A command fails, or an answer is wrong.
    pub(super) async fn time_jobs(&self, node: &TestNode, etcd: &str) -> Result<Vec<TimedJob>> {
        let mut commands = TimedCommands {
            address: node.http_address(),
            jobs: Vec::new(),
        };
        self.find_mistakes(&mut commands).await?;
        let repairs = self.undo_mistakes(node, &mut commands).await?;
        // The repairs are the newest revisions, so a watch that has them has crossed the history.
        let expected = [&self.good[..], &self.bad, &repairs].concat();
        let native = FleetApi::Native(node.http_address());
        for (name, api) in [
            ("watch from the start, native API", native),
            (
                "watch from the start, etcd API",
                FleetApi::Grpc(etcd.into()),
            ),
        ] {
            let began = Instant::now();
            let mut stream = api.watch(self.name, Some(self.good[0] - 1)).await;
            let found = stream.revisions(expected.len()).await;
            commands.jobs.push(TimedJob {
                name,
                took: began.elapsed(),
                limit: MAX_CATCH_UP_TIME,
            });
            ensure!(
                found == expected,
                "{name}: the revisions are {found:?} instead of {expected:?}"
            );
        }
        Ok(commands.jobs)
    }

    async fn find_mistakes(&self, commands: &mut TimedCommands) -> Result<()> {
        let names = ["history of a key", "history of a deleted key"];
        for (key, name) in names.into_iter().enumerate() {
            let expected = ("revision", json!([self.bad[key], self.good[key]]));
            let args = ["history", &self.keys[key]];
            commands.expect(name, &args, expected).await?;
        }
        let newest_first = Vec::from_iter(self.good.iter().chain(&self.bad).rev());
        let expected = ("revision", json!(newest_first));
        let args = ["history", "--prefix", self.name];
        commands
            .expect("history of a folder", &args, expected)
            .await?;

        let expected = ("change", json!(["changed", "removed", "changed"]));
        let args = ["diff", self.name, "--from", &self.good[2].to_string()];
        commands.expect("diff of a folder", &args, expected).await
    }

    /// Repairs one key with each command, and returns the revisions of the repairs.
    async fn undo_mistakes(
        &self,
        node: &TestNode,
        commands: &mut TimedCommands,
    ) -> Result<Vec<u64>> {
        let all_good = self.good[2].to_string();
        let repairs: [(_, &[&str]); 3] = [
            ("undo of a key", &["undo", &self.keys[0]]),
            ("undo of a deleted key", &["undo", &self.keys[1]]),
            (
                "rollback of a folder",
                &["rollback", self.name, "--to", &all_good],
            ),
        ];
        let mut revisions = Vec::new();
        for ((name, args), key) in repairs.into_iter().zip(&self.keys) {
            revisions.extend(commands.run(name, args, "revision").await?[0].as_u64());
            let value = node.get(&format!("/api/keys/{key}")).await.text();
            ensure!(value == "good", "{name}: `{key}` is now {value}");
        }
        Ok(revisions)
    }
}
