//! A change reaches every member, both ports and open streams within five seconds.

use std::time::{Duration, Instant};

use conclave_tests::api::tokens::TokenShell;
use conclave_tests::api::tokens::WriteVerdict::{Allowed, Forbidden, Unauthenticated};
use conclave_tests::api::watch::{changes, is_change, open};
use conclave_tests::etcd::JsonStream;
use conclave_tests::etcd::json::encode;
use conclave_tests::sse::EventStream;
use conclave_tests::{Cluster, Request};
use serde_json::json;

const PROMISED: Duration = Duration::from_secs(5);

/// A watch of one key on each port of a node.
struct Watches {
    native: EventStream,
    etcd: JsonStream,
}

impl Watches {
    async fn open(shell: &TokenShell, node: usize, token: &str, key: &str) -> Self {
        let request = Request::get(&format!("/api/events?prefix={key}")).token(token);
        let native = open(shell.node(node), &request).await;
        let watch = json!({"create_request": {"key": encode(key.as_bytes())}});
        let mut etcd = shell.etcd(node, token).stream("watch", &[watch]).await;
        assert_eq!(etcd.next().await["created"], true);
        Self { native, etcd }
    }

    async fn on_all_nodes(shell: &TokenShell, token: &str, key: &str) -> Vec<Self> {
        let mut all = Vec::new();
        for node in 0..shell.served.addresses.len() {
            all.push(Self::open(shell, node, token, key).await);
        }
        all
    }

    /// Checks that both watches end without an event, and in time.
    async fn assert_end(mut self, changed: Instant) {
        let (events, _) = self.native.ended_within(PROMISED).await.expect("an end");
        assert!(!events.iter().any(is_change), "{events:?}");
        let last = self.etcd.next().await;
        assert!(
            last["error"].is_object() || last["canceled"] == true,
            "{last}"
        );
        assert!(changed.elapsed() < PROMISED, "{:?}", changed.elapsed());
    }

    /// An etcd stream can have many watches, so its client is told to open it again.
    async fn assert_continue(mut self) {
        changes(&mut self.native, 1).await;
        let last = self.etcd.next().await;
        assert_eq!(last["error"]["grpc_code"], 14, "{last}");
    }
}

#[tokio::test]
async fn a_narrowed_token_loses_only_its_old_rights_on_every_member() {
    let shell = TokenShell::start(Cluster::builder()).await;
    let token = shell.record("app write:kept/ write:lost/ lock:job").await;
    for node in 0..3 {
        assert_eq!(shell.write(node, &token, "lost/first").await, Allowed);
    }
    let kept = Watches::on_all_nodes(&shell, &token, "kept/a").await;
    let busy = Watches::on_all_nodes(&shell, &token, "lost/busy").await;
    let idle = Watches::on_all_nodes(&shell, &token, "lost/idle").await;
    let claim = Request::get("/api/locks/job").token(&token);
    let mut holder = EventStream::expect_open(&shell.node(1).http_address(), &claim).await;
    holder.expect("granted", PROMISED).await;

    shell
        .says("token set app write:kept/", 0, "every member")
        .await;
    let changed = Instant::now();
    shell
        .node(0)
        .put("/api/keys/lost/busy", "")
        .await
        .expect_status(201);
    for watches in busy.into_iter().chain(idle) {
        watches.assert_end(changed).await;
    }
    holder.ended_within(PROMISED).await.unwrap();
    for node in 0..3 {
        assert_eq!(shell.write(node, &token, "lost/first").await, Forbidden);
        assert_eq!(shell.write(node, &token, "kept/a").await, Allowed);
    }
    for watches in kept {
        watches.assert_continue().await;
    }
    let again = ["kept/a", "lost/busy"]
        .map(|key| json!({"create_request": {"key": encode(key.as_bytes())}}));
    let mut reopened = shell.etcd(2, &token).stream("watch", &again).await;
    for is_refused in [false, true] {
        assert_eq!(reopened.next().await["canceled"] == true, is_refused);
    }
}

#[tokio::test]
async fn a_replaced_token_ends_on_every_member() {
    let shell = TokenShell::start(Cluster::builder()).await;
    // The first replacement ends an offline token, and the second a recorded one.
    let mut old = shell.offline("app write:").await;
    for key in ["first", "second"] {
        let watched = Watches::on_all_nodes(&shell, &old, key).await;
        let new = shell.record("app write: --replace").await;
        let changed = Instant::now();
        for node in 0..3 {
            assert_eq!(shell.write(node, &new, key).await, Allowed);
            assert_eq!(shell.write(node, &old, key).await, Unauthenticated);
        }
        for watches in watched {
            watches.assert_end(changed).await;
        }
        old = new;
    }
}

#[tokio::test]
async fn the_idle_streams_of_a_deleted_token_end() {
    let shell = TokenShell::single().await;
    let token = shell.record("app read:").await;
    let watches = Watches::open(&shell, 0, &token, "a").await;
    shell.run("token delete app", 0).await;
    watches.assert_end(Instant::now()).await;
}
