//! Runs the commands for folders, such as `apply` and `rollback`, against a node.

use std::fs;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::cluster::run::Exit;
use crate::tools::run;
use crate::{Cluster, Request};

/// One node, and a directory in which commands run.
pub struct FolderShell {
    pub cluster: Cluster,
    pub directory: TempDir,
}

impl FolderShell {
    pub async fn start(flags: &[&str]) -> Self {
        Self::of(Cluster::builder().nodes(1).args(flags).start().await)
    }

    pub fn of(cluster: Cluster) -> Self {
        Self {
            cluster,
            directory: TempDir::new().expect("a temporary folder"),
        }
    }

    /// Runs a line that is split at each space, so two spaces enclose an empty argument.
    pub async fn run(&self, line: &str, status: i32) -> Exit {
        let line = format!("--addr {} {line}", self.cluster[0].http_address());
        run(
            self.directory.path(),
            &Vec::from_iter(line.split(' ')),
            status,
        )
        .await
    }

    pub async fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.run(&format!("{line} --json"), 0).await.stdout).expect("JSON")
    }

    /// Checks that a line fails with a message that has `cause`, and makes no revision.
    pub async fn refuses(&self, line: &str, status: i32, cause: &str) {
        let before = self.revision().await;
        let exit = self.run(line, status).await;
        assert!(exit.stderr.contains(cause), "{line}: {exit:?}");
        assert_eq!(self.revision().await, before, "{line}");
    }

    /// Runs the commands that a message has after `label`. They must need no quotes.
    pub async fn paste(&self, exit: &Exit, label: &str) {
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

    pub async fn take_back(&self, exit: &Exit) {
        self.paste(exit, "to take this back: ").await;
    }

    pub fn file(&self, name: &str, content: &str) {
        let path = self.directory.path().join(name);
        fs::create_dir_all(path.parent().expect("a parent")).expect("a directory");
        fs::write(path, content).expect("a file");
    }

    /// Writes `many.json`, with keys from `k0000`.
    pub fn many(&self, keys: usize) {
        self.many_of(keys, "v");
    }

    /// As [`Self::many`], with values so large that eight fill one part of a plan.
    pub fn many_large(&self, keys: usize) {
        self.many_of(keys, &"v".repeat(1_000_000));
    }

    pub fn many_of(&self, keys: usize, value: &str) {
        let object = Value::from_iter((0..keys).map(|it| (format!("k{it:04}"), json!(value))));
        self.file("many.json", &object.to_string());
    }

    pub async fn put(&self, key: &str, value: impl Into<Vec<u8>>) -> u64 {
        let response = self.cluster[0]
            .send(&Request::put(&format!("/api/keys/{key}"), value))
            .await;
        response.json()["revision"].as_u64().expect("a revision")
    }

    pub async fn listing(&self, query: &str) -> Value {
        let page = self.cluster[0].get(&format!("/api/keys?{query}")).await;
        page.expect_status(200).json()
    }

    pub async fn revision(&self) -> u64 {
        self.listing("keys=true&limit=1").await["revision"]
            .as_u64()
            .expect("a revision")
    }

    /// Returns all keys, as in `a=1 b=2`.
    pub async fn keys(&self) -> String {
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
