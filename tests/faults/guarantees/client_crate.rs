//! The client crate against real nodes that are killed, frozen and cut off.

use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use conclave_client::{Conclave, ErrorKind, ReadLevel, StreamExt as _, Update, Watch};
use conclave_tests::{Cluster, wait_for};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

const SOON: Duration = Duration::from_secs(30);

/// Returns a client that was given one node's address, and has learned the others.
async fn through(cluster: &Cluster, node: usize) -> Conclave {
    let client = Conclave::builder(&cluster[node].http_address());
    let client = client
        .timeout(SOON)
        .level(ReadLevel::Stale)
        .build()
        .expect("a valid address");
    wait_for("all addresses", SOON, async || {
        client.get("a").await.expect("a read");
        let known = client.addresses();
        (known.len() == 3).then_some(()).ok_or(format!("{known:?}"))
    })
    .await;
    client
}

async fn next(watch: &mut Watch) -> Update {
    let update = timeout(SOON, watch.next())
        .await
        .expect("an update in time");
    update.expect("an open watch").expect("an update")
}

#[tokio::test]
async fn writes_reads_and_a_watch_leave_a_node_that_fails_in_any_way() {
    let mut cluster = Cluster::builder().links().start().await;
    let writer = through(&cluster, 0).await;
    let watcher = through(&cluster, 0).await;
    let start = writer.put("start", "").send().await.unwrap().revision;
    let mut watch = watcher.watch("n").resume(start);
    for version in 1..=4 {
        let address = watcher.addresses().swap_remove(0);
        let node = cluster
            .addresses()
            .iter()
            .position(|it| *it == address)
            .unwrap();
        match version {
            1 => {}
            2 => cluster[node].kill(),
            3 => cluster[node].pause(),
            _ => cluster.links().isolate(node),
        }
        let written = writer.put("n", version.to_string()).send().await.unwrap();
        let record = writer.get("n").await.unwrap().unwrap();
        assert_eq!(
            (record.version, record.mod_revision),
            (version, written.revision)
        );
        let Update::Change(change) = next(&mut watch).await else {
            panic!("no change");
        };
        assert_eq!(change.record, Some(record));
        match version {
            2 => cluster[node].start().await,
            3 => cluster[node].resume(),
            _ => {}
        }
    }
}

/// Starts a proxy that passes requests on. It loses the response to the first write if `loses_one`.
async fn proxy(to: String, mut loses_one: bool) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("a bound port").to_string();
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            let (mut node, mut start) = (
                TcpStream::connect(&to).await.expect("a running node"),
                vec![0; 4_096],
            );
            let length = client.read(&mut start).await.unwrap_or(0);
            node.write_all(&start[..length])
                .await
                .expect("an open connection");
            if start.starts_with(b"PUT") && std::mem::take(&mut loses_one) {
                assert!(node.read(&mut start).await.expect("a response") > 0);
                continue;
            }
            tokio::spawn(
                async move { tokio::io::copy_bidirectional(&mut client, &mut node).await },
            );
        }
    });
    address
}

#[tokio::test]
async fn a_write_whose_response_is_lost_counts_once_or_is_reported_as_unknown() {
    let cluster = Cluster::single().await;
    let lossy = async || Conclave::new(&proxy(cluster[0].http_address(), true).await).unwrap();
    let client = lossy().await;
    let written = client.put("a", "1").create().send().await.unwrap();
    let record = client.get("a").await.unwrap().unwrap();
    assert_eq!((record.version, record.mod_revision), (1, written.revision));

    let without_id = lossy().await.request("PUT", "/api/multi/keys/a").body("1");
    assert_eq!(
        without_id.send().await.unwrap_err().kind(),
        ErrorKind::OutcomeUnknown
    );

    cluster[0].pause();
    let hasty = Conclave::builder(&cluster[0].http_address()).timeout(Duration::from_secs(1));
    let error = hasty
        .build()
        .unwrap()
        .put("b", "1")
        .send()
        .await
        .unwrap_err();
    cluster[0].resume();
    assert_eq!(error.kind(), ErrorKind::OutcomeUnknown);
    // The id has one outcome: the frozen node has received the write, and its withdrawal.
    match client
        .put("b", "1")
        .id(error.request_id().unwrap())
        .send()
        .await
    {
        Ok(_) => assert_eq!(client.get("b").await.unwrap().unwrap().version, 1),
        Err(error) => assert_eq!(
            (error.code(), client.get("b").await.unwrap()),
            (Some("request_withdrawn"), None)
        ),
    }
}

