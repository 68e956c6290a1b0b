//! Data format 5 on both APIs: binary and long keys, long transactions, and large deletes.

use conclave_tests::TestNode;
use conclave_tests::etcd::json::encode;
use conclave_tests::etcd::{GrpcClient, ServedCluster};
use serde_json::{Value, json};

use super::security::{client, secured};
use super::{below, pair, revision};

/// Keys in byte order. The first is the displayed name of the second.
const KEYS: [&[u8]; 5] = [
    br"a\xfb\xef/1",
    b"a\xfb\xef/1",
    b"b",
    b"\xfb\xef\xbe",
    b"\xff\xff",
];

/// Returns a record's key in base64.
fn key_of(record: &Value) -> String {
    let text = || encode(record["key"].as_str().expect("a key").as_bytes());
    record["key_base64"]
        .as_str()
        .map_or_else(text, str::to_owned)
}

/// Returns the keys of a listing or a search, read one by one.
async fn listed(node: &TestNode, query: &str) -> Vec<String> {
    let (mut keys, mut next) = (Vec::new(), Some(String::new()));
    while let Some(position) = next {
        let page = node
            .get(&format!("/api/keys?limit=1&{query}&{position}"))
            .await
            .expect_status(200)
            .json();
        keys.extend(page["keys"].as_array().expect("keys").iter().map(key_of));
        let fields = [
            ("next", "cursor"),
            ("next_start_base64", "start_base64"),
            ("next_start", "start"),
        ];
        next = fields
            .iter()
            .find_map(|(field, name)| Some(format!("{name}={}", page[field].as_str()?)));
    }
    keys
}

#[tokio::test]
async fn binary_keys_are_listed_read_and_deleted_natively() {
    let mut served = ServedCluster::single().await;
    let (all, mut written) = (KEYS.map(encode), 0);
    for key in &all {
        written = revision(
            &served
                .client(0)
                .ok("kv/put", &json!({"key": key, "value": key}))
                .await,
        );
    }
    let node = &mut served.cluster[0];
    assert_eq!(listed(node, "").await, all);
    assert_eq!(listed(node, "delimiter=/").await, all[1..]);
    assert_eq!(
        listed(node, "contains=xfb").await,
        [&*all[0], &all[1], &all[3]]
    );
    for key in KEYS {
        // The `+` of base64 is left unescaped, as people type it.
        let target = format!("/api/keys?key_base64={}", encode(key));
        assert_eq!(node.get(&target).await.expect_status(200).body, key);
        assert_eq!(
            key_of(&node.delete(&target).await.expect_status(200).json()),
            encode(key)
        );
    }
    node.put("/api/keys?key_base64=//8=", "")
        .await
        .expect_status(400);
    node.delete("/api/keys?key_base64=//8=&recursive")
        .await
        .expect_status(400);
    node.stop().await;
    node.start().await;
    assert_eq!(listed(node, &format!("revision={written}")).await, all);
    let history = node.get("/api/keys?key_base64=//8=&history").await.json();
    assert_eq!(
        (&history["key"], &history["versions"][1]["revision"]),
        (&json!(r"\xff\xff"), &json!(written))
    );
    let changes = node.get("/api/history?limit=1&types=delete").await.json();
    assert_eq!(key_of(&changes["events"][0]), all[4]);
}

#[tokio::test]
async fn permissions_compare_bytes_and_not_displayed_names() {
    let served = secured().await;
    let mut jobs = client(&served, r"jobs write:jobs/ write:\xff");
    jobs.ok("kv/put", &json!({"key": encode(b"jobs/\xff")}))
        .await;
    for key in [&b"\xff"[..], b"jobs\xff/"] {
        for call in ["kv/put", "kv/range", "kv/deleterange"] {
            jobs.refused(call, &json!({"key": encode(key)}), (7, "permission denied"))
                .await;
        }
    }
}

#[tokio::test]
async fn long_keys_long_transactions_and_large_deletes_are_accepted() {
    let served = ServedCluster::single().await;
    let keys: Vec<_> = (0..10_001).map(|n| format!("many/{n}")).collect();
    GrpcClient::connect(&served.addresses[0])
        .await
        .load(&keys, 128, 0)
        .await;
    let long = "k".repeat(4_096);
    let calls = [
        ("kv/put", json!({"key": "/w=="})),
        ("kv/put", pair(&long, "")),
        (
            "kv/txn",
            json!({"success": vec![json!({"request_range": pair("a", "")}); 129]}),
        ),
        ("kv/deleterange", below("many/")),
    ];
    for body in [
        json!({"then": vec![json!({"op": "get", "key": "a"}); 129]}),
        json!({"then": [{"op": "put", "key_base64": "/g==", "value": ""}]}),
    ] {
        let answer = served.cluster[0].post("/api/txn", &body.to_string()).await;
        answer.expect_status(200);
    }
    for (call, body) in &calls {
        served.client(0).ok(call, body).await;
    }
    assert_eq!(
        listed(&served.cluster[0], "").await,
        [&encode(long.as_bytes()), "/g==", "/w=="]
    );
    served.cluster[0]
        .delete(&format!("/api/keys/{long}"))
        .await
        .expect_status(200);
    served
        .client(0)
        .refused("kv/put", &pair(&(long + "k"), ""), (3, "limit of 4096"))
        .await;
}
