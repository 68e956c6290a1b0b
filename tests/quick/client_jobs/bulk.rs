//! Commands that work on many keys, and the number of their requests.

use std::fs;

use conclave_client::Conclave;
use conclave_tests::Cluster;
use conclave_tests::tools::run;
use serde_json::json;

use super::command;
use super::proxy::RefusingProxy;

const KEYS: usize = 3_000;

fn write_export(cluster: &Cluster, keys: usize) {
    let line = |n| json!({"key": format!("app/k{n:04}"), "value": "v"}).to_string() + "\n";
    let lines: String = (0..keys).map(line).collect();
    fs::write(cluster.folder().join("keys"), lines).expect("a new file");
}

#[tokio::test]
async fn an_import_takes_few_requests_and_a_listing_one() {
    let cluster = Cluster::single().await;
    let proxy = RefusingProxy::start(&cluster[0]).await;
    write_export(&cluster, KEYS);
    let through_proxy = async |line: &str| {
        proxy.pass_all();
        let line = format!("{line} -a {}", proxy.address);
        run(cluster.folder(), &Vec::from_iter(line.split(' ')), 0).await
    };
    assert_eq!(through_proxy("import keys").await.stdout, "3000\n");
    // Transactions of 128 keys would be 24.
    let transactions = proxy.requests("POST /api/txn").len();
    assert!((2..12).contains(&transactions), "{transactions}");
    for line in ["ls -r app/", "export app/", "env app/"] {
        let printed = through_proxy(line).await.stdout;
        assert_eq!(printed.lines().count(), KEYS, "{line}");
        assert_eq!(proxy.requests("GET /api/keys?prefix").len(), 1, "{line}");
    }
}

#[tokio::test]
async fn an_import_skips_unchanged_keys_beside_values_that_fill_a_response() {
    let cluster = Cluster::single().await;
    let client = Conclave::new(&cluster[0].http_address()).unwrap();
    write_export(&cluster, 20);
    command(&cluster, "import keys", 0).await;
    for n in 0..9 {
        let large = client.put(&format!("app/k{n:04}"), vec![b'x'; 1 << 20]);
        large.send().await.unwrap();
    }
    command(&cluster, "import keys --skip-unchanged", 0).await;
    let page = client.list("app/").next_page().await.unwrap().unwrap();
    let versions = Vec::from_iter(page.records.iter().map(|it| it.version));
    assert_eq!(versions, [vec![3; 9], vec![1; 11]].concat());
}

#[tokio::test]
async fn a_mirror_of_many_folders_takes_a_change_of_one_file() {
    let cluster = Cluster::single().await;
    let client = Conclave::new(&cluster[0].http_address()).unwrap();
    let put = |n| json!({"op": "put", "key": format!("app/{n}/k"), "value": "old"});
    let puts = json!({"then": Vec::from_iter((0..100).map(put))});
    client.transaction(puts.to_string()).send().await.unwrap();
    command(&cluster, "mirror app out --once", 0).await;
    client.put("app/7/k", "new").send().await.unwrap();
    command(&cluster, "mirror app out --once", 0).await;
    let read = |n| fs::read_to_string(cluster.folder().join(format!("out/current/{n}/k")));
    assert_eq!([7, 99].map(|n| read(n).unwrap()), ["new", "old"]);
}
