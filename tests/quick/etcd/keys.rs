//! Keys, transactions, past revisions and limits.

use conclave_tests::Cluster;
use conclave_tests::campaign::System as _;
use conclave_tests::etcd::{EtcdOracle, GrpcClient, RandomCalls, RankedClient, ServedCluster};
use conclave_tests::settings::{rounds, seed};
use conclave_tests::{Client, Request};
use serde_json::{Value, json};

use super::{base64, below, pair, put, revision, with};

const COMPACTED: (u64, &str) = (11, "etcdserver: mvcc: required revision has been compacted");

#[tokio::test]
async fn random_calls_get_the_answers_of_a_model_that_keeps_all_versions() {
    let served = ServedCluster::single().await;
    let mut client = RankedClient::new(served.client(0)).await;
    let (mut calls, mut oracle) = (RandomCalls::new(seed()), EtcdOracle::default());
    let mut refused = 0;
    let count = rounds(1_500, 50_000);
    for number in 0..count {
        let (name, body) = calls.next(client.present());
        let answer = client.call(name, &body).await;
        assert_eq!(
            answer,
            oracle.call(name, &body),
            "call {number}: {name} {body}"
        );
        refused += usize::from(answer.get("error").is_some());
    }
    assert!(
        refused > count / 50 && refused < count / 3,
        "{refused} errors"
    );
    assert!(client.present() > count / 5);
}

#[tokio::test]
async fn a_revision_whose_history_was_deleted_counts_as_compacted() {
    let mut served = ServedCluster::single().await;
    let mut client = served.client(0);
    let first = put(&mut client, "k", "first").await;
    // More changes than a snapshot keeps.
    let large = "x".repeat(1 << 20);
    for _ in 0..6 {
        served.cluster[0].put("/api/keys/large", &large).await;
    }
    let second = put(&mut client, "k", "second").await;
    put(&mut client, "k", "third").await;
    let at = |revision: u64| json!({"key": base64("k"), "revision": revision});
    assert_eq!(
        client.ok("kv/range", &at(first)).await["kvs"][0]["value"],
        base64("first")
    );
    // Reading the history waits until it has every change. Until then a snapshot keeps them all.
    served.cluster[0]
        .get("/api/keys/k?history=true")
        .await
        .expect_status(200);
    served.cluster[0]
        .post("/api/cluster/snapshot", "")
        .await
        .expect_status(200);
    served.cluster[0].stop().await;
    std::fs::remove_dir_all(served.cluster[0].data_dir().join("history")).unwrap();
    served.start_node(0).await;
    let mut client = served.client(0);
    client.refused("kv/range", &at(first), COMPACTED).await;
    assert_eq!(
        client.ok("kv/range", &at(second)).await["kvs"][0]["value"],
        base64("second")
    );
    let create = json!({"create_request": {"key": base64("k"), "start_revision": first}});
    let mut watch = client.stream("watch", &[create]).await;
    assert_eq!(watch.next().await["created"], true);
    assert!(watch.next().await["compact_revision"].is_string());
}

#[tokio::test]
async fn a_follower_reads_the_writes_that_it_has_answered() {
    let served = ServedCluster::start(Cluster::builder()).await;
    let follower = served.cluster.followers().await[0];
    let mut client = served.client(follower);
    let read = json!({"key": base64("k"), "serializable": true});
    for number in 0..50 {
        let native = served.cluster[follower].put("/api/keys/k", "native").await;
        let answer = client.ok("kv/range", &read).await;
        let revision = native.expect_header("conclave-revision");
        assert_eq!(answer["kvs"][0]["mod_revision"], revision);
        let written = put(&mut client, "k", &number.to_string()).await;
        let answer = client.ok("kv/range", &read).await;
        assert_eq!(answer["kvs"][0]["mod_revision"], written.to_string());
    }
    let members = client.ok("cluster/member/list", &json!({})).await;
    let urls = members["members"]
        .as_array()
        .unwrap()
        .iter()
        .map(|it| it["clientURLs"][0].clone());
    let expected = served
        .addresses
        .iter()
        .map(|it| json!(format!("http://{it}")));
    assert_eq!(Vec::from_iter(urls), Vec::from_iter(expected));
}

