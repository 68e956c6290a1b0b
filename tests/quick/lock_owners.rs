//! A request for a lock's session must not name another owner.

use conclave_tests::Cluster;
use serde_json::json;

use crate::locks::queue;

#[tokio::test]
async fn a_session_is_lost_for_a_request_that_names_another_owner() {
    let cluster = Cluster::start().await;
    let claim = json!({"owner": "holder", "ttl_ms": 60_000}).to_string();
    let grant = cluster[0].post("/api/locks/l", &claim).await.json();
    let holder = grant["session"].as_str().expect("a session");
    let waiter = queue(&cluster[1], "l", "waiter", 1).await;
    for node in cluster.nodes() {
        for (session, owner, status) in [
            (holder, "holder", 200),
            (holder, "waiter", 409),
            (holder, "Holder ", 409),
            (&waiter, "waiter", 423),
            (&waiter, "holder", 409),
            ("1000000", "holder", 409),
        ] {
            let mut body = json!({"session": session, "owner": owner});
            let renewed = node.post("/api/locks/l/renew", &body.to_string()).await;
            // A refused request neither waits nor shortens the TTL.
            (body["wait_ms"], body["ttl_ms"]) = match status {
                409 => (json!(30_000), json!(500)),
                _ => (json!(1), json!(60_000)),
            };
            let claimed = node.post("/api/locks/l", &body.to_string()).await;
            for answer in [renewed, claimed] {
                assert_eq!(answer.status, status, "{body}: {answer:?}");
                if status == 409 {
                    assert_eq!(answer.json()["code"], "lock_lost");
                    assert_eq!(answer.json()["token"], grant["token"]);
                }
            }
        }
    }
    let release = format!("/api/locks/l?session={holder}");
    for (owner, status) in [("waiter", 409), ("holder", 200)] {
        let answer = cluster[2].delete(&format!("{release}&owner={owner}")).await;
        answer.expect_status(status);
    }
}
