//! Rolling upgrade under load from an earlier commit's server. No acknowledged write is lost,
//! consistent reads stay correct, and a node can go back. Leadership is
//! transferred in each direction while versions are mixed.
//!
//! `CONCLAVE_EARLIER_BIN` names the earlier server; `cargo xtask rolling COMMIT` builds one and runs
//! this test. Without it, the server under test is restarted once to itself, which tests the
//! restarts but no upgrade. `CONCLAVE_TEST_SEED` replays a random order.

use std::path::Path;
use std::time::Duration;

use conclave_tests::api::leases::assert_format;
use conclave_tests::campaign::Campaign;
use conclave_tests::cluster::node::READY_WITHIN;
use conclave_tests::cluster::run::run_node;
use conclave_tests::cluster::{Builder, RECOVERED_WITHIN};
use conclave_tests::linearizability::{self, SearchLimits};
use conclave_tests::load::writers::WriteLog;
use conclave_tests::report::measured;
use conclave_tests::secured::{TestSecret, secret_at};
use conclave_tests::{Cluster, Random, Request, TestNode, Writers, settings, wait_for};

const NODES: usize = 3;
pub(crate) const CLIENTS: usize = 3;
/// Writes that must be acknowledged after each restart, allowing for those in flight.
const BETWEEN: u64 = 20 + CLIENTS as u64;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RestartOrder {
    LeaderFirst,
    LeaderLast,
    Random,
}

impl RestartOrder {
    fn shown(self) -> &'static str {
        match self {
            Self::LeaderFirst => "the leader first",
            Self::LeaderLast => "the leader last",
            Self::Random => "in random order",
        }
    }

    /// Chooses the next node to restart from `left`.
    fn choose(self, left: &[usize], leader: usize, random: &mut Random) -> usize {
        let other = left.iter().copied().find(|node| *node != leader);
        match self {
            Self::LeaderFirst if left.contains(&leader) => leader,
            Self::LeaderFirst | Self::Random => left[random.below(left.len())],
            Self::LeaderLast => other.unwrap_or(leader),
        }
    }
}

pub(crate) async fn stop(node: &mut TestNode) {
    let status = node.stop().await;
    assert_eq!(status.code(), Some(0), "{}", node.log_tail());
}

pub(crate) async fn restart(cluster: &mut Cluster, node: usize, binary: Option<&Path>) {
    stop(&mut cluster[node]).await;
    cluster[node].set_binary(binary);
    cluster[node].start().await;
}

/// Waits until all nodes are voters, agree on a leader, and accept writes.
pub(crate) async fn settle(cluster: &Cluster, writers: &Writers) {
    cluster.wait_voters(NODES).await;
    writers.wait_acknowledged(BETWEEN, RECOVERED_WITHIN).await;
}

