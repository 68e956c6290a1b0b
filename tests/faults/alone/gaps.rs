//! How long writes pause when the leader is killed.
//!
//! CI kills 8 leaders; `CONCLAVE_TEST_TIER=full` kills 200. If `CONCLAVE_EARLIER_BIN` names an older
//! Conclave binary, the test measures that binary too and compares the median pauses.

use std::path::Path;
use std::time::Duration;

use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::report::measured;
use conclave_tests::settings::{self, by_tier, rounds};
use conclave_tests::spread::Spread;
use conclave_tests::{Cluster, Writers};

/// Limit for the 99th percentile of the write pause.
const PAUSE: Duration = Duration::from_secs(3);
/// Limit for the median pause, relative to that of the earlier server.
const RELATIVE_PAUSE: f64 = 1.1;
/// Acknowledged writes of each client before and after a kill.
const AROUND: u64 = 20;

#[tokio::test]
async fn writes_pause_only_briefly_when_the_leader_is_killed() {
    let pauses = measure_pauses(None).await;
    measured(&format!(
        "writes paused after {} kills of the leader: {pauses}",
        pauses.count()
    ));
    assert!(pauses.percentile(99) <= PAUSE, "{pauses:?}");
    assert_brief(&pauses);
    if let Some(earlier) = settings::earlier_binary() {
        let before = measure_pauses(Some(&earlier)).await;
        let ratio = pauses
            .percentile(50)
            .div_duration_f64(before.percentile(50));
        measured(&format!(
            "the median pause is {ratio:.2} times that of the earlier server: {before}"
        ));
        assert!(ratio <= RELATIVE_PAUSE, "{pauses:?}, {before:?}");
    }
}

/// Checks the pauses of a campaign at full length, which has the machine alone.
pub(crate) fn assert_brief(pauses: &Spread) {
    let is_brief = pauses.percentile(50) <= Duration::from_secs(1)
        && pauses.percentile(99) <= PAUSE
        && pauses.longest() <= Duration::from_secs(5);
    assert!(is_brief || !settings::is_full(), "{pauses}");
}

async fn measure_pauses(binary: Option<&Path>) -> Spread {
    let mut cluster = Cluster::builder().binary(binary).alone().start().await;
    let mut pauses = Vec::new();
    let mut kept = None;
    for _ in 0..rounds(by_tier(3, 8), 200) {
        let mut addresses = cluster.addresses();
        // One client per node measures its own write pause; the longest counts.
        let mut clients = Vec::new();
        for _ in 0..addresses.len() {
            clients.push(Writers::start(&addresses, 1));
            addresses.rotate_left(1);
        }
        acknowledged(&clients).await;
        let leader = cluster.leader().await;
        cluster[leader].kill();
        acknowledged(&clients).await;
        let mut longest = Duration::ZERO;
        for client in clients {
            let history = client.stop().await;
            longest = longest.max(history.longest_pause());
            match &mut kept {
                None => kept = Some(history),
                Some(all) => all.extend(history),
            }
        }
        pauses.push(longest);
        cluster[leader].start().await;
        cluster.assert_converged().await;
    }
    kept.expect("a round")
        .assert_kept(&cluster[0], "consistent")
        .await;
    Spread::of(pauses)
}

async fn acknowledged(clients: &[Writers]) {
    for client in clients {
        client.wait_acknowledged(AROUND, RECOVERED_WITHIN).await;
    }
}
