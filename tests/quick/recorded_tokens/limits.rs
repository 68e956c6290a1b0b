//! A cluster that cannot record another token.

use conclave_tests::Cluster;
use conclave_tests::tools::{run, text};
use serde_json::json;

#[tokio::test]
async fn a_full_list_allows_a_replacement_but_no_further_name() {
    // Only an open node takes many records in one request.
    let mut cluster = Cluster::single().await;
    let record = json!({
        "id": "0", "allow": ["status"], "expires": null, "created_by": "root", "created_ms": 1,
        "narrowings": 0, "suspended": false,
    });
    let put = |number| json!({"op": "put", "key": format!("conclave/tokens/t{number}"), "value": record.to_string()});
    let transaction = json!({"then": Vec::from_iter((1..10_000).map(put))}).to_string();
    cluster[0]
        .post("/api/txn", &transaction)
        .await
        .expect_status(200);
    let folder = cluster.folder().to_owned();
    run(&folder, &["secret", "create", "secret"], 0).await;
    cluster[0].stop().await;
    cluster[0].add_args(["-secret", &text(&folder.join("secret"))]);
    cluster[0].start().await;

    let address = cluster[0].http_address();
    for (change, status) in [
        ("create last status", 0),
        ("create more status", 64),
        ("create t1 --replace", 0),
        ("delete t2", 0),
        ("create more status", 0),
    ] {
        let line = format!("token {change} -secret secret --addr {address}");
        run(&folder, &Vec::from_iter(line.split(' ')), status).await;
    }
}