/// Makes `target` the leader. On a busy machine, another voter may win the election first.
pub(crate) async fn transfer(cluster: &Cluster, target: usize) {
    let name = cluster[target].name();
    let body = format!(r#"{{"to": "{name}"}}"#);
    wait_for("the transfer", RECOVERED_WITHIN, async || {
        let answer = cluster[target].post("/api/cluster/transfer", &body).await;
        match answer.status == 200 && cluster.leader().await == target {
            true => Ok(()),
            false => Err(format!("{answer:?}")),
        }
    })
    .await;
}

/// Upgrades all nodes, then downgrades and upgrades one node again, all under write load.
async fn roll(
    cluster: &mut Cluster,
    order: RestartOrder,
    earlier: Option<&Path>,
    random: &mut Random,
) -> WriteLog {
    let writers = Writers::start(&cluster.addresses(), CLIENTS);
    settle(cluster, &writers).await;
    let mut left: Vec<_> = (0..NODES).collect();
    while !left.is_empty() {
        let leader = cluster.leader().await;
        let node = order.choose(&left, leader, random);
        left.retain(|other| *other != node);
        restart(cluster, node, None).await;
        settle(cluster, &writers).await;
        if let [other, _] = left[..] {
            // To the earlier version, to this one, and back; then as before.
            let leader = cluster.leader().await;
            for target in [other, node, other, leader] {
                transfer(cluster, target).await;
                settle(cluster, &writers).await;
            }
        }
    }
    let node = random.below(NODES);
    for binary in [earlier, None] {
        restart(cluster, node, binary).await;
        settle(cluster, &writers).await;
    }
    writers.stop().await
}

/// Tokens that the earlier server made before the upgrade.
struct EarlierTokens {
    valid: String,
    revoked: String,
}

impl EarlierTokens {
    fn create(secret: &TestSecret, address: &str) -> Self {
        let valid = secret.token("create jobs write:jobs/ -ttl 1h");
        let revoked = secret.token("create leaked admin");
        let report = secret.token(&format!("revoke leaked -at {address}"));
        assert!(report.contains("leaked"), "{report}");
        Self { valid, revoked }
    }

    /// Checks that each token allows what it did before, and that the earlier server's secret still
    /// makes tokens.
    async fn assert_unchanged(&self, secret: &TestSecret, node: &TestNode) {
        let file = secret.file.to_string_lossy();
        let create = ["token", "create", "later", "write:", "-secret", &file];
        let later = run_node(&create, &[], READY_WITHIN).await.stdout;
        for (token, folder, status) in [
            (self.valid.as_str(), "jobs", 201),
            (&self.valid, "other", 403),
            (&self.revoked, "jobs", 401),
            (later.trim(), "other", 201),
        ] {
            let target = format!("/api/keys/{folder}/{}", node.name());
            let write = Request::put(&target, "1").token(token);
            node.send(&write).await.expect_status(status);
        }
    }
}

async fn loses_nothing(builder: Builder, order: RestartOrder, earlier: Option<&Path>) {
    let seed = settings::seed();
    let mut random = Random::new(seed);
    let mut cluster = builder.binary(earlier).start().await;
    let address = cluster[0].http_address();
    let secured =
        secret_at(&address).map(|secret| (EarlierTokens::create(&secret, &address), secret));
    let readers = Campaign::new(seed)
        .length(Duration::from_secs(10))
        .answers(1_500);
    let work = async |cluster: &mut Cluster| roll(cluster, order, earlier, &mut random).await;
    let (log, seen) = readers.during(&mut cluster, work).await;
    let checked = linearizability::check(&seen, SearchLimits::default());
    checked.assert_linearizable();
    for node in cluster.nodes() {
        log.assert_kept(node, "stale").await;
    }
    log.assert_kept(&cluster[0], "consistent").await;
    if let Some((tokens, secret)) = &secured {
        for node in cluster.nodes() {
            tokens.assert_unchanged(secret, node).await;
        }
    }
    let kind = secured.map_or("open", |_| "secured");
    let from = earlier.map_or("the same server", |_| "the earlier server");
    measured(&format!(
        "rolling restart from {from}, {kind}, {}: 0 of {} acknowledged writes lost, longest pause {} ms; the way \
         back works; {checked}",
        order.shown(),
        log.acknowledged(),
        log.longest_pause().as_millis()
    ));
}

/// Each version forms a cluster with the other, and then joins one as a new node.
async fn versions_discover_each_other(earlier: &Path) {
    let mut cluster = Cluster::builder().nodes(4).prepare().await;
    let environment = format!("rolling-{}", cluster[0].ports().http);
    for (index, node) in cluster.nodes_mut().iter_mut().enumerate() {
        node.set_binary((index % 2 == 0).then_some(earlier));
        node.add_args(["-discover", "mdns", "-env", &environment, "-expect", "2"]);
    }
    cluster[0].spawn();
    for last in 1..4 {
        cluster[last].spawn();
        let nodes: Vec<_> = (0..=last).collect();
        cluster.wait_formed(&nodes, READY_WITHIN).await;
    }
    measured("both versions find each other by multicast DNS");
}

/// Founders of both versions get the newest data format, whichever version coordinates the founding
/// or has the majority.
async fn versions_found_a_cluster(earlier: &Path) {
    for old in [&[0][..], &[2], &[0, 1], &[1, 2]] {
        let mut cluster = Cluster::builder().prepare().await;
        let list: Vec<_> = cluster.nodes().iter().map(|it| it.http_address()).collect();
        for (index, node) in cluster.nodes_mut().iter_mut().enumerate() {
            node.set_binary(old.contains(&index).then_some(earlier));
            node.add_args(["-cluster", &list.join(",")]);
            node.spawn();
        }
        cluster.wait_formed(&[0, 1, 2], READY_WITHIN).await;
        for node in cluster.nodes() {
            assert_format(node, 6).await;
        }
        cluster.assert_converged().await;
    }
}

/// The upgrade also gives each node a secret and `-securing`, and every node leads in each mixture.
/// Then one node goes back to the earlier server, as docs/security.md describes.
async fn securing_works_beside_open_nodes(earlier: &Path) {
    let mut cluster = Cluster::builder().binary(Some(earlier)).start().await;
    let file = cluster.folder().join("secret").display().to_string();
    run_node(&["secret", "create", &file], &[], READY_WITHIN).await;
    let writers = Writers::start(&cluster.addresses(), CLIENTS);
    for node in 0..NODES {
        cluster[node].add_args(["-secret", &file, "-securing"]);
        restart(&mut cluster, node, None).await;
        assert_eq!(cluster[node].status().await["security"], "securing");
        for target in 0..NODES {
            transfer(&cluster, target).await;
            settle(&cluster, &writers).await;
        }
    }
    for name in ["secret", "certificate"] {
        std::fs::remove_file(cluster[0].data_dir().join(name)).expect("the file exists");
    }
    let usual = cluster[0].usual_args();
    cluster[0].set_args(usual);
    restart(&mut cluster, 0, Some(earlier)).await;
    let log = writers.stop().await;
    for node in &cluster.nodes()[1..] {
        log.assert_kept(node, "consistent").await;
    }
    measured(&format!(
        "upgrade with -securing: 0 of {} acknowledged writes lost; the way back works",
        log.acknowledged()
    ));
}

#[tokio::test]
async fn a_rolling_restart_loses_nothing() {
    let earlier = settings::earlier_binary();
    let earlier = earlier.as_deref();
    if let Some(server) = earlier {
        crate::long::mixed_versions::each_version_leads(server).await;
        securing_works_beside_open_nodes(server).await;
        versions_found_a_cluster(server).await;
        versions_discover_each_other(server).await;
        for order in [
            RestartOrder::LeaderFirst,
            RestartOrder::LeaderLast,
            RestartOrder::Random,
        ] {
            loses_nothing(Cluster::builder(), order, earlier).await;
        }
    }
    loses_nothing(Cluster::builder().secured(), RestartOrder::Random, earlier).await;
}
