//! Tokens and permissions. The tests use loopback, where a secured node needs no TLS.

use conclave_tests::etcd::{JsonClient, ServedCluster};
use conclave_tests::secured::secret_at;
use conclave_tests::{Client, Cluster, Request};
use serde_json::{Value, json};

use super::{base64, below, pair, put, with};

const DENIED: (u64, &str) = (7, "etcdserver: permission denied");

pub(super) async fn secured() -> ServedCluster {
    ServedCluster::start(Cluster::builder().nodes(1).secured()).await
}

/// Returns a new token, such as that of `jobs write:jobs/`.
pub(super) fn token(served: &ServedCluster, description: &str) -> String {
    let secret = secret_at(&served.cluster[0].http_address()).expect("a secret");
    secret.token(&format!("create {description}"))
}

pub(super) fn client(served: &ServedCluster, description: &str) -> JsonClient {
    served
        .client(0)
        .header("Authorization", &token(served, description))
}

#[tokio::test]
async fn every_call_but_the_login_needs_a_token() {
    let served = secured().await;
    let calls = "kv/range kv/put kv/deleterange kv/txn kv/compaction watch lease/grant lease/keepalive lease/revoke \
                 lease/timetolive lease/leases cluster/member/list maintenance/status maintenance/alarm \
                 maintenance/defragment maintenance/snapshot maintenance/transfer-leadership auth/status lock/lock \
                 lock/unlock election/campaign election/proclaim election/resign election/leader election/observe";
    for call in calls.split(' ') {
        served
            .client(0)
            .refused(call, &pair("k", "v"), (3, "etcdserver: user name is empty"))
            .await;
        let mut forged = served.client(0).header("token", "conclave_x.y");
        forged
            .refused(
                call,
                &pair("k", "v"),
                (16, "etcdserver: invalid auth token"),
            )
            .await;
    }
    let version = Client::new(&served.addresses[0])
        .send(&Request::get("/version"))
        .await;
    version.unwrap().expect_status(200);
    let password = token(&served, "jobs write:jobs/");
    let login = |name| json!({"name": name, "password": password});
    let wrong = (
        3,
        "etcdserver: authentication failed, invalid user ID or password",
    );
    served
        .client(0)
        .refused(
            "auth/authenticate",
            &json!({"name": "jobs", "password": "x"}),
            wrong,
        )
        .await;
    for name in ["jobs", "root", "App_1"] {
        let answer = served.client(0).ok("auth/authenticate", &login(name)).await;
        assert_eq!(answer["token"], password);
    }
    put(
        &mut served
            .client(0)
            .header("token", &format!("Bearer {password}")),
        "jobs/1",
        "",
    )
    .await;
    let history = served.cluster[0]
        .get("/api/keys/jobs/1?history=true")
        .await
        .json();
    assert_eq!(history["versions"][0]["client"], "jobs");
    served.cluster[0]
        .wait_logs(&["audit: refused as unauthenticated", "/v3/kv/range"])
        .await;
}

#[tokio::test]
async fn the_audit_log_names_the_key_of_each_refused_write() {
    let served = secured().await;
    let mut jobs = client(&served, "jobs write:jobs/");
    for key in ["prod/a", "prod/b"] {
        jobs.refused("kv/put", &pair(key, "v"), DENIED).await;
        let field = format!(" key={key:?}");
        served.cluster[0].wait_logs(&[&field]).await;
    }
}

#[tokio::test]
async fn a_token_may_stand_in_the_metadata_headers_of_the_json_gateway() {
    let served = secured().await;
    let password = token(&served, "jobs write:jobs/");
    for name in ["Grpc-Metadata-Token", "Grpc-Metadata-Authorization"] {
        let mut jobs = served.client(0).header(name, &password);
        put(&mut jobs, "jobs/1", "").await;
        jobs.refused("kv/put", &pair("other", ""), DENIED).await;
        let watch = json!({"create_request": below("jobs/")});
        let created = jobs.stream("watch", &[watch]).await.next().await;
        assert_eq!(created["created"], true, "{created}");

        // Neither a proxy's password nor a client's leftover hides the token.
        for (plain, prefixed) in [("Basic eDp5", &*password), (&*password, "old.7")] {
            let both = served.client(0).header("Authorization", plain);
            put(&mut both.header(name, prefixed), "jobs/1", "").await;
        }

        let mut forged = served.client(0).header(name, "conclave_x.y");
        forged
            .refused("kv/range", &below("jobs/"), (16, "invalid auth token"))
            .await;
    }
}

