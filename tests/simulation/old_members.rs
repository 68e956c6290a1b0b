//! A member that reads only the first data format keeps the cluster from switching.

use conclave_server::node::ServiceError;
use conclave_server::state::{BINARY_FORMAT, FIRST_FORMAT, LEASE_FORMAT};

use crate::assumptions::with_cluster;

#[test]
fn the_switch_waits_until_an_old_follower_or_leader_is_upgraded() {
    for (old, asked) in [(3, 1), (3, 2), (1, 2)] {
        with_cluster(3, async |cluster| {
            let node = cluster.network.process(asked).unwrap().node;
            *cluster.context.old_member.lock() = Some(old);
            let Err(ServiceError::MembersTooOld(reason)) = node.raise_format(LEASE_FORMAT).await
            else {
                panic!("node {asked} did not wait for node {old}");
            };
            let name = cluster.member(old).name;
            assert!(
                reason.starts_with(&format!("`{name}` runs version")),
                "{reason}"
            );
            assert_eq!(node.format(), FIRST_FORMAT);

            *cluster.context.old_member.lock() = None;
            node.raise_format(LEASE_FORMAT).await.unwrap();
            assert_eq!(node.format(), LEASE_FORMAT);

            *cluster.context.old_member.lock() = Some(old);
            let refused = node.raise_format(BINARY_FORMAT).await;
            assert!(
                matches!(refused, Err(ServiceError::MembersTooOldForFormat5(_))),
                "{refused:?}"
            );
            *cluster.context.old_member.lock() = None;
            node.raise_format(BINARY_FORMAT).await.unwrap();
            assert_eq!(node.format(), BINARY_FORMAT);
        });
    }
}
