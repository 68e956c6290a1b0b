//! Many clients increment one counter while nodes are killed. Each number is handed out exactly once.
//!
//! There are ten kills; with `CONCLAVE_TEST_TIER=full`, a hundred.

use std::time::Duration;

use conclave_tests::load::increments::{CounterMethod, CounterPlan, Increments};
use conclave_tests::report::measured;
use conclave_tests::{Cluster, settings};

const CLIENTS: usize = 64;
/// The increments before each kill, and while the node is down.
const STEP: u64 = 2_000;
const COUNTED_WITHIN: Duration = Duration::from_secs(60);

#[tokio::test]
async fn sixty_four_clients_get_each_number_once_through_ten_kills() {
    let mut cluster = Cluster::start().await;
    let plan = CounterPlan {
        seed: settings::seed(),
        prefix: "counter/".to_owned(),
        clients: CLIENTS,
        counters: 1,
        increments: u64::MAX,
        method: CounterMethod::Add,
    };
    let increments = Increments::start(&cluster.addresses(), plan);
    let kills = settings::rounds(10, 100);
    for kill in 0..kills {
        increments.wait_more(STEP, COUNTED_WITHIN).await;
        let node = if kill % 3 == 2 {
            cluster.followers().await[0]
        } else {
            cluster.leader().await
        };
        cluster[node].kill();
        increments.wait_more(STEP, COUNTED_WITHIN).await;
        cluster[node].start().await;
    }
    let tally = increments.stop(COUNTED_WITHIN).await;
    cluster.assert_converged().await;
    for node in cluster.nodes() {
        tally.assert_counted_once(node).await;
    }
    assert!(tally.replays > 0, "no kill has hit an applied increment");
    measured(&format!(
        "{CLIENTS} clients, {kills} kills: each of {} numbers once; {} unknown outcomes, {} replays",
        tally.successes(),
        tally.unclear,
        tally.replays
    ));
}