fn nested(depth: usize) -> Value {
    let innermost = json!({"success": [{"request_put": pair("deep", "")}]});
    (1..depth).fold(
        innermost,
        |inner, _| json!({"success": [{"request_txn": inner}]}),
    )
}

#[tokio::test]
async fn input_past_a_limit_is_refused_and_changes_nothing() {
    let served = ServedCluster::single().await;
    let mut client = served.client(0);
    let before = revision(&client.ok("kv/txn", &nested(8)).await);
    let puts = |count: usize| {
        Vec::from_iter((0..count).map(|it| json!({"request_put": pair(&it.to_string(), "")})))
    };
    let too_many = "etcdserver: too many operations in txn request";
    let past_read = json!({"request_range": {"key": base64("a"), "revision": before}});
    let refusals = [
        ("kv/put", pair("", "v"), "etcdserver: key is not provided"),
        (
            "kv/put",
            pair(&"k".repeat(4_097), ""),
            "limit of 4096 bytes",
        ),
        ("kv/put", json!({"key": "not base64"}), "must be base64"),
        (
            "kv/put",
            json!({"key": base64("k"), "lease": "x"}),
            "not a 64-bit integer",
        ),
        ("kv/put", json!([]), "expected an object"),
        (
            "kv/put",
            pair("k", &"x".repeat(1_600_000)),
            "etcdserver: request is too large",
        ),
        (
            "kv/put",
            pair("k", &"x".repeat(3_000_000)),
            "etcdserver: request is too large",
        ),
        ("kv/txn", json!({"success": puts(20_001)}), too_many),
        ("kv/txn", nested(9), too_many),
        ("kv/txn", json!({"success": [{}]}), "exactly one request"),
        (
            "kv/txn",
            json!({"success": puts(1), "failure": [past_read]}),
            "cannot read a past revision",
        ),
    ];
    for (call, body, words) in refusals {
        client.refused(call, &body, (3, words)).await;
    }
    assert_eq!(revision(&client.ok("kv/range", &below("a/")).await), before);
}

#[tokio::test]
async fn other_refusals_have_their_own_codes() {
    let served = ServedCluster::single().await;
    let mut client = served.client(0);
    for (call, words) in [
        ("auth/enable", "conclave token create"),
        ("cluster/member/add", "conclave -join"),
        ("maintenance/hash", "is not supported"),
    ] {
        assert_eq!(client.send(call, &json!({})).await.status, 501);
        client.refused(call, &json!({}), (12, words)).await;
    }
    client
        .refused(
            "lease/grant",
            &json!({"TTL": 9_000_000_001_u64}),
            (11, "too large lease TTL"),
        )
        .await;
    client
        .refused(
            "auth/authenticate",
            &json!({}),
            (9, "authentication is not enabled"),
        )
        .await;
    let mut foreign = served.client(0).header("Origin", "http://other.example");
    foreign
        .refused("kv/put", &pair("k", "v"), (7, "origin"))
        .await;
}

#[tokio::test]
async fn a_transaction_that_passes_a_limit_midway_is_undone() {
    let served = ServedCluster::single().await;
    let mut client = served.client(0);
    let lease = client.ok("lease/grant", &json!({"TTL": 600})).await["ID"].clone();
    let leased = |key: String| with(&pair(&key, ""), &json!({"lease": lease}));
    for thousand in 0..10 {
        let list =
            |hundred| {
                Vec::from_iter((0..100).map(
                    |it| json!({"request_put": leased(format!("l/{thousand}{hundred}/{it}"))}),
                ))
            };
        let lists = Vec::from_iter((0..10).map(|it| json!({"request_txn": {"success": list(it)}})));
        client.ok("kv/txn", &json!({"success": lists})).await;
    }
    client
        .refused(
            "kv/put",
            &leased("l/more".into()),
            (3, "limit of 10000 keys"),
        )
        .await;
    client.ok("kv/put", &leased("l/00/0".into())).await;
    let before = put(&mut client, "l/free", "").await;
    let txn = json!({"success": [{"request_put": pair("first", "")}, {"request_put": leased("l/more".into())}]});
    client
        .refused("kv/txn", &txn, (3, "limit of 10000 keys"))
        .await;
    let all = json!({"key": "AA==", "range_end": "AA==", "count_only": true});
    let answer = client.ok("kv/range", &all).await;
    assert_eq!(
        (revision(&answer), &answer["count"]),
        (before, &json!("10001"))
    );
    client.ok("lease/revoke", &json!({"ID": lease})).await;
    assert_eq!(client.ok("kv/range", &all).await["count"], "1");
}

