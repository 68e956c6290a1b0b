//! Diffs in a large store, and rollbacks of large folders. CI runs smaller sizes than the long tier.

use std::time::{Duration, Instant};

use conclave_client::Conclave;
use conclave_tests::report::measured;
use conclave_tests::settings::by_tier;
use conclave_tests::{Cluster, wait_closely_for};

const PART_KEYS: usize = 10_000;

pub(crate) fn client(addresses: &[String]) -> Conclave {
    Conclave::builder(&addresses.join(","))
        .timeout(Duration::from_secs(60))
        .build()
        .expect("a client")
}

pub(crate) async fn fill(client: &Conclave, prefix: &str, keys: usize, value: &str) -> u64 {
    let mut revision = 0;
    for first in (0..keys).step_by(PART_KEYS) {
        let puts = (first..keys.min(first + PART_KEYS))
            .map(|n| format!(r#"{{"op":"put","key":"{prefix}{n}","value":"{value}"}}"#));
        let body = format!(r#"{{"then":[{}]}}"#, Vec::from_iter(puts).join(","));
        revision = client
            .transaction(body)
            .send()
            .await
            .expect("a transaction")
            .revision;
    }
    revision
}

#[tokio::test]
async fn a_full_rollback_costs_no_election() {
    let cluster = Cluster::start().await;
    let client = client(&cluster.addresses_of(&cluster.followers().await));
    let term = cluster[0].status_number("term").await;
    let to = fill(&client, "a/", PART_KEYS, "good").await;
    fill(&client, "a/", PART_KEYS, "bad").await;
    let began = Instant::now();
    let done = client.rollback("a/", to).send().await.unwrap();
    measured(&format!(
        "a rollback of 10,000 keys took {:.2?}",
        began.elapsed()
    ));
    let undone = client
        .rollback_revision(done.revision)
        .send()
        .await
        .unwrap();
    assert_eq!(
        (done.summary.changed, undone.summary.changed),
        (10_000, 10_000)
    );
    for node in cluster.nodes() {
        assert_eq!(node.status_number("term").await, term);
    }
}

#[tokio::test]
async fn a_rollback_in_parts_survives_its_leader() {
    let mut cluster = Cluster::start().await;
    let (client, keys) = (client(&cluster.addresses()), by_tier(21_000, 100_000));
    let to = fill(&client, "a/", keys, "good").await;
    let rollback = client
        .rollback("a/", to)
        .seen(fill(&client, "a/", keys, "bad").await);
    let whole = format!(r#"{{"prefix":"a/","to":{to}}}"#);
    assert_eq!(
        cluster[0]
            .post("/api/rollback", &whole)
            .await
            .expect_status(413)
            .json()["count"],
        keys
    );
    let (leader, began) = (cluster.leader().await, Instant::now());
    let mut changed = rollback
        .clone()
        .part(None)
        .send()
        .await
        .unwrap()
        .summary
        .changed;
    // The second part has no cursor, as after an interruption. The leader dies once that part is in its log.
    let logged = cluster[leader].status_number("last_log_index").await;
    let kill = async {
        wait_closely_for("the second part", Duration::from_secs(60), async || {
            (cluster[leader].status_number("last_log_index").await > logged)
                .then_some(())
                .ok_or("not logged".to_owned())
        })
        .await;
        cluster[leader].kill();
    };
    let mut part = tokio::join!(rollback.clone().part(None).send(), kill)
        .0
        .unwrap();
    while part.more {
        changed += part.summary.changed;
        part = rollback.clone().part(part.next).send().await.unwrap();
    }
    measured(&format!(
        "a rollback of {keys} keys in parts took {:.2?}, with a leader kill",
        began.elapsed()
    ));
    assert_eq!(
        (changed, client.count("a/").await.unwrap()),
        (keys as u64, keys as u64)
    );
    let bad = client
        .list("a/")
        .value_contains("bad")
        .next_page()
        .await
        .unwrap()
        .unwrap();
    assert_eq!(bad.records, []);
}
