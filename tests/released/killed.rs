//! The directory of a released single node that was killed. Its newest writes are only in the log
//! after its snapshot, and no other member can supply what the server under test fails to read.

use std::fs;
use std::path::Path;

use conclave_tests::tools::{run, text};
use conclave_tests::{Request, TestNode};
use serde_json::json;

use crate::directories::{
    assert_opened_format, contents, copy, is_allocated, named, restored, save,
};
use crate::format4::prepare;
use crate::recording::{self, RecordedFacts};
use crate::turn::Turn;

const DIRECTORY: &str = "killed";
const LOG_FILE: &str = "raft/r-00_000_000_000_000_000_000.wal";
/// The only release with this recording that does not allocate its log ahead.
const UNALLOCATED_RELEASE: &str = "0.4.0";

/// Returns what a start finds in the directory, and what a backup of the directory has.
pub(crate) async fn facts(from: &Path) -> RecordedFacts {
    let _turn = Turn::Killed.take().await;
    let saved = from.join(DIRECTORY);
    if recording::target().is_some() {
        record(&saved).await;
    }
    let mut cluster = prepare().await;
    let folder = cluster.folder().to_owned();
    let (node, stopped) = (&mut cluster[0], folder.join("stopped"));
    for to in [&node.data_dir(), &stopped] {
        copy(&saved, to).expect("a recorded directory");
    }
    let log = fs::read(stopped.join(LOG_FILE)).expect("a recorded log");
    assert_eq!(
        is_allocated(&log),
        !from.ends_with(UNALLOCATED_RELEASE),
        "whether the log of {saved:?} is allocated ahead"
    );
    let backup = ["backup", "--data-dir", &text(&stopped), "--out", "saved"];
    run(&folder, &backup, 0).await;
    node.start().await;
    assert!(!node.stderr().contains("torn end"), "{}", node.log_tail());
    assert_opened_format(node).await;
    let mut started = contents(node).await;
    // The node has other addresses in each run.
    started["members"].take();
    started["leases"] = named(&node.get("/api/leases").await.json()["leases"], "id");
    started["key count"] = node.status_number("keys").await.into();
    node.kill();
    let keys = restored(&folder.join("saved")).await["keys"].take();
    RecordedFacts::from_iter([("start".to_owned(), started), ("backup".to_owned(), keys)])
}

async fn record(saved: &Path) {
    let mut cluster = prepare().await;
    let node = &mut cluster[0];
    node.start().await;
    fill(node, "snapshot", "1").await;
    let snapshot = node.post("/api/cluster/snapshot", "").await;
    let snapshot = snapshot.expect_status(200).json()["snapshot_index"].take();
    fill(node, "log", "2").await;
    for key in ["deleted", "short-lived"] {
        let deleted = node.delete(&format!("/api/keys/{key}")).await;
        deleted.expect_status(200);
    }
    let once = Request::put("/api/keys/once", "1").header("Idempotency-Key", "once");
    node.send(&once).await.expect_status(201);
    assert_eq!(node.status().await["snapshot_index"], snapshot);
    node.kill();
    if saved.exists() {
        fs::remove_dir_all(saved).expect("an old recording");
    }
    save(&node.data_dir(), saved).expect("a saved directory");
}

/// Makes one write of each kind, with `part` in its name or value.
async fn fill(node: &TestNode, part: &str, lease: &str) {
    let send = async |method, target: &str, body: String| {
        let answer = node.send(&Request::new(method, target).body(body)).await;
        assert!(matches!(answer.status, 200 | 201), "{target}: {answer:?}");
        answer.json()
    };
    let grant = json!({"id": lease, "ttl_ms": 3_600_000});
    send("POST", "/api/leases", grant.to_string()).await;
    let lock = json!({"owner": part, "ttl_ms": 3_600_000});
    send("POST", &format!("/api/locks/{part}"), lock.to_string()).await;
    for target in [
        "/api/keys/text",
        "/api/keys/deleted",
        "/api/keys/short-lived?ttl=1h",
        &format!("/api/keys/{part}/leased?lease={lease}"),
        &format!("/api/multi/keys/{part}"),
    ] {
        send("PUT", target, part.to_owned()).await;
    }
    let binary = json!({"then": [{"op": "put", "key_base64": "gA==", "value": part}]});
    send("POST", "/api/txn", binary.to_string()).await;
    let put = |key: &str| json!({"op": "put", "key": key, "value": "taken back"});
    let both = json!({"then": [put("text"), put("added")]});
    let written = send("POST", "/api/txn", both.to_string()).await;
    let rollback = json!({"revision": written["revision"]});
    send("POST", "/api/rollback", rollback.to_string()).await;
}
