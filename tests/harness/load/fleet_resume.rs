//! The streams of a lost node resume on the leader, all at once and far behind.

use std::time::{Duration, Instant};

use crate::Cluster;
use crate::etcd::{GrpcClient, ServedCluster};
use crate::load::fleet::FleetApi;
use crate::report::measured;
use tokio::task::JoinSet;

fn apis(served: &ServedCluster, node: usize) -> [FleetApi; 2] {
    [
        FleetApi::Grpc(served.addresses[node].clone()),
        FleetApi::Native(served.cluster[node].http_address()),
    ]
}

/// Returns the time until all streams have caught up, on the slower API. Each stream has a prefix of
/// its own, and an equal part of the changes.
///
/// # Panics
///
/// A stream gets other changes than its own, or there is an election.
pub async fn resume_time(streams: usize, changes: usize) -> Duration {
    let (mut served, mut slowest) = (
        ServedCluster::start(Cluster::builder()).await,
        Duration::ZERO,
    );
    let (leader, lost) = (
        served.cluster.leader().await,
        served.cluster.followers().await[0],
    );
    let client = GrpcClient::connect(&served.addresses[leader]).await;
    let folders = Vec::from_iter((0..streams).map(|n| format!("fleet/{n}/")));
    let mut open = Vec::new();
    for (api, folders) in apis(&served, lost).iter().zip(folders.chunks(streams / 2)) {
        open.extend(api.watch_each(folders).await);
    }
    let resume_point = client.put_all(&["other".to_owned()], 1).await;
    served.cluster[lost].kill();
    drop(open);
    let folder_of = |change: usize| change * 7_919 % streams;
    let keys = Vec::from_iter((0..changes).map(|n| format!("{}k", folders[folder_of(n)])));
    let revisions = client.load(&keys, 10, 500).await;
    let mut expected = vec![Vec::new(); streams];
    (0..changes).for_each(|n| expected[folder_of(n)].push(revisions[n / 10]));
    let term = served.cluster[leader].status_number("term").await;
    for api in apis(&served, leader) {
        let began = Instant::now();
        let resumed =
            folders
                .iter()
                .cloned()
                .zip(expected.clone())
                .map(|(folder, mut expected)| {
                    let api = api.clone();
                    async move {
                        expected.sort_unstable();
                        let mut stream = api.watch(&folder, Some(resume_point)).await;
                        assert_eq!(stream.revisions(expected.len()).await, expected);
                        stream
                    }
                });
        let _open = JoinSet::from_iter(resumed).join_all().await;
        let (took, mib) = (
            began.elapsed(),
            served.cluster[leader].resident_bytes() >> 20,
        );
        measured(&format!(
            "fleet: {streams} streams resumed {changes} changes back in {took:.1?}, with {mib} MiB, at {api:?}"
        ));
        slowest = slowest.max(took);
    }
    assert_eq!(served.cluster[leader].status_number("term").await, term);
    slowest
}
