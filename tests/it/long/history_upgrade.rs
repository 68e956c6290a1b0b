//! An upgrade keeps the whole history. Going back may lose the part that the log no longer has, but
//! the earlier server must then say so. `cargo xtask rolling COMMIT` provides that server.

use conclave_tests::api::watch::{put, revision};
use conclave_tests::cluster::run::Exit;
use conclave_tests::load::fleet::FleetApi;
use conclave_tests::report::left_out;
use conclave_tests::tools::DONE_WITHIN;
use conclave_tests::{Cluster, TestNode, run_node, settings};
use serde_json::{Value, json};

/// A node logs this when it sets its history aside.
const SET_ASIDE: &str = "history cannot";
const OTHER_FORMAT: &str = "its format is not supported";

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

    async fn check_history(&self, node: &TestNode, floor: u64) {
        let exit = self.command(node, "history").await;
        let revision =
            |line| serde_json::from_str::<Value>(line).expect("JSON")["revision"].as_u64();
        let found = Vec::from_iter(exit.stdout.lines().filter_map(revision));
        let mut kept = vec![self.delete, self.put];
        kept.retain(|revision| *revision > floor);
        assert_eq!(found, kept, "{}: {exit:#?}", self.name);
        if self.delete <= floor {
            // Without any version, the command only says that there is no such key.
            let target = format!("/api/keys/{}?revision={}", self.name, self.put);
            let earlier = node.get(&target).await;
            assert_eq!(earlier.status, 410, "{earlier:?}");
        } else if self.put <= floor {
            assert!(exit.stderr.contains("no longer kept"), "{exit:#?}");
        }
    }

    async fn check_undo(&self, node: &TestNode, floor: u64) {
        let exit = self.command(node, "undo").await;
        let now = node.get(&format!("/api/keys/{}", self.name)).await;
        if self.delete > floor {
            assert!(exit.status.success(), "{}: {exit:#?}", self.name);
            assert_eq!(now.text(), self.name);
        } else {
            assert_eq!(exit.status.code(), Some(1), "{}: {exit:#?}", self.name);
            assert_eq!(now.status, 404, "{now:?}");
        }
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

    /// Checks that the node finds every change after `floor`, and admits the loss of the others.
    async fn check(&mut self, node: &TestNode, floor: u64) {
        for key in &self.deleted {
            key.check_history(node, floor).await;
        }
        for key in self.to_undo.drain(..) {
            key.check_undo(node, floor).await;
        }
        self.quiet.retain(|revision| *revision > floor);
        // The watch must end with this change, even if no other one is left.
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

/// Returns the newest revision that the history has lost.
async fn floor_of(node: &TestNode) -> u64 {
    // The history of a key waits until the node has replayed its log.
    conclave_tests::api::key_history::history(node, "quiet/k").await;
    let page = node
        .get("/api/history?limit=1")
        .await
        .expect_status(200)
        .json();
    page["oldest"].as_u64().expect("a revision") - 1
}

/// Goes up, back, up, back and up, with writes under each version. Returns the floor of each
/// history that the earlier server has rebuilt.
async fn change_versions(args: &[&str]) -> Vec<u64> {
    let Some(earlier) = settings::earlier_binary() else {
        left_out("cargo xtask rolling");
        return Vec::new();
    };
    let earlier = Some(earlier.as_path());
    let builder = Cluster::builder().nodes(1).args(args);
    let mut cluster = builder.binary(earlier).start().await;
    let node = &mut cluster[0];
    let (mut changes, mut floors) = (WrittenChanges::default(), Vec::new());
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
        let logged = node.stderr().len();
        node.set_binary(binary);
        node.start().await;
        let log = node.stderr().split_off(logged);
        if binary.is_some() && log.contains(OTHER_FORMAT) {
            floors.push(floor_of(node).await);
        } else {
            assert!(!log.contains(SET_ASIDE), "{log}");
        }
        changes
            .check(node, floors.last().copied().unwrap_or(0))
            .await;
    }
    let log = node.stderr();
    let is_damage = |line: &&str| line.contains(SET_ASIDE) && !line.contains(OTHER_FORMAT);
    assert_eq!(log.lines().find(is_damage), None);
    floors
}

#[tokio::test]
async fn both_versions_find_what_the_log_still_has() {
    let floors = change_versions(&["-snapshot-log-bytes", "1073741824"]).await;
    assert!(floors.iter().all(|floor| *floor == 0), "{floors:?}");
}

/// With so short a log, only the history itself has the earlier changes.
#[tokio::test]
async fn an_upgrade_keeps_the_history_and_going_back_admits_a_loss() {
    let args = ["-snapshot-log-bytes", "1048576", "-snapshot-log-keep", "10"];
    let floors = change_versions(&args).await;
    assert!(!floors.contains(&0), "the log was not short: {floors:?}");
}
