//! A watch that is behind sends larger batches, so it keeps up with many writers.

use conclave_tests::Cluster;
use conclave_tests::etcd::messages::{WatchResponse, create_watch};
use conclave_tests::etcd::{GrpcClient, ServedCluster};

#[tokio::test]
async fn an_etcd_watch_catches_up_in_few_messages() {
    let served = ServedCluster::start(Cluster::builder().nodes(1)).await;
    let client = GrpcClient::connect(&served.addresses[0]).await;
    // Far back in memory, and then on disk.
    for (changes, value_bytes) in [(4_000, 1), (600, 20_000)] {
        let keys = Vec::from_iter((0..changes).map(|number| format!("a/{number}")));
        let mut expected = client.load(&keys, 1, value_bytes).await;
        expected.sort_unstable();
        let mut stream = GrpcClient::connect(&served.addresses[0])
            .await
            .open("Watch/Watch");
        stream.send(create_watch("a/", 0, expected[0]));
        let (mut revisions, mut messages) = (Vec::new(), 0);
        while revisions.len() < changes {
            let events = stream.next::<WatchResponse>().await.events;
            revisions.extend(
                events
                    .into_iter()
                    .filter_map(|it| Some(it.kv?.mod_revision)),
            );
            messages += 1;
        }
        assert_eq!(revisions, expected);
        assert!(messages <= 30, "{messages} messages for {changes} changes");
    }
}