#[tokio::test]
async fn spans_and_all_branches_must_lie_within_a_permitted_prefix() {
    let served = secured().await;
    let mut jobs = client(&served, "jobs write:jobs/ read:shared/");
    let span = |start: &str, end: &str| json!({"key": base64(start), "range_end": base64(end)});
    let unreached = |op: Value| json!({"failure": [{"request_txn": {"failure": [op]}}]});
    jobs.ok("kv/range", &span("shared/x\0", "shared0")).await;
    jobs.ok(
        "kv/txn",
        &unreached(json!({"request_delete_range": below("jobs/")})),
    )
    .await;
    let refused = [
        ("kv/range", span("jobs/", "jobs1")),
        ("kv/range", span("jobs/", "\0")),
        ("kv/range", span("jobs/", "shared0")),
        ("kv/put", pair("shared/1", "")),
        ("kv/deleterange", span("jobs", "jobs0")),
        ("kv/txn", json!({"compare": [{"key": base64("other")}]})),
        (
            "kv/txn",
            unreached(json!({"request_put": pair("other", "")})),
        ),
        (
            "kv/txn",
            unreached(json!({"request_range": below("other/")})),
        ),
        ("kv/compaction", json!({"revision": 1})),
    ];
    for (call, body) in refused {
        jobs.refused(call, &body, DENIED).await;
    }
    let mut stream = jobs
        .stream("watch", &[json!({"create_request": below("other/")})])
        .await;
    assert!(
        stream.next().await["cancel_reason"]
            .as_str()
            .unwrap()
            .ends_with(DENIED.1)
    );
    let mut writer = client(&served, "writer write:");
    writer
        .refused("kv/deleterange", &span("a", "d"), DENIED)
        .await;
    writer
        .refused("kv/put", &pair("conclave/revoked/jobs", ""), DENIED)
        .await;
    writer.ok("kv/deleterange", &span("a", "c")).await;
    writer.ok("kv/compaction", &json!({"revision": 1})).await;
}

#[tokio::test]
async fn a_lease_belongs_to_its_token() {
    let served = secured().await;
    let (mut owner, mut other) = (
        client(&served, "owner write:a/"),
        client(&served, "other write:a/"),
    );
    client(&served, "reader read:")
        .refused("lease/grant", &json!({"TTL": 60}), DENIED)
        .await;
    let lease = json!({"ID": owner.ok("lease/grant", &json!({"TTL": 60})).await["ID"]});
    other.refused("lease/revoke", &lease, DENIED).await;
    other
        .refused(
            "lease/timetolive",
            &with(&lease, &json!({"keys": true})),
            DENIED,
        )
        .await;
    let mut renewals = other
        .stream("lease/keepalive", std::slice::from_ref(&lease))
        .await;
    assert_eq!(renewals.next().await["error"]["grpc_code"], 7);
    assert_eq!(
        other.ok("lease/timetolive", &lease).await["grantedTTL"],
        "60"
    );
    client(&served, "boss admin")
        .ok("lease/revoke", &lease)
        .await;
}

#[tokio::test]
async fn a_revocation_ends_streams_and_later_calls() {
    let served = secured().await;
    let mut jobs = client(&served, "jobs write:jobs/");
    let mut stream = jobs
        .stream("watch", &[json!({"create_request": below("jobs/")})])
        .await;
    assert_eq!(stream.next().await["created"], true);
    put(
        &mut client(&served, "boss admin"),
        "conclave/revoked/jobs",
        "",
    )
    .await;
    assert_eq!(stream.next().await["error"]["grpc_code"], 16);
    jobs.refused("kv/range", &below("jobs/"), (16, "invalid auth token"))
        .await;
}

#[tokio::test]
async fn no_stream_gets_a_change_that_follows_its_revocation() {
    let served = secured().await;
    let mut admin = client(&served, "boss admin");
    let leaked = client(&served, "leaked read:db/");
    put(&mut admin, "db/password", "old").await;
    let mut streams = Vec::new();
    for (call, request) in [
        ("watch", json!({"create_request": below("db/")})),
        ("election/observe", json!({"name": base64("db")})),
    ] {
        let mut stream = leaked.stream(call, &[request]).await;
        assert!(stream.next().await["header"].is_object());
        streams.push(stream);
    }
    put(&mut admin, "conclave/revoked/leaked", "").await;
    put(&mut admin, "db/password", "new").await;
    for mut stream in streams {
        let next = stream.next().await;
        assert_eq!(next["error"]["grpc_code"], 16, "{next}");
    }
}

#[tokio::test]
async fn the_log_and_a_metric_name_a_token_in_use_before_it_expires() {
    let served = secured().await;
    let disarm = json!({"action": "DEACTIVATE", "alarm": "NOSPACE"});
    for description in ["soon read:a/ -ttl 73h", "lasting status"] {
        client(&served, description)
            .ok("maintenance/alarm", &disarm)
            .await;
    }
    let node = &served.cluster[0];
    node.wait_logs(&["WARN", "expires in 3d", "token=soon", "read:a/"])
        .await;
    node.wait_logs(&["never expires", "token=lasting"]).await;
    let metrics = node.get("/metrics").await.text();
    assert!(
        metrics.contains(r#"conclave_token_expiry_seconds{name="soon"} 262"#),
        "{metrics}"
    );
    assert!(!metrics.contains("lasting"), "{metrics}");
}