#[tokio::test]
async fn an_address_that_leads_to_another_cluster_is_not_used() {
    let mut cluster = Cluster::start().await;
    let other = Cluster::single().await;
    cluster[2].kill();
    // As behind a port forward, a member's own address belongs to somebody else here.
    let listener = TcpListener::bind(cluster[2].http_address()).await.unwrap();
    let forward = proxy(cluster[0].http_address(), false).await;
    let client = Conclave::builder(&forward).timeout(SOON).build().unwrap();
    client.put("a", "1").send().await.unwrap();
    loop {
        let (mut probe, _) = timeout(SOON, listener.accept()).await.unwrap().unwrap();
        let mut start = [0; 15];
        if probe.peek(&mut start).await.is_ok() && start == *b"GET /api/status" {
            let mut node = TcpStream::connect(other[0].http_address()).await.unwrap();
            drop(
                timeout(
                    Duration::from_secs(2),
                    tokio::io::copy_bidirectional(&mut probe, &mut node),
                )
                .await,
            );
            break;
        }
    }
    assert!(!client.addresses().contains(&cluster[2].http_address()));
    assert!(client.addresses().contains(&cluster[1].http_address()));
}

#[tokio::test]
async fn a_listing_goes_on_after_its_last_key_when_its_node_is_killed() {
    let mut cluster = Cluster::start().await;
    let client = through(&cluster, 0).await;
    // The first page ends with a binary key, whose displayed name sorts before all keys.
    let name = |n: u16| {
        [
            &b"k"[..],
            if n < 500 { b"z" } else { b"\xff" },
            &n.to_be_bytes(),
        ]
        .concat()
    };
    let names: Vec<_> = (0..2_100).map(name).collect();
    for part in names.chunks(100) {
        let puts: Vec<_> = part
            .iter()
            .map(|key| serde_json::json!({"op": "put", "key_base64": BASE64_STANDARD.encode(key), "value": ""}))
            .collect();
        client
            .transaction(serde_json::json!({"then": puts}).to_string())
            .send()
            .await
            .unwrap();
    }
    let mut listing = client.list("k");
    let mut records = listing.next_page().await.unwrap().unwrap().records;
    let node = cluster
        .addresses()
        .iter()
        .position(|it| *it == client.addresses()[0])
        .unwrap();
    cluster[node].kill();
    client.put("later", "").send().await.unwrap();
    while let Some(page) = listing.next_page().await.unwrap() {
        records.extend(page.records);
    }
    assert_eq!(
        records.iter().map(|it| it.key_bytes()).collect::<Vec<_>>(),
        names
    );
}

#[tokio::test]
async fn a_lock_outlives_its_node_and_its_holder_stops_before_anybody_else_gets_it() {
    let ttl = Duration::from_secs(9);
    let mut cluster = Cluster::start().await;
    let client = through(&cluster, 0).await;
    drop(client.lock("a").acquire().await.unwrap());
    let held = client.lock("a").ttl(ttl).wait(ttl).acquire().await.unwrap();
    cluster[0].kill();
    assert!(
        timeout(ttl, held.lost()).await.is_err(),
        "the lock was not renewed"
    );
    held.put("report", "1").send().await.unwrap();
    let refused = client
        .lock("a")
        .wait(Duration::ZERO)
        .acquire()
        .await
        .unwrap_err();
    assert_eq!(refused.code(), Some("lock_held"));

    cluster[1].kill();
    let began = Instant::now();
    held.lost().await;
    assert!(began.elapsed() < ttl + Duration::from_secs(1));
    cluster[1].start().await;
    let next = client.lock("a").acquire().await.unwrap();
    assert!(next.token() > held.token());
    let late = held.put("report", "2").send().await.unwrap_err();
    assert_eq!(late.code(), Some("token_superseded"));
}
