//! The time of a folder's diff does not depend on the rest of the store.

use std::time::Instant;

use conclave_tests::report::measured;
use conclave_tests::settings::by_tier;
use conclave_tests::{Cluster, TestNode};
use futures::{StreamExt as _, stream};

use crate::network::large_folders::{client, fill};

/// Changes the 100 keys of `m/` one by one, evenly spread among other changes. Returns the diff's target.
async fn changed_folder(node: &TestNode, other_keys: usize, other_changes: usize) -> String {
    let client = client(&[node.http_address()]);
    fill(&client, "a/", other_keys / 2, "1").await;
    fill(&client, "z/", other_keys / 2, "1").await;
    let from = fill(&client, "m/", 100, "1").await;
    for key in 0..100 {
        let others = (0..other_changes / 100).map(|n| {
            client
                .put(&format!("{}/{}", ["a", "z"][n % 2], n * 100 + key), "2")
                .send()
        });
        stream::iter(others)
            .buffer_unordered(64)
            .for_each(async |it| drop(it.expect("a put")))
            .await;
        client
            .put(&format!("m/{key}"), "2")
            .send()
            .await
            .expect("a put");
    }
    format!("/api/diff?prefix=m/&from={from}")
}

#[tokio::test]
async fn other_keys_and_changes_do_not_slow_a_diff() {
    let (keys, changes) = by_tier((60_000, 10_000), (1_000_000, 100_000));
    let mut cluster = Cluster::builder().nodes(2).alone().prepare().await;
    let mut targets = Vec::new();
    for (share, node) in cluster.nodes_mut().iter_mut().enumerate() {
        node.set_args(node.usual_args());
        node.start().await;
        targets.push(changed_folder(node, share * keys, share * changes).await);
    }
    let clients = [0, 1].map(|node| client(&cluster.addresses_of(&[node])));
    assert_eq!(clients[0].usage("").await.unwrap().keys, 100);
    assert_eq!(clients[1].usage("").await.unwrap().keys, keys as u64 + 100);
    let mut times = [Vec::new(), Vec::new()];
    for node in [0, 1].repeat(200) {
        let began = Instant::now();
        let response = clients[node]
            .request("GET", &targets[node])
            .send()
            .await
            .unwrap();
        times[node].push(began.elapsed());
        assert_eq!(
            response.json::<serde_json::Value>().unwrap()["keys"][99]["before"]["value"],
            "1"
        );
    }
    let [empty, full] = times.map(|mut times| *times.select_nth_unstable(100).1);
    measured(&format!(
        "a diff of 100 keys took {empty:.2?} alone, and {full:.2?} among {keys} keys and {changes} changes"
    ));
    assert!(full <= 3 * empty, "{full:?} against {empty:?}");
}
