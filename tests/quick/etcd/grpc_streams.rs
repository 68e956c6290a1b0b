//! Watches and keep-alives over gRPC, where a client sends while it receives.

use bytes::Bytes;
use conclave_tests::etcd::messages::{
    IdRequest, KeepAliveResponse, WatchRequest, WatchResponse, create_watch as create, frame,
};
use conclave_tests::etcd::{GrpcClient, GrpcStream, ServedCluster};
use serde_json::json;

use super::put;

async fn open(served: &ServedCluster, method: &str) -> GrpcStream {
    GrpcClient::connect(&served.addresses[0]).await.open(method)
}

fn values(response: WatchResponse) -> Vec<Bytes> {
    let pairs = response.events.into_iter().filter_map(|event| event.kv);
    pairs.map(|pair| pair.value).collect()
}

#[tokio::test]
async fn watches_are_created_and_cancelled_on_an_open_stream() {
    let served = ServedCluster::single().await;
    let mut client = served.client(0);
    let mut stream = open(&served, "Watch/Watch").await;
    // Frames need not end where messages do.
    for part in [create("a", 7, 0), create("b", 8, 0)].concat().chunks(7) {
        stream.send(part.to_vec());
    }
    for id in [7, 8] {
        let response: WatchResponse = stream.next().await;
        assert_eq!((response.watch_id, response.created), (id, true));
    }
    put(&mut client, "a", "seen").await;
    assert_eq!(values(stream.next().await), ["seen"]);

    let cancel = Some(IdRequest { id: 7 });
    stream.send(frame(&WatchRequest {
        cancel,
        ..WatchRequest::default()
    }));
    let response: WatchResponse = stream.next().await;
    assert_eq!((response.watch_id, response.canceled), (7, true));
    stream.close();
    put(&mut client, "a", "cancelled").await;
    put(&mut client, "b", "after the last request").await;
    assert_eq!(values(stream.next().await), ["after the last request"]);
}

#[tokio::test]
async fn progress_follows_a_history_that_is_larger_than_the_window() {
    let served = ServedCluster::single().await;
    let (mut client, mut revisions) = (served.client(0), Vec::new());
    let written = Vec::from_iter((0..10).map(|digit| digit.to_string().repeat(30_000)));
    for value in &written {
        revisions.push(put(&mut client, "a", value).await);
    }
    let mut stream = open(&served, "Watch/Watch").await;
    stream.send(create("a", 1, revisions[0]));
    stream.send(frame(&WatchRequest {
        progress: Some(()),
        ..WatchRequest::default()
    }));
    let mut seen = Vec::new();
    let progress = loop {
        let response: WatchResponse = stream.next().await;
        if response.watch_id == -1 {
            break response.header.unwrap().revision;
        }
        seen.extend(values(response));
    };
    assert!(seen == written, "{} of 10 events", seen.len());
    assert_eq!(progress, revisions[9]);
}

#[tokio::test]
async fn keep_alives_are_answered_until_the_client_closes() {
    let served = ServedCluster::single().await;
    let lease = json!({"ID": 5, "TTL": 60});
    served.client(0).ok("lease/grant", &lease).await;
    let mut stream = open(&served, "Lease/LeaseKeepAlive").await;
    for (id, ttl) in [(5, 60), (6, 0), (5, 60)] {
        stream.send(frame(&IdRequest { id }));
        assert_eq!(KeepAliveResponse { id, ttl }, stream.next().await);
    }
    stream.close();
    assert_eq!(stream.status().await, "0");
}

#[tokio::test]
async fn a_stopping_node_ends_a_watch_as_unavailable() {
    let mut served = ServedCluster::single().await;
    let mut stream = open(&served, "Watch/Watch").await;
    stream.send(create("a", 1, 0));
    assert!(stream.next::<WatchResponse>().await.created);
    let (status, _) = tokio::join!(stream.status(), served.cluster[0].stop());
    assert_eq!(status, "14");
}

#[tokio::test]
async fn a_watch_that_catches_up_holds_back_no_other_but_delays_progress() {
    let served = ServedCluster::single().await;
    let client = GrpcClient::connect(&served.addresses[0]).await;
    // More than a node keeps in memory.
    let mut written = client.load(&vec!["old".to_owned(); 200], 1, 30_000).await;
    let mut stream = client.open("Watch/Watch");
    let progress = frame(&WatchRequest {
        progress: Some(()),
        ..WatchRequest::default()
    });
    stream.send([create("new", 1, 0), create("old", 2, 1), progress].concat());
    assert!(stream.next::<WatchResponse>().await.created);
    let new = client.put_all(&["new".to_owned()], 1).await;
    let mut seen = Vec::new();
    loop {
        let response: WatchResponse = stream.next().await;
        if response.watch_id == -1 {
            break assert_eq!(response.header.unwrap().revision, new);
        }
        seen.extend(
            response
                .events
                .into_iter()
                .map(|it| it.kv.unwrap().mod_revision),
        );
    }
    let position = seen.iter().position(|it| *it == new).unwrap();
    assert!(position < 20, "{position}");
    seen.remove(position);
    written.sort_unstable();
    assert_eq!(seen, written);
}
