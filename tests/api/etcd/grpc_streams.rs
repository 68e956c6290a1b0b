//! Watches and keep-alives over gRPC, where a client sends while it receives.

use std::time::Duration;

use bytes::Bytes;
use conclave_tests::etcd::ServedCluster;
use conclave_tests::etcd::messages::{
    IdRequest, KeepAliveResponse, WatchCreateRequest, WatchRequest, WatchResponse, frame, unframe,
};
use h2::{RecvStream, SendStream};
use prost::Message;
use serde_json::json;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::put;

const MESSAGE_TIMEOUT: Duration = Duration::from_secs(20);

struct GrpcStream {
    requests: SendStream<Bytes>,
    responses: RecvStream,
    received: Vec<u8>,
}

impl GrpcStream {
    async fn open(served: &ServedCluster, method: &str) -> Self {
        let address = &served.addresses[0];
        let socket = TcpStream::connect(address).await.expect("a connection");
        let (mut client, connection) = h2::client::handshake(socket).await.expect("HTTP/2");
        tokio::spawn(connection);
        let request = http::Request::post(format!("http://{address}/etcdserverpb.{method}"))
            .header("content-type", "application/grpc")
            .body(())
            .expect("a request");
        let (response, requests) = client.send_request(request, false).expect("a stream");
        let response = timeout(MESSAGE_TIMEOUT, response)
            .await
            .expect("headers in time");
        Self {
            requests,
            responses: response.expect("headers").into_body(),
            received: Vec::new(),
        }
    }

    /// Sends one HTTP/2 frame.
    fn send(&mut self, bytes: Vec<u8>) {
        self.requests
            .send_data(bytes.into(), false)
            .expect("an open stream");
    }

    fn close(&mut self) {
        self.requests
            .send_data(Bytes::new(), true)
            .expect("an open stream");
    }

    async fn next<T: Message + Default>(&mut self) -> T {
        loop {
            if let Some((message, rest)) = unframe(&self.received) {
                let message = T::decode(message).expect("a message");
                self.received = rest.to_vec();
                return message;
            }
            let data = timeout(MESSAGE_TIMEOUT, self.responses.data()).await;
            let data = data
                .expect("data in time")
                .expect("more data")
                .expect("no reset");
            let window = self.responses.flow_control();
            window.release_capacity(data.len()).expect("received data");
            self.received.extend(data);
        }
    }

    /// Returns the `grpc-status` with which the stream ends.
    async fn status(mut self) -> http::HeaderValue {
        let trailers = timeout(MESSAGE_TIMEOUT, self.responses.trailers()).await;
        let trailers = trailers.expect("an end in time").expect("no reset");
        trailers.expect("trailers")["grpc-status"].clone()
    }
}

fn create(key: &str, watch_id: i64, start_revision: u64) -> Vec<u8> {
    let key = key.into();
    let create = Some(WatchCreateRequest {
        key,
        start_revision,
        watch_id,
    });
    frame(&WatchRequest {
        create,
        ..WatchRequest::default()
    })
}

fn values(response: WatchResponse) -> Vec<Bytes> {
    let pairs = response.events.into_iter().filter_map(|event| event.kv);
    pairs.map(|pair| pair.value).collect()
}

#[tokio::test]
async fn watches_are_created_and_cancelled_on_an_open_stream() {
    let served = ServedCluster::single().await;
    let mut client = served.client(0);
    let mut stream = GrpcStream::open(&served, "Watch/Watch").await;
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
    let mut stream = GrpcStream::open(&served, "Watch/Watch").await;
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
    let mut stream = GrpcStream::open(&served, "Lease/LeaseKeepAlive").await;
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
    let mut stream = GrpcStream::open(&served, "Watch/Watch").await;
    stream.send(create("a", 1, 0));
    assert!(stream.next::<WatchResponse>().await.created);
    let (status, _) = tokio::join!(stream.status(), served.cluster[0].stop());
    assert_eq!(status, "14");
}
