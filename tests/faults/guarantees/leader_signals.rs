//! Probes, statuses, metrics, alerts and streams agree with whether a write through the node works.

use std::process::Stdio;
use std::time::Duration;

use conclave_tests::api::metrics::scrape;
use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::etcd::ServedCluster;
use conclave_tests::report::skipped;
use conclave_tests::secured::secret_at;
use conclave_tests::sse::{Event, EventStream, SseItem, SseResponse};
use conclave_tests::wait::keep_fault_for;
use conclave_tests::{Client, Cluster, Ports, Request, wait_for};
use futures::future::{join, join_all};
use serde_json::json;
use tokio::process::{Child, Command};

const NODES: usize = 5;
const MATCHED_WITHIN: Duration = Duration::from_secs(10);
/// A probe fails without an answer in this time. The etcd port of a suspended node holds its calls.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
/// Sixty probes run at once, and must leave the nodes time to work.
const PROBE_PAUSE: Duration = Duration::from_millis(300);
const STREAM: &str = "/api/events?types=put&require_leader=false";
const STRICT_STREAM: &str = "/api/events?types=put";

struct MonitoredCluster {
    served: ServedCluster,
    /// Has only the permission `status`.
    token: String,
    prometheus: String,
    _process: Child,
}

impl MonitoredCluster {
    /// Returns `None` without Prometheus.
    async fn start() -> Option<Self> {
        let served = ServedCluster::start(Cluster::builder().nodes(NODES).links().secured()).await;
        let secret = secret_at(&served.cluster[0].http_address()).expect("a secret");
        let token = secret.token("create monitor status");
        let config = json!({
            "global": {"scrape_interval": "1s", "evaluation_interval": "500ms"},
            "rule_files": [concat!(env!("CARGO_MANIFEST_DIR"), "/../packaging/alerts.yml")],
            "scrape_configs": [{
                "job_name": "conclave",
                "authorization": {"credentials": token},
                "static_configs": [{"targets": served.cluster.addresses()}],
            }],
        });
        let folder = served.cluster.folder();
        std::fs::write(folder.join("prometheus.yml"), config.to_string()).expect("a written file");
        let prometheus = format!("127.0.0.1:{}", Ports::reserve().http);
        let _process = Command::new("prometheus")
            .args(["--config.file=prometheus.yml", "--storage.tsdb.path=series"])
            .args(["--web.listen-address", &prometheus])
            .current_dir(folder)
            .stderr(Stdio::null())
            .kill_on_drop(true)
            .spawn()
            .ok()?;
        Some(Self {
            served,
            token,
            prometheus,
            _process,
        })
    }

