//! A data directory and a backup of data format 6, written by `record-format6.sh`. Both the snapshot
//! and the log after it have a shared lock, a counter, a quota, authors, recorded tokens and a
//! request id of a token. The snapshot also has an erasure.
//!
//! The node keeps its recorded secret, so that the tokens of that release are checked too. The
//! harness does not know this secret, and sends them over plain HTTP.

use std::fs;
use std::path::{Path, PathBuf};

use conclave_tests::api::leases::stored_format;
use conclave_tests::http::assert_problem;
use conclave_tests::tools::{run, text};
use conclave_tests::{Request, TestNode};
use serde_json::{Value, json};

use crate::format4::prepare;
use crate::turn::Turn;
use crate::{directories, recording};

/// Where the data was recorded. Each part has a folder and a token of its name.
const PARTS: [&str; 2] = ["snapshot", "log"];
const ADMIN: &str = "ops";

fn recorded(name: &str) -> PathBuf {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("released/format6");
    let path = folder.join(name);
    assert!(
        path.exists(),
        "{} is missing: run `tests/released/record-format6.sh CONCLAVE tests/released/format6`",
        path.display()
    );
    path
}

fn recorded_text(name: &str) -> String {
    let text = fs::read_to_string(recorded(name)).expect("a text file");
    text.trim().to_owned()
}

fn with_token(name: &str, request: Request) -> Request {
    request.token(&recorded_text(&format!("{name}.token")))
}

async fn get(node: &TestNode, token_name: &str, target: &str) -> Value {
    let request = with_token(token_name, Request::get(target));
    node.send(&request).await.expect_status(200).json()
}

fn fields(items: &Value, field: &str) -> Value {
    let items = items.as_array().expect("an array").iter();
    items.map(|item| item[field].clone()).collect()
}

async fn assert_tokens(node: &TestNode, part: &str) {
    let own = get(node, part, "/api/whoami").await;
    assert_eq!(own["kind"], "recorded", "{own}");
    for permission in [format!("write:{part}/"), format!("lock:{part}/")] {
        let allowed = own["allow"].as_array().expect("permissions");
        assert!(allowed.contains(&permission.into()), "{own}");
    }
    for ended in ["replaced", "deleted"] {
        let request = with_token(&format!("{part}-{ended}"), Request::get("/api/status"));
        assert_problem(&node.send(&request).await, 401, "unauthenticated");
    }
}

async fn assert_keys(node: &TestNode, part: &str) {
    let note = get(node, part, &format!("/api/keys/{part}/note?format=json")).await;
    assert_eq!(note["value"], part);
    assert_eq!(note["modified_by"], format!("{part}/ada"));
    assert!(note["modified_ms"].as_u64() > Some(0), "{note}");

    let add = Request::post(&format!("/api/keys/{part}/count?add=1"), "");
    let sum = node.send(&with_token(part, add)).await.expect_status(200);
    assert_eq!(sum.json()["value"], 6);
    let target = format!("/api/keys/{part}/count?history=true");
    let versions = &get(node, part, &target).await["versions"];
    assert_eq!(versions[1]["record"]["value"], "5", "{versions}");
    let request = get(node, part, "/api/requests/once").await;
    assert_eq!(request["outcome"]["revision"], versions[1]["revision"]);

    let quotas = get(node, part, &format!("/api/quotas?prefix={part}/")).await;
    assert_eq!(fields(&quotas["quotas"], "limit_bytes"), json!([1024]));
    // This key would fit if the recorded keys did not count.
    let put = Request::put(&format!("/api/keys/{part}/more"), [b'x'; 100]);
    let refused = node.send(&with_token(part, put)).await;
    assert_problem(&refused, 507, "quota_exceeded");
}

async fn assert_whole(node: &TestNode) {
    assert_eq!(get(node, ADMIN, "/api/status").await["format"], 6);
    assert_eq!(stored_format(node), 6);
    let tokens = get(node, ADMIN, "/api/tokens").await;
    let names = fields(&tokens["recorded"], "name");
    assert_eq!(names, json!(["log", "snapshot"]));
    for part in PARTS {
        assert_tokens(node, part).await;
        assert_keys(node, part).await;
        let lock = get(node, part, &format!("/api/locks/{part}%2Fpool?show=true")).await;
        let holders = &lock["holders"];
        assert_eq!(fields(holders, "owner"), json!(["first", "second"]));
        assert_eq!(fields(holders, "limit"), json!([3, 2]));
    }
    let password = get(node, ADMIN, "/api/keys/password?format=json").await;
    assert_eq!(password["value"], "changed");
    let revision = recorded_text("erased-revision");
    let erased = Request::get(&format!("/api/keys/password?revision={revision}"));
    let erased = node.send(&with_token(ADMIN, erased)).await;
    assert_problem(&erased, 410, "revision_gone");
}

/// Checks what a restore does not keep: fencing tokens and queues.
async fn assert_continues(node: &TestNode, part: &str) {
    let lock = get(node, part, &format!("/api/locks/{part}%2Fpool?show=true")).await;
    assert_eq!(fields(&lock["next"], "owner"), json!(["waiter"]));
    let grant = recorded_text(&format!("{part}-grant.json"));
    let grant: Value = serde_json::from_str(&grant).expect("JSON");
    let guard = format!("{part}/pool;token={}", grant["token"]);
    let put = Request::put(&format!("/api/keys/{part}/note"), "new");
    let guarded = with_token(part, put.header("Conclave-Lock", &guard));
    node.send(&guarded).await.expect_status(200);

    let claim = Request::post(&format!("/api/locks/{part}%2Fnew"), r#"{"owner":"new"}"#);
    let new = node.send(&with_token(part, claim)).await.expect_status(200);
    assert!(new.json()["token"].as_u64() > lock["holders"][1]["token"].as_u64());
}

#[tokio::test]
async fn a_directory_of_format_6_is_opened_whole() {
    // A release that is being recorded may not know this format.
    if recording::target().is_none() {
        let _turn = Turn::Format6.take().await;
        let mut cluster = prepare().await;
        directories::copy(&recorded("node0"), &cluster[0].data_dir()).unwrap();
        cluster[0].start().await;
        assert_whole(&cluster[0]).await;
        for part in PARTS {
            assert_continues(&cluster[0], part).await;
        }
    }
}

#[tokio::test]
async fn a_backup_of_format_6_is_restored_whole() {
    if recording::target().is_none() {
        let mut cluster = prepare().await;
        let node = &mut cluster[0];
        let (from, to) = (text(&recorded("backup.snap")), text(&node.data_dir()));
        let mut words = vec!["restore", "--in", &from, "--out", &to, "--id", node.name()];
        words.extend(["--tokens", "keep"]);
        run(&node.working_dir(), &words, 0).await;
        node.add_args(["-secret", &text(&recorded("node0/secret"))]);
        node.start().await;
        assert_whole(node).await;
    }
}
