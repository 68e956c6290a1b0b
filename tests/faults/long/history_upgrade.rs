//! An upgrade keeps the whole history. The way back keeps all keys, and starts a new history.
//! `cargo xtask rolling COMMIT` provides the earlier server.

use conclave_tests::api::watch::{put, revision};
use conclave_tests::cluster::run::Exit;
use conclave_tests::load::fleet::FleetApi;
use conclave_tests::tools::DONE_WITHIN;
use conclave_tests::{Cluster, TestNode, run_node};
use serde_json::{Value, json};

struct DeletedKey {
    name: String,
    put: u64,
    delete: u64,
}

#[derive(Default)]
struct WrittenChanges {
    /// The revisions of the key `quiet/k`.
    quiet: Vec<u64>,
    /// Keys that stay deleted through all later restarts.
    deleted: Vec<DeletedKey>,
    /// Keys that are restored after the next restart.
    to_undo: Vec<DeletedKey>,
}

impl DeletedKey {
    async fn write(node: &TestNode, name: String) -> Self {
        let put = put(node, &name, &name).await;
        let delete = revision(&node.delete(&format!("/api/keys/{name}")).await);
        Self { name, put, delete }
    }

    async fn command(&self, node: &TestNode, command: &str) -> Exit {
        let address = node.http_address();
        let args = [command, &self.name, "--json", "--addr", &address];
        run_node(&args, &[], DONE_WITHIN).await
    }

    async fn check_history(&self, node: &TestNode) {
        let exit = self.command(node, "history").await;
        let revision =
            |line| serde_json::from_str::<Value>(line).expect("JSON")["revision"].as_u64();
        let found = Vec::from_iter(exit.stdout.lines().filter_map(revision));
        assert_eq!(found, [self.delete, self.put], "{}: {exit:#?}", self.name);
    }

    async fn check_undo(&self, node: &TestNode) {
        let exit = self.command(node, "undo").await;
        assert!(exit.status.success(), "{}: {exit:#?}", self.name);
        let now = node.get(&format!("/api/keys/{}", self.name)).await;
        assert_eq!(now.text(), self.name);
    }
}

impl WrittenChanges {
    /// Makes more changes than one run of the index holds, and more than stay in memory. The last
    /// ones of the rare keys come just before the restart.
    async fn write(&mut self, node: &TestNode) {
        let puts = (0..100)
            .map(|n| json!({"op": "put", "key": format!("busy/{n}"), "value": "x".repeat(500)}));
        let body = json!({"then": Vec::from_iter(puts)}).to_string();
        for round in 0..=90 {
            revision(&node.post("/api/txn", &body).await);
            if round % 30 == 0 {
                let at = put(node, "quiet/k", "v").await;
                self.quiet.push(at);
                let deleted = DeletedKey::write(node, format!("deleted/{at}")).await;
                self.deleted.push(deleted);
                let to_undo = DeletedKey::write(node, format!("undone/{at}")).await;
                self.to_undo.push(to_undo);
            }
        }
    }

    /// Checks that the node finds every change.
    async fn check(&mut self, node: &TestNode) {
        for key in &self.deleted {
            key.check_history(node).await;
        }
        for key in self.to_undo.drain(..) {
            key.check_undo(node).await;
        }
        // The watch must go on from the history to a change of this process.
        self.quiet.push(put(node, "quiet/k", "v").await);
        let api = FleetApi::Native(node.http_address());
        let mut stream = api.watch("quiet/", Some(self.quiet[0] - 1)).await;
        assert_eq!(stream.revisions(self.quiet.len()).await, self.quiet);
        for revision in &self.quiet {
            let target = format!("/api/keys?prefix=quiet/&revision={revision}");
            let page = node.get(&target).await;
            let found = &page.json()["keys"][0]["mod_revision"];
            assert_eq!(*found, *revision, "{page:?}");
        }
    }
}

/// Goes up, back, up, back and up, with writes under each version.
async fn change_versions(args: &[&str]) {
    let earlier = super::earlier_server();
    let earlier = Some(earlier.as_path());
    let builder = Cluster::builder().nodes(1).args(args);
    let mut cluster = builder.binary(earlier).start().await;
    let node = &mut cluster[0];
    let mut changes = WrittenChanges::default();
    // A kill leaves records of runs whose bytes the next version then overwrites.
    let steps = [
        (false, None),
        (true, earlier),
        (false, None),
        (false, earlier),
        (true, None),
    ];
    for (is_killed, binary) in steps {
        changes.write(node).await;
        if is_killed {
            node.kill();
        } else {
            crate::process::rolling::stop(node).await;
        }
        node.set_binary(binary);
        node.start().await;
        let set_aside = std::fs::remove_dir_all(node.data_dir().join("history.broken-1"));
        assert_eq!(set_aside.is_ok(), binary.is_some(), "{}", node.log_tail());
        if binary.is_some() {
            let present = node.get("/api/keys?prefix=quiet/").await.json();
            assert_eq!(
                present["keys"][0]["mod_revision"].as_u64(),
                changes.quiet.pop()
            );
            changes = WrittenChanges::default();
        } else {
            changes.check(node).await;
        }
    }
}

#[tokio::test]
#[ignore = "runs in `cargo xtask rolling`"]
async fn an_upgrade_finds_what_the_log_still_has() {
    change_versions(&["-snapshot-log-bytes", "1073741824"]).await;
}

/// With so short a log, only the history itself has the earlier changes.
#[tokio::test]
#[ignore = "runs in `cargo xtask rolling`"]
async fn an_upgrade_finds_what_only_the_history_has() {
    change_versions(&["-snapshot-log-bytes", "1048576", "-snapshot-log-keep", "10"]).await;
}
