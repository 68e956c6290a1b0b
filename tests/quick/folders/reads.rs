//! `GET /api/diff`, `GET /api/usage` and `value_contains=`.

use std::time::Duration;

use conclave_tests::api::watch::put;
use conclave_tests::http::assert_problem;
use conclave_tests::{Cluster, Request, wait_for};
use serde_json::{Value, json};

use super::{client, write};

#[tokio::test]
async fn the_pages_of_a_diff_keep_their_revisions_on_any_node() {
    let cluster = Cluster::builder().nodes(2).start().await;
    let node = &cluster[0];
    let from = write(node, "a/changed=1 a/gone= a/same=1 ab=1").await;
    write(node, "a/brief=1 a/same=2").await;
    let to = write(
        node,
        "a/brief a/changed=2 a/gone a/new=3 a/same=1 a/ttl=1~ ab=2",
    )
    .await;
    let query = format!("/api/diff?prefix=a/&from={from}&limit=2");
    let (mut page, mut rows) = (node.get(&query).await.json(), Vec::new());
    write(node, "a/new=4 a/z=1").await;
    loop {
        assert_eq!(json!([page["from"], page["to"]]), json!([from, to]));
        let row = |it: &Value| {
            json!([
                it["key"],
                it["change"],
                it["before"]["value"],
                it["after"]["value"],
                it["skipped"]
            ])
        };
        rows.extend(page["keys"].as_array().unwrap().iter().map(row));
        let Some(cursor) = page["next"].as_str() else {
            break;
        };
        page = cluster[1]
            .get(&format!("{query}&cursor={cursor}"))
            .await
            .json();
    }
    let expected = json!([
        ["a/changed", "changed", "1", "2", false],
        ["a/gone", "removed", "", null, false],
        ["a/new", "added", null, "3", false],
        ["a/ttl", "added", null, "1~", true],
    ]);
    assert_eq!(json!(rows), expected);
    let backwards = format!(
        "/api/diff?prefix=ab&from={}&to=1h&keys=true",
        jiff::Timestamp::now()
    );
    let key = node.get(&backwards).await.json()["keys"][0].take();
    assert_eq!(
        json!([
            key["change"],
            key["before"]["value"],
            key["before"]["value_bytes"]
        ]),
        json!(["removed", null, 1])
    );
}

#[tokio::test]
async fn a_diff_refuses_wrong_parameters() {
    let cluster = Cluster::single().await;
    let node = &cluster[0];
    for query in [
        "prefix=a/",
        "from=noon",
        "from=-1",
        "from=2999-01-01T00:00:00Z",
        "from=1&cursor=x",
        "from=1&prefx=a",
        "from=1&prefix=conclave/",
    ] {
        assert_problem(
            &node.get(&format!("/api/diff?{query}")).await,
            400,
            "invalid_argument",
        );
    }
    assert_problem(
        &node.get("/api/diff?from=99999").await,
        410,
        "revision_gone",
    );
}

#[tokio::test]
async fn missing_history_names_the_oldest_revision_and_time() {
    let builder = Cluster::builder().args(&["-history-revisions", "1"]);
    let cluster = builder.nodes(1).start().await;
    let node = &cluster[0];
    let first = write(node, "a/1=1").await;
    write(node, "a/1=2 a/2=2").await;
    let diff = Request::get(&format!("/api/diff?prefix=a/&from={first}"));
    wait_for("trimmed history", Duration::from_secs(30), async || {
        put(node, "b", &"x".repeat(1 << 20)).await;
        (node.send(&diff).await.status == 410)
            .then_some(())
            .ok_or("kept".to_owned())
    })
    .await;
    write(node, "b").await;
    let bodies = [
        json!({"prefix": "a/", "to": first}),
        json!({"prefix": "a/", "to": "1h"}),
        json!({"revision": first}),
    ];
    for request in bodies
        .iter()
        .map(|it| Request::post("/api/rollback", it.to_string()))
        .chain([diff])
    {
        let gone = node.send(&request).await;
        assert_problem(&gone, 410, "revision_gone");
        assert!(
            gone.json()["oldest"].as_u64() > Some(first)
                && gone.json()["oldest_wall_time_ms"].is_u64(),
            "{gone:?}"
        );
    }
    assert_eq!(super::stored(node).await, "a/1=2 a/2=2");
}

#[tokio::test]
async fn usage_ranks_subfolders_and_keys() {
    let cluster = Cluster::single().await;
    let revision = write(
        &cluster[0],
        "a/b/1=x a/b/c/2=xxx a/b0=x a/c/1= a/ü/1=xxxxxxxxxxx b=1",
    )
    .await;
    let expected = json!({
        "revision": revision, "keys": 5, "bytes": 43, "folder_count": 3,
        "folders": [{"prefix": "a/ü/", "keys": 1, "bytes": 17}, {"prefix": "a/b/", "keys": 2, "bytes": 16}],
        "largest": [{"key": "a/ü/1", "bytes": 17}, {"key": "a/b/c/2", "bytes": 10}],
    });
    assert_eq!(
        cluster[0].get("/api/usage?prefix=a/&limit=2").await.json(),
        expected
    );
    assert_eq!(client(&cluster[0]).usage("").await.unwrap().keys, 6);
}

#[tokio::test]
async fn a_search_finds_text_values_page_by_page() {
    let cluster = Cluster::single().await;
    let (node, client) = (&cluster[0], client(&cluster[0]));
    let keys = String::from_iter((0..1_001).map(|n| format!("k{n}=host:DB1 ")));
    let then = write(node, &(keys + "db1=other")).await;
    client.put("binary", &b"db1\xff"[..]).send().await.unwrap();
    let (mut search, mut sizes) = (client.list("").value_contains("Db1"), Vec::new());
    while let Some(page) = search.next_page().await.unwrap() {
        sizes.push(page.records.len());
    }
    assert_eq!(sizes, [1_000, 1]);
    write(node, "k999=db2").await;
    let both = "/api/keys?contains=999&value_contains=db1";
    assert_eq!(node.get(both).await.json()["keys"], json!([]));
    assert_eq!(
        node.get(&format!("{both}&revision={then}")).await.json()["keys"][0]["key"],
        "k999"
    );
    node.get("/api/keys?value_contains=a&count=true")
        .await
        .expect_status(400);
}
