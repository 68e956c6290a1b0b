//! The load generator's gRPC client for etcd, with one call in flight at a time.

use std::io;

use bytes::Bytes;
use conclave_tests::etcd::messages::{PutRequest, RangeRequest, RangeResponse, frame, unframe};
use conclave_tests::etcd::tls::connect;
use h2::client::SendRequest;
use http::{HeaderValue, Request, Uri, header::CONTENT_TYPE};
use prost::Message;

use crate::load::{BenchReply, BenchRequest, BenchSession};

/// A gRPC connection to an etcd member.
#[derive(Debug)]
pub(crate) struct Grpc {
    connection: SendRequest<Bytes>,
    put: Uri,
    range: Uri,
    /// The body of the last response.
    answer: Vec<u8>,
}

impl BenchSession for Grpc {
    async fn open(address: &str) -> io::Result<Self> {
        let (connection, driver) = h2::client::handshake(connect(address).await?)
            .await
            .map_err(io::Error::other)?;
        tokio::spawn(driver);
        Ok(Self {
            connection,
            put: Uri::from_static("http://localhost/etcdserverpb.KV/Put"),
            range: Uri::from_static("http://localhost/etcdserverpb.KV/Range"),
            answer: Vec::new(),
        })
    }

    async fn exchange(&mut self, request: BenchRequest<'_>) -> io::Result<BenchReply> {
        let (uri, message) = match request {
            BenchRequest::Put { key, value } | BenchRequest::MultiPut { key, value } => {
                let (key, value) = (key.into(), value.into());
                (
                    &self.put,
                    frame(&PutRequest {
                        key,
                        value,
                        prev_kv: false,
                    }),
                )
            }
            BenchRequest::Get { key, level } => {
                let (key, serializable) = (key.into(), level == "stale");
                (
                    &self.range,
                    frame(&RangeRequest {
                        key,
                        serializable,
                        ..RangeRequest::default()
                    }),
                )
            }
        };
        let status = self
            .call(uri.clone(), message)
            .await
            .map_err(io::Error::other)?;
        if status != b"0" {
            return Ok(refused(&status));
        }
        if matches!(request, BenchRequest::Get { .. })
            && self.answer::<RangeResponse>()?.kvs.is_empty()
        {
            return Ok(BenchReply::Refused("key not found".to_owned()));
        }
        Ok(BenchReply::Done)
    }
}

impl Grpc {
    /// Sends one message, and returns the `grpc-status` of the response.
    async fn call(&mut self, uri: Uri, message: Vec<u8>) -> anyhow::Result<Vec<u8>> {
        let request = Request::post(uri)
            .header(CONTENT_TYPE, HeaderValue::from_static("application/grpc"))
            .body(())?;
        let (response, mut stream) = self.connection.send_request(request, false)?;
        stream.send_data(message.into(), true)?;
        let (head, mut body) = response.await?.into_parts();
        self.answer.clear();
        while let Some(data) = body.data().await.transpose()? {
            body.flow_control().release_capacity(data.len())?;
            self.answer.extend_from_slice(&data);
        }
        let trailers = body.trailers().await?.unwrap_or(head.headers);
        Ok(trailers
            .get("grpc-status")
            .map(|it| it.as_bytes().to_vec())
            .unwrap_or_default())
    }

    /// Calls a method whose request is empty.
    ///
    /// # Errors
    ///
    /// The connection is unusable, or the member returns an error status.
    pub(crate) async fn ask<T: Message + Default>(&mut self, path: &str) -> io::Result<T> {
        let uri = format!("http://localhost{path}")
            .parse()
            .map_err(io::Error::other)?;
        let status = self.call(uri, frame(&())).await.map_err(io::Error::other)?;
        if status != b"0" {
            return Err(io::Error::other(format!("{:?}", refused(&status))));
        }
        self.answer()
    }

    /// Returns the message of the last response.
    ///
    /// # Errors
    ///
    /// The response is not exactly one message.
    pub(crate) fn answer<T: Message + Default>(&self) -> io::Result<T> {
        match unframe(&self.answer) {
            Some((message, [])) => Ok(T::decode(message)?),
            _ => Err(io::Error::other(
                "the response is not one uncompressed gRPC message",
            )),
        }
    }
}

fn refused(status: &[u8]) -> BenchReply {
    let status = String::from_utf8_lossy(status);
    BenchReply::Refused(format!("gRPC status `{status}`"))
}
