//! A gRPC client with any number of calls and streams on one connection. A broken connection panics.

use std::time::Duration;

use bytes::{Buf as _, Bytes, BytesMut};
use h2::client::{ResponseFuture, SendRequest};
use h2::{RecvStream, SendStream};
use prost::Message;
use tokio::time::timeout;

use super::messages::{AnyResponse, PutRequest, RequestOp, TxnRequest, frame, unframe};
use crate::random_value;

const MESSAGE_TIMEOUT: Duration = Duration::from_secs(60);
/// So large that unread streams never block the others, as in gRPC's own clients.
const CONNECTION_WINDOW_BYTES: u32 = 1 << 30;

/// One connection; clones share it.
#[derive(Debug, Clone)]
pub struct GrpcClient(SendRequest<Bytes>);

/// One call. Its window of 64 KiB reopens only while it is read.
#[derive(Debug)]
pub struct GrpcStream {
    requests: SendStream<Bytes>,
    head: ResponseFuture,
    response: Option<http::Response<RecvStream>>,
    received: BytesMut,
}

impl GrpcClient {
    pub async fn connect(address: &str) -> Self {
        let socket = super::tls::connect(address).await.expect("a connection");
        let handshake = h2::client::Builder::new()
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .handshake(socket);
        let (client, connection) = handshake.await.expect("HTTP/2");
        tokio::spawn(connection);
        Self(client)
    }

    /// Begins a call such as `Watch/Watch`.
    #[must_use]
    pub fn open(&self, method: &str) -> GrpcStream {
        self.open_with(http::Request::post(format!(
            "http://localhost/etcdserverpb.{method}"
        )))
    }

    /// Begins a call with this URL and these headers.
    #[must_use]
    pub fn open_with(&self, request: http::request::Builder) -> GrpcStream {
        let request = request
            .header("content-type", "application/grpc")
            .body(())
            .expect("a request");
        let (head, requests) = self
            .0
            .clone()
            .send_request(request, false)
            .expect("a stream");
        GrpcStream {
            requests,
            head,
            response: None,
            received: BytesMut::new(),
        }
    }

    /// Sends a call of one message, without waiting for its response.
    #[must_use]
    pub fn begin(&self, method: &str, request: &impl Message) -> GrpcStream {
        let mut call = self.open(method);
        call.requests
            .send_data(frame(request).into(), true)
            .expect("an open stream");
        call
    }

    /// As [`Self::begin`], for a method of the lock service.
    #[must_use]
    pub fn begin_lock(&self, method: &str, request: &impl Message) -> GrpcStream {
        let url = format!("http://localhost/v3lockpb.Lock/{method}");
        let mut call = self.open_with(http::Request::post(url));
        call.send(frame(request));
        call.close();
        call
    }

    /// Sends a put at once. The result is its revision.
    pub fn put_one(&self, key: String, value_bytes: usize) -> impl Future<Output = u64> + use<> {
        let put = PutRequest {
            key: key.into(),
            value: random_value(value_bytes),
            prev_kv: false,
        };
        self.begin("KV/Put", &put).revision()
    }

    /// Writes keys in one revision, and returns it.
    pub fn put_all(
        &self,
        keys: &[String],
        value_bytes: usize,
    ) -> impl Future<Output = u64> + use<> {
        let put = |key: &String| RequestOp {
            put: Some(PutRequest {
                key: key.clone().into(),
                value: random_value(value_bytes),
                prev_kv: false,
            }),
        };
        let call = self.begin(
            "KV/Txn",
            &TxnRequest {
                success: keys.iter().map(put).collect(),
            },
        );
        call.revision()
    }

    /// Writes `keys_per_revision` keys at a time, and returns the revision of each such group.
    pub async fn load(
        &self,
        keys: &[String],
        keys_per_revision: usize,
        value_bytes: usize,
    ) -> Vec<u64> {
        let mut revisions = Vec::new();
        for concurrent in keys.chunks(16 * keys_per_revision) {
            let groups = concurrent.chunks(keys_per_revision);
            for call in Vec::from_iter(groups.map(|keys| self.put_all(keys, value_bytes))) {
                revisions.push(call.await);
            }
        }
        revisions
    }
}

impl GrpcStream {
    /// Sends one HTTP/2 frame.
    pub fn send(&mut self, bytes: Vec<u8>) {
        self.requests
            .send_data(bytes.into(), false)
            .expect("an open stream");
    }

    pub fn close(&mut self) {
        self.requests
            .send_data(Bytes::new(), true)
            .expect("an open stream");
    }

    /// Receives more data, or returns the `grpc-status` with which the call has ended.
    async fn receive(&mut self) -> Option<String> {
        let received = async {
            let response = match &mut self.response {
                Some(response) => response,
                none => none.insert((&mut self.head).await.expect("headers")),
            };
            let body = response.body_mut();
            if let Some(data) = body.data().await {
                let data = data.expect("no reset");
                body.flow_control()
                    .release_capacity(data.len())
                    .expect("received data");
                self.received.extend_from_slice(&data);
                return None;
            }
            let trailers = body.trailers().await.expect("no reset");
            let status = &trailers.as_ref().unwrap_or(response.headers())["grpc-status"];
            Some(String::from_utf8_lossy(status.as_bytes()).into_owned())
        };
        timeout(MESSAGE_TIMEOUT, received)
            .await
            .expect("a response in time")
    }

    pub async fn next<T: Message + Default>(&mut self) -> T {
        loop {
            if let Some((message, rest)) = unframe(&self.received) {
                let message = T::decode(message).expect("a message");
                self.received.advance(self.received.len() - rest.len());
                return message;
            }
            assert_eq!(
                self.receive().await,
                None,
                "the call has ended with this status"
            );
        }
    }

    /// Returns the message of a call that must succeed.
    pub async fn only<T: Message + Default>(mut self) -> T {
        let message = self.next().await;
        assert_eq!(self.status().await, "0");
        message
    }

    async fn revision(self) -> u64 {
        let response: AnyResponse = self.only().await;
        response.header.expect("a header").revision
    }

    /// Skips all messages, and returns the `grpc-status`.
    pub async fn status(mut self) -> String {
        loop {
            if let Some(status) = self.receive().await {
                return status;
            }
            self.received.clear();
        }
    }
}
