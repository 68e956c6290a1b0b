//! Calls to a busy cluster take no more round trips than they need.

use std::time::Duration;

use conclave_tests::Cluster;
use conclave_tests::etcd::ServedCluster;
use conclave_tests::faults::links::measure_round_trip;
use conclave_tests::load::latency::{BUSY_CLIENTS, LatencyLoad, TimedCall};
use conclave_tests::report::measured;
use conclave_tests::spread::Spread;

const DISTANCE: Duration = Duration::from_millis(100);

#[tokio::test]
async fn reads_puts_and_free_locks_take_one_round_trip() {
    let nodes = Cluster::builder().args(&["-round-trip", "100ms"]).links();
    let (served, round_trip) = tokio::join!(
        ServedCluster::start(nodes.alone()),
        measure_round_trip(DISTANCE)
    );
    let round_trip = round_trip.expect("an echo");
    let leader = served.cluster.leader().await;
    let follower = served.cluster.followers().await[0];
    served.cluster.links().set_distance(DISTANCE);
    let mut too_slow = Vec::new();
    for (call, node, limit) in [
        (TimedCall::NativeGet("consistent"), follower, 1.5),
        (TimedCall::EtcdGetBesidePuts, follower, 1.5),
        // A put that waits up to 50 ms for the batch before it makes this 1.25.
        (TimedCall::NativePut, leader, 1.2),
        // A lock that also reads its queue makes this three.
        (TimedCall::EtcdLockAndUnlock, leader, 2.8),
    ] {
        let load = LatencyLoad {
            call,
            clients: BUSY_CLIENTS,
            mean_pause: DISTANCE,
            length: Duration::from_secs(1),
        };
        let median = Spread::of(load.run(&served.apis(), node).await).percentile(50);
        let round_trips = median.div_duration_f64(round_trip);
        let report = format!("{call:?} took {round_trips:.2} round trips; the limit is {limit}");
        measured(&report);
        if round_trips >= limit {
            too_slow.push(report);
        }
    }
    assert!(too_slow.is_empty(), "{too_slow:#?}");
    served.cluster.assert_converged().await;
}
