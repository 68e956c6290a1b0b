//! Calls that wait: their deadlines, and their response time. The clients here never cancel a call.

use conclave_tests::etcd::messages::create_watch;
use serde_json::json;

use super::locks::{reach, with_leases};
use super::{base64, pair};

const EXCEEDED: (u64, &str) = (4, "context deadline exceeded");

#[tokio::test]
async fn a_call_ends_at_its_deadline_and_leaves_the_queue() {
    let (served, mut client, grpc) = with_leases(&[1, 2]).await;
    let request = |lease: u64| json!({"name": base64("job"), "lease": lease});
    client.ok("lock/lock", &request(1)).await;
    let waiter = b"\0\0\0\0\x07\n\x03job\x10\x02".to_vec();
    for (path, message) in [
        ("v3lockpb.Lock/Lock", waiter.clone()),
        ("v3electionpb.Election/Campaign", waiter.clone()),
        ("v3electionpb.Election/Observe", waiter),
        ("etcdserverpb.Watch/Watch", create_watch("k", 1, 0)),
        ("etcdserverpb.Lease/LeaseKeepAlive", Vec::new()),
    ] {
        let head = http::Request::post(format!("http://localhost/{path}"));
        let mut call = grpc.open_with(head.header("grpc-timeout", "300m"));
        call.send(message);
        assert_eq!(call.status().await, "4", "{path}");
        reach(&mut client, "job/", "/count", 1).await;
    }
    let within = |timeout| served.client(0).header("Grpc-Timeout", timeout);
    within("300000u")
        .send("lock/lock", &request(2))
        .await
        .expect_status(504);
    let mut stream = within("1S").stream("watch", &[]).await;
    assert_eq!(stream.next().await["error"]["message"], EXCEEDED.1);
    within("0n")
        .refused("kv/put", &pair("job/late", ""), EXCEEDED)
        .await;
    within("soon")
        .refused("kv/put", &pair("job/bad", ""), (3, "grpc-timeout"))
        .await;
    reach(&mut client, "job/", "/count", 1).await;
}

#[tokio::test]
async fn a_requested_wait_is_not_response_time_on_either_api() {
    let (served, mut client, _) = with_leases(&[1, 2]).await;
    let node = &served.cluster[0];
    let [first, second] = [1, 2].map(|lease| json!({"name": base64("job"), "lease": lease}));
    client.ok("lock/lock", &first).await;
    node.post("/api/locks/job", r#"{"ttl_ms":60000}"#)
        .await
        .expect_status(200);
    let seconds = async || {
        let page = node.get("/metrics").await.text();
        let sums = page
            .lines()
            .filter(|it| it.starts_with("conclave_http_request_duration_seconds_sum"));
        sums.map(|it| it.rsplit(' ').next().unwrap().parse::<f64>().unwrap())
            .sum::<f64>()
    };
    let (before, mut client) = (seconds().await, client.header("Grpc-Timeout", "4S"));
    let ((), lock, read) = tokio::join!(
        client.refused("lock/lock", &second, EXCEEDED),
        node.post("/api/locks/job", r#"{"wait_ms":4000}"#),
        node.get("/api/keys/k?min_revision=1000000&wait=4s"),
    );
    lock.expect_status(423);
    assert_eq!(read.json()["code"], "not_caught_up");
    let counted = seconds().await - before;
    assert!(counted > 0.0 && counted < 4.0, "{counted}");
}