#[tokio::test]
async fn json_is_read_as_clients_write_it() {
    let served = ServedCluster::single().await;
    let mut client = Client::new(&served.addresses[0]);
    let mut post = async |path: &str, body: &str| {
        let response = client.send(&Request::post(path, body)).await.unwrap();
        response.expect_status(200).json()
    };
    post(
        "/v3beta/kv/put",
        "\u{feff}{\"key\":\"YS8x\",\"value\":\"-_8\",\"unknown\":[1],\"lease\":null}\r\n",
    )
    .await;
    let body =
        r#"{"key":"YS8=\n","rangeEnd":"YTA=","limit":"1","sortOrder":2,"sort_target":"MOD"}"#;
    assert_eq!(post("/v3/kv/range", body).await["kvs"][0]["value"], "+/8=");
    let status = post("/v3/maintenance/status", "").await;
    assert_eq!(status["version"], "3.6.5");
    assert_eq!(status["storageVersion"], "3.6.0");
    assert_eq!(status["downgradeInfo"], json!({}));
    let capacity = &served.cluster[0].status().await["memory"]["capacity_bytes"];
    assert_eq!(status["dbSizeQuota"], capacity.to_string());
    let version = client.send(&Request::get("/version")).await.unwrap().json();
    assert_eq!(
        version,
        json!({"etcdserver": "3.6.5", "etcdcluster": "3.6.0"})
    );
}

#[tokio::test]
async fn a_value_above_one_mib_is_read_natively_and_survives_a_snapshot() {
    let mut served = ServedCluster::single().await;
    let value = "é".repeat(700_000);
    put(&mut served.client(0), "/big", &value).await;
    let node = &mut served.cluster[0];
    node.post("/api/cluster/snapshot", "")
        .await
        .expect_status(200);
    node.stop().await;
    node.start().await;
    assert!(node.get("/api/keys/%2Fbig").await.text() == value);
    assert!(node.get("/api/keys?prefix=/").await.json()["keys"][0]["value"] == value);
    let history = node.get("/api/keys?key=/big&history=true").await.json();
    assert!(history["versions"][0]["record"]["value"] == value);
}

#[tokio::test]
async fn a_read_only_node_refuses_writes_of_this_api_too() {
    let served = ServedCluster::start(Cluster::builder().nodes(1).args(&["-read-only"])).await;
    let mut client = served.client(0);
    client
        .refused("kv/put", &pair("k", "v"), (7, "-read-only"))
        .await;
    client
        .refused("lease/grant", &json!({"TTL": 5}), (7, "-read-only"))
        .await;
    let read = json!({"success": [{"request_range": below("a/")}]});
    assert!(revision(&client.ok("kv/txn", &read).await) >= 1);
}

#[tokio::test]
async fn pages_of_past_revisions_count_the_rest_of_their_own_revision() {
    let served = ServedCluster::single().await;
    let (mut client, grpc) = (
        served.client(0),
        GrpcClient::connect(&served.addresses[0]).await,
    );
    let name = |number: usize| format!("k/{number:04}");
    let mut revisions = Vec::new();
    for step in [2, 1] {
        let keys = Vec::from_iter((0..4_000).step_by(step).map(name));
        revisions.push((step, grpc.load(&keys, 100, 1).await.into_iter().max()));
    }
    // The state changes between the pages, and the listing also repeats a page and goes back.
    for start in [0, 300, 300, 900, 100, 1_500, 4_000] {
        let deleted =
            json!({"key": base64(&name(start + 50)), "range_end": base64(&name(start + 250))});
        client.ok("kv/deleterange", &deleted).await;
        put(&mut client, &format!("{}-new", name(start)), "").await;
        for (step, revision) in &revisions {
            let page = json!({"key": base64(&name(start)), "limit": 10, "revision": revision});
            let page = client.ok("kv/range", &with(&below("k/"), &page)).await;
            assert_eq!(
                page["count"].as_str().unwrap_or("0"),
                ((4_000 - start) / step).to_string()
            );
        }
    }
}
