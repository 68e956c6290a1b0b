//! A stream gets one batch per turn of its thread, and must keep up with all writes of that turn.

use conclave_core::events::{ChangeKind, Filter};
use conclave_core::node::WriteRequest;
use conclave_core::node::watch::{WatchEvent, WatchRequest};
use conclave_state::KeyCondition;

use crate::assumptions::with_cluster;
use crate::workload::put;

#[test]
fn one_batch_per_turn_keeps_up_with_many_writers() {
    const TURNS: usize = 10;
    for (writers, value_bytes) in [(200, 1), (8, 20_000)] {
        with_cluster(3, async |cluster| {
            let node = cluster.network.process(1).unwrap().node;
            let request = WatchRequest {
                filter: Filter::prefixes([ChangeKind::Put], Vec::new()),
                since: None,
                reset_when_gone: false,
                leader: false,
                requires_leader: false,
                heartbeat: None,
            };
            let mut watch = node.watch(request).await.unwrap();
            let mut behind = 0;
            for _ in 0..TURNS {
                for _ in 0..writers {
                    let op = put("k", &"x".repeat(value_bytes), KeyCondition::default());
                    node.write(WriteRequest::own(op)).await.unwrap();
                    behind += 1;
                }
                behind -= loop {
                    if let WatchEvent::Changes(batch) = watch.next().await.unwrap().unwrap() {
                        break batch.entries().len();
                    }
                };
                assert!(
                    behind < 3 * writers,
                    "{behind} changes behind {writers} writers"
                );
            }
        });
    }
}
