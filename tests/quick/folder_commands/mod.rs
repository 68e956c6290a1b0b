//! The commands `history --prefix`, `diff`, `apply`, `rollback`, `cp` and `mv`.

mod clashes;
mod comparing;
mod ids;
mod names;
mod parts;
mod quotas;
mod secrets;
mod writing;

use std::fs;

use conclave_tests::cluster::run::Exit;
use conclave_tests::tools::run;
use conclave_tests::{Cluster, Request};
use serde_json::{Value, json};
use tempfile::TempDir;

/// One node, and a directory in which commands run.
struct FolderShell {
    cluster: Cluster,
    directory: TempDir,
}

impl FolderShell {
    async fn start(flags: &[&str]) -> Self {
        Self::of(Cluster::builder().nodes(1).args(flags).start().await)
    }

    fn of(cluster: Cluster) -> Self {
        Self {
            cluster,
            directory: TempDir::new().expect("a temporary folder"),
        }
    }

    /// Runs a line that is split at each space, so two spaces enclose an empty argument.
    async fn run(&self, line: &str, status: i32) -> Exit {
        let line = format!("--addr {} {line}", self.cluster[0].http_address());
        run(
            self.directory.path(),
            &Vec::from_iter(line.split(' ')),
            status,
        )
        .await
    }

    async fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.run(&format!("{line} --json"), 0).await.stdout).expect("JSON")
    }

    /// Checks that a line fails with a message that has `cause`, and makes no revision.
    async fn refuses(&self, line: &str, status: i32, cause: &str) {
        let before = self.revision().await;
        let exit = self.run(line, status).await;
        assert!(exit.stderr.contains(cause), "{line}: {exit:?}");
        assert_eq!(self.revision().await, before, "{line}");
    }

    /// Runs the commands that a message has after `label`. They must need no quotes.
    async fn paste(&self, exit: &Exit, label: &str) {
        let (_, commands) = exit
            .stderr
            .lines()
            .find_map(|line| line.split_once(label))
            .expect(label);
        for command in commands.split(" && ") {
            run(
                self.directory.path(),
                &Vec::from_iter(command.split(' ').skip(1)),
                0,
            )
            .await;
        }
    }

    async fn take_back(&self, exit: &Exit) {
        self.paste(exit, "to take this back: ").await;
    }

    fn file(&self, name: &str, content: &str) {
        let path = self.directory.path().join(name);
        fs::create_dir_all(path.parent().expect("a parent")).expect("a directory");
        fs::write(path, content).expect("a file");
    }

    /// Writes `many.json`, with keys from `k0000`.
    fn many(&self, keys: usize) {
        self.many_of(keys, "v");
    }

    /// As [`Self::many`], with values so large that eight fill one part of a plan.
    fn many_large(&self, keys: usize) {
        self.many_of(keys, &"v".repeat(1_000_000));
    }

    fn many_of(&self, keys: usize, value: &str) {
        let object = Value::from_iter((0..keys).map(|it| (format!("k{it:04}"), json!(value))));
        self.file("many.json", &object.to_string());
    }

    async fn put(&self, key: &str, value: impl Into<Vec<u8>>) -> u64 {
        let response = self.cluster[0]
            .send(&Request::put(&format!("/api/keys/{key}"), value))
            .await;
        response.json()["revision"].as_u64().expect("a revision")
    }

    async fn listing(&self, query: &str) -> Value {
        let page = self.cluster[0].get(&format!("/api/keys?{query}")).await;
        page.expect_status(200).json()
    }

    async fn revision(&self) -> u64 {
        self.listing("keys=true&limit=1").await["revision"]
            .as_u64()
            .expect("a revision")
    }

    /// Returns all keys, as in `a=1 b=2`.
    async fn keys(&self) -> String {
        let listing = self.listing("limit=1000").await;
        let keys = listing["keys"].as_array().expect("keys").iter();
        let pairs = keys.map(|it| {
            ["key", "value"]
                .map(|field| it[field].as_str().expect(field))
                .join("=")
        });
        Vec::from_iter(pairs).join(" ")
    }
}