    /// Returns each signal's address and request, and a text that only a working node's answer has.
    fn signals(&self, node: usize) -> Vec<(String, Request, &'static str)> {
        let http = self.served.cluster[node].http_address();
        let get = |target, text| (http.clone(), Request::get(target), text);
        let etcd = |request: Request, text| {
            (
                self.served.addresses[node].clone(),
                request.token(&self.token),
                text,
            )
        };
        let instance = format!("%7Binstance=%22{http}%22");
        let no_alert = format!(
            "/api/v1/query?query=up{instance}%7D+unless+on()+ALERTS{instance},alertname=%22ConclaveNodeNotReady%22%7D"
        );
        vec![
            (
                http.clone(),
                Request::put("/api/keys/probe", "1"),
                "status 20",
            ),
            get("/readyz", "status 200"),
            get("/api/status", r#""leader":"node"#),
            get("/api/cluster", r#"200 {"leader":"node"#),
            get("/api/info", r#""leader":{"id""#),
            get("/metrics", "\nconclave_raft_has_leader 1"),
            get("/metrics", "\netcd_server_has_leader 1"),
            get("/metrics", "\nconclave_ready 1"),
            etcd(Request::get("/health"), "status 200"),
            etcd(Request::get("/readyz"), "status 200"),
            etcd(
                Request::post("/v3/maintenance/status", "{}"),
                r#""leader":""#,
            ),
            // `etcdctl endpoint health` reads the key `health`, and takes this refusal as healthy.
            etcd(
                Request::post("/v3/kv/range", r#"{"key":"aGVhbHRo"}"#),
                "permission denied",
            ),
            (self.prometheus.clone(), Request::get(&no_alert), "instance"),
        ]
    }

    /// Waits until each signal of `nodes` fails if the node is in `failing`, and passes otherwise.
    async fn wait_signals(&self, nodes: &[usize], failing: &[usize], limit: Duration) {
        let signals = nodes
            .iter()
            .flat_map(|&node| self.signals(node).into_iter().map(move |it| (node, it)));
        join_all(signals.map(async |(node, (address, request, text))| {
            let what = format!("{text:?} in {request} on node{node}, while {failing:?} fail");
            let mut client = Client::new(address).with_timeout(PROBE_TIMEOUT);
            wait_for(&what, limit, async || {
                keep_fault_for(PROBE_PAUSE).await;
                let answer = client.send(&request).await;
                let answer = answer.map_or(String::new(), |it| {
                    format!("status {} {}", it.status, it.text())
                });
                (answer.contains(text) != failing.contains(&node))
                    .then_some(())
                    .ok_or(answer)
            })
            .await;
        }))
        .await;
    }

    async fn open(&self, node: usize, target: &str) -> EventStream {
        let node = &self.served.cluster[node];
        let mut stream =
            EventStream::expect_open(&node.http_address(), &Request::get(target)).await;
        let hello = stream.expect("hello", MATCHED_WITHIN).await.json();
        assert_eq!(hello["cluster_id"], node.status().await["cluster_id"]);
        stream
    }

    /// Causes a fault, and checks the signals of all nodes, and the streams of the last failing one.
    /// Returns that node's stream with `require_leader=false`.
    async fn check(&self, failing: &[usize], fault: impl AsyncFnOnce()) -> EventStream {
        let node = *failing.last().expect("a failing node");
        let mut plain = self.open(node, STREAM).await;
        let mut strict = self.open(node, STRICT_STREAM).await;
        let secret = secret_at(plain.address()).expect("a secret");
        let etcd = self
            .served
            .client(node)
            .header("token", &secret.token("create watcher read:"));
        let etcd = etcd.header("Grpc-Metadata-hasleader", "true");
        let mut etcd = etcd
            .stream("watch", &[json!({"create_request": {"key": "YQ=="}})])
            .await;
        assert_eq!(etcd.next().await["created"], true);

        fault().await;
        let streams = async {
            while let SseItem::Event(event) = plain.next(MATCHED_WITHIN).await
                && event.json()["no_leader"] != true
            {}
            while !matches!(strict.next(MATCHED_WITHIN).await, SseItem::End(_)) {}
            assert_eq!(
                etcd.next().await["error"]["message"],
                "etcdserver: no leader"
            );
        };
        let streams = tokio::time::timeout(MATCHED_WITHIN, streams);
        let (streams, ()) =
            join(streams, self.wait_signals(failing, failing, MATCHED_WITHIN)).await;
        streams.expect("the streams report the lost leader");
        self.assert_refuses_strict_streams(node).await;
        let working: Vec<_> = (0..NODES).filter(|it| !failing.contains(it)).collect();
        self.wait_signals(&working, failing, MATCHED_WITHIN).await;
        plain
    }

    async fn assert_refuses_strict_streams(&self, node: usize) {
        let address = self.served.cluster[node].http_address();
        for target in [STRICT_STREAM, "/api/keys/a?stream=true&require_leader=true"] {
            match EventStream::open(&address, &Request::get(target))
                .await
                .expect("a response")
            {
                SseResponse::Refused(response) => assert_eq!(response.status, 503),
                SseResponse::Stream(_) => panic!("node{node} has opened {target}"),
            }
        }
    }

    /// Separates each group from all other nodes for a time.
    async fn check_partition(&self, groups: &[&[usize]]) {
        let links = self.served.cluster.links();
        let all: Vec<_> = (0..NODES).collect();
        let failing = groups.concat();
        let split = async || {
            for group in groups {
                let rest: Vec<_> = (0..NODES).filter(|it| !group.contains(it)).collect();
                links.partition(group, &rest);
            }
        };
        let mut stream = self.check(&failing, split).await;
        let node = &self.served.cluster[failing[0]];
        node.get("/livez").await.expect_status(200);
        node.get("/readyz?level=stale").await.expect_status(200);
        // A browser connects again only after a 200.
        let browser = Request::get(STRICT_STREAM).header("Accept", "text/event-stream");
        let body = node.send(&browser).await.expect_status(200).text();
        assert!(!body.contains("hello"), "{body}");

        links.heal();
        self.wait_signals(&all, &[], RECOVERED_WITHIN).await;
        let is_healthy = |it: &Event| it.json() == json!({"revision": it.json()["revision"]});
        stream
            .expect_until("a healthy progress", MATCHED_WITHIN, is_healthy)
            .await;
    }

    /// Returns all nodes, the leader first.
    async fn by_role(&self) -> [usize; NODES] {
        let leader = self.served.cluster.leader().await;
        std::array::from_fn(|offset| (leader + offset) % NODES)
    }
}

#[tokio::test]
async fn every_signal_matches_whether_a_write_works() {
    let Some(mut monitored) = MonitoredCluster::start().await else {
        return skipped("needs prometheus");
    };
    let nodes = monitored.by_role().await;
    monitored
        .wait_signals(&nodes, &[], 2 * RECOVERED_WITHIN)
        .await;
    monitored.check_partition(&[&nodes[1..2]]).await;

    let nodes = monitored.by_role().await;
    let mut survivor = monitored.open(nodes[1], STRICT_STREAM).await;
    monitored.check_partition(&[&nodes[..1]]).await;
    monitored.served.cluster[nodes[1]]
        .put("/api/keys/later", "1")
        .await;
    survivor
        .expect_until("a write after the election", MATCHED_WITHIN, |it| {
            it.json()["key"] == "later"
        })
        .await;

    let nodes = monitored.by_role().await;
    monitored.check_partition(&[&nodes[..2]]).await;
    let nodes = monitored.by_role().await;
    monitored
        .check_partition(&[&nodes[4..], &nodes[2..4], &nodes[..2]])
        .await;

    let remove = async || {
        let removed = monitored.served.cluster[1]
            .delete("/api/cluster/members/node4")
            .await;
        removed.expect_status(200);
    };
    monitored.check(&[4], remove).await;

    // A first node without its directory founds a second cluster, and is suspended.
    let ServedCluster { cluster, addresses } = &mut monitored.served;
    cluster.wipe(0, &[]);
    cluster[0].add_args(["-etcd-addr", &addresses[0]]);
    cluster[0].spawn();
    wait_for("a suspended node", RECOVERED_WITHIN, async || {
        let status = cluster[0].try_status().await?;
        let is_suspended = status["suspended"].is_string() && status["raft_leader"] == "node0";
        is_suspended.then_some(()).ok_or(status.to_string())
    })
    .await;
    monitored.wait_signals(&[0, 1], &[0], MATCHED_WITHIN).await;
    monitored.assert_refuses_strict_streams(0).await;
}

#[tokio::test]
async fn a_write_whose_client_gives_up_is_counted() {
    let cluster = Cluster::builder().links().start().await;
    let follower = cluster.followers().await[0];
    let count = async || {
        scrape(&cluster[follower])
            .await
            .value("conclave_abandoned_writes_total")
    };
    cluster[follower]
        .put("/api/keys/a", "1")
        .await
        .expect_status(201);
    assert!(count().await < 1.0);
    cluster
        .links()
        .largest(follower, cluster.leader().await, Some(1_400));
    let mut client = cluster[follower]
        .client()
        .with_timeout(Duration::from_secs(2));
    let answer = client
        .send(&Request::put("/api/keys/a", "x".repeat(50_000)))
        .await;
    assert!(answer.is_err(), "{answer:?}");
    drop(client);
    wait_for("an abandoned write", MATCHED_WITHIN, async || {
        (count().await > 0.0).then_some(()).ok_or_else(String::new)
    })
    .await;
}

#[tokio::test]
async fn a_stream_ends_on_a_follower_that_gets_heartbeats_but_no_entries() {
    let cluster = Cluster::builder().links().start().await;
    let leader = cluster.leader().await;
    let follower = cluster.followers().await[0];
    let mut stream = EventStream::expect_open(
        &cluster[follower].http_address(),
        &Request::get(STRICT_STREAM),
    )
    .await;
    cluster.links().largest(leader, follower, Some(1_400));
    cluster[leader]
        .put("/api/keys/a", &"x".repeat(50_000))
        .await
        .expect_status(201);
    stream
        .expect_until("a lost leader", 2 * RECOVERED_WITHIN, |it| {
            it.json()["no_leader"] == true
        })
        .await;
    assert!(matches!(stream.next(MATCHED_WITHIN).await, SseItem::End(_)));
}
