//! A frozen follower costs a command almost nothing.

use std::time::{Duration, Instant};

use conclave_tests::Cluster;
use conclave_tests::report::measured;
use conclave_tests::tools::run;

const LIMIT: Duration = Duration::from_millis(300);

/// Returns the shortest time of five runs, because other programs only add to it.
async fn time_of(cluster: &Cluster, addresses: &str, line: &str) -> Duration {
    let line = format!("-a {addresses} {line}");
    let mut shortest = Duration::MAX;
    for _ in 0..5 {
        let began = Instant::now();
        run(cluster.folder(), &Vec::from_iter(line.split(' ')), 0).await;
        shortest = shortest.min(began.elapsed());
    }
    measured(&format!("`{line}` took {shortest:.0?}"));
    shortest
}

#[tokio::test]
async fn commands_do_not_wait_for_a_frozen_follower() {
    let cluster = Cluster::start().await;
    let (leader, followers) = (cluster.leader().await, cluster.followers().await);
    let all = cluster.addresses_of(&[followers[0], leader, followers[1]]);
    cluster[followers[0]].pause();
    for line in ["put a 1", "get a", "lock job -- true"] {
        let took = time_of(&cluster, &all.join(","), line).await;
        assert!(took < LIMIT, "{line}: {took:?}");
    }

    let took = time_of(&cluster, &all[1], "lock job -- true").await;
    assert!(took < LIMIT, "with one address: {took:?}");
    let line = format!("-a {} lock job -- printenv CONCLAVE_ADDR", all[1]);
    let exit = run(cluster.folder(), &Vec::from_iter(line.split(' ')), 0).await;
    assert_eq!(exit.stdout.trim_end(), all[1..].join(","));
    cluster[followers[0]].resume();
}
