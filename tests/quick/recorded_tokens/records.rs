//! Only `/api/tokens` changes a record, although a record is a key.

use conclave_tests::Request;
use conclave_tests::api::tokens::TokenShell;
use conclave_tests::api::tokens::WriteVerdict::{Allowed, Forbidden};
use conclave_tests::etcd::json::encode;
use conclave_tests::http::assert_problem;
use serde_json::{Value, json};

const KEY: &str = "conclave/tokens/jobs";
const PATH: &str = "/api/keys/conclave/tokens/jobs";

/// A token that had `write:`, and was narrowed to `write:jobs/`.
struct NarrowedToken {
    shell: TokenShell,
    token: String,
    /// The revision of the record with `write:`.
    wide_revision: u64,
    record: Value,
}

async fn record(shell: &TokenShell) -> Value {
    let stored = shell.node(0).get(&format!("{PATH}?format=json")).await;
    let stored = stored.expect_status(200).json();
    json!({"value": stored["value"], "mod_revision": stored["mod_revision"]})
}

impl NarrowedToken {
    /// Also writes the file `export`, with all keys from before the change.
    async fn start() -> Self {
        let shell = TokenShell::single().await;
        shell.run("put other 1", 0).await;
        let token = shell.record("jobs write:").await;
        let wide_revision = record(&shell).await["mod_revision"]
            .as_u64()
            .expect("a revision");
        shell.save("export", "export").await;
        shell.run("token set jobs write:jobs/", 0).await;
        let record = record(&shell).await;
        Self {
            shell,
            token,
            wide_revision,
            record,
        }
    }

    async fn assert_unchanged(&self) {
        assert_eq!(record(&self.shell).await, self.record);
        assert_eq!(self.shell.write(0, &self.token, "jobs/1").await, Allowed);
        assert_eq!(self.shell.write(0, &self.token, "other").await, Forbidden);
    }
}

#[tokio::test]
async fn no_write_of_the_native_api_changes_a_record() {
    let narrowed = NarrowedToken::start().await;
    let node = narrowed.shell.node(0);
    node.post("/api/leases", r#"{"id":"7","ttl_ms":600000}"#)
        .await
        .expect_status(201);
    let transaction = |op: Value| Request::post("/api/txn", json!({"then": [op]}).to_string());
    for request in [
        Request::put(PATH, "{}"),
        Request::put("/api/keys/conclave/tokens/new", "{}"),
        Request::put(&format!("{PATH}?lease=7"), "{}"),
        Request::put(&format!("{PATH}?restore={}", narrowed.wide_revision), ""),
        Request::post("/api/keys/conclave/tokens/new?add=1", ""),
        Request::delete(PATH),
        Request::delete("/api/keys/conclave/tokens/?recursive=true"),
        Request::delete("/api/keys/conclave/?recursive=true"),
        transaction(json!({"op": "put", "key": KEY, "value": "{}"})),
        transaction(json!({"op": "delete", "key": KEY})),
        transaction(json!({"op": "delete_prefix", "prefix": "c"})),
    ] {
        assert_problem(&node.send(&request).await, 400, "invalid_argument");
    }
    for request in [
        Request::post("/key", json!({KEY: "{}"}).to_string()),
        Request::delete(&format!("/key?key={KEY}")),
        Request::put("/conclave%2Ftokens%2Fjobs", "{}"),
    ] {
        let response = node.send(&request).await;
        assert!(response.status >= 400, "{request}: {response:?}");
    }
    node.delete("/api/leases/7").await.expect_status(200);
    narrowed.assert_unchanged().await;
}

#[tokio::test]
async fn etcd_deletes_all_keys_but_the_records() {
    let narrowed = NarrowedToken::start().await;
    let admin = narrowed.shell.offline("boss admin").await;
    let mut client = narrowed.shell.etcd(0, &admin);
    let key = json!({"key": encode(KEY.as_bytes())});
    let nested = json!({"failure": [{"request_txn": {"success": [{"request_put": key}]}}]});
    for (call, body) in [
        ("kv/put", &key),
        ("kv/deleterange", &key),
        ("kv/txn", &nested),
    ] {
        client.refused(call, body, (3, "token")).await;
    }

    narrowed.shell.run("token revoke gone", 0).await;
    // These lie before, between and after the revocations and the records.
    for key in ["a", "conclave/s", "conclave/tokens0"] {
        narrowed.shell.run(&format!("put {key} 1"), 0).await;
    }
    let everything = json!({"key": encode(b"\0"), "range_end": encode(b"\0")});
    assert_eq!(
        client.ok("kv/deleterange", &everything).await["deleted"],
        "4"
    );
    assert_eq!(client.ok("kv/range", &everything).await["count"], "2");
    narrowed.assert_unchanged().await;
}

#[tokio::test]
async fn no_undo_import_or_plan_changes_a_record() {
    let narrowed = NarrowedToken::start().await;
    let (shell, wide) = (&narrowed.shell, narrowed.wide_revision);
    shell.says(&format!("undo {KEY}"), 64, "token").await;
    shell
        .says(&format!("cp other {KEY}"), 64, "conclave/")
        .await;

    shell.says("del --prefix c --in-parts", 64, KEY).await;

    shell.run("put other 2", 0).await;
    let imported = shell.run("import export", 0).await;
    assert_eq!(imported.stdout, "1\n");
    assert!(
        imported.stderr.contains("skipped 1 of the keys"),
        "{imported:?}"
    );

    shell.run("put other 3", 0).await;
    // A plan may skip a record or refuse it.
    for plan in [
        json!({"all": true, "to": wide}),
        json!({"prefix": "conclave/tokens/", "to": wide}),
        json!({"revision": narrowed.record["mod_revision"]}),
    ] {
        shell.node(0).post("/api/rollback", &plan.to_string()).await;
    }
    assert_eq!(shell.node(0).get("/api/keys/other").await.text(), "1");
    narrowed.assert_unchanged().await;
}

#[tokio::test]
async fn a_record_has_no_signature() {
    let narrowed = NarrowedToken::start().await;
    let signature = narrowed.token.split_once('.').unwrap().1;
    let all = narrowed.shell.run("export", 0).await.stdout;
    let list = narrowed.shell.list().await.to_string();
    assert!(all.contains(KEY) && !all.contains(signature), "{all}");
    assert!(!list.contains(signature), "{list}");
}
