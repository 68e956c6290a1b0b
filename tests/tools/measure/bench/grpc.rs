//! The load generator's gRPC client for etcd, with one call in flight at a time.

use std::io;

use conclave_tests::etcd::messages::{PutRequest, RangeRequest, RangeResponse, frame, unframe};
use conclave_tests::etcd::tls::connect;
use prost::Message;

use crate::http2::{self, Http2};
use crate::load::{BenchReply, BenchRequest, BenchSession};

/// A gRPC connection to an etcd member.
#[derive(Debug)]
pub(crate) struct Grpc {
    connection: Http2,
    authority: String,
    /// Cached header blocks of the `Put` and `Range` calls.
    put: Vec<u8>,
    range: Vec<u8>,
}

impl BenchSession for Grpc {
    async fn open(address: &str) -> io::Result<Self> {
        Ok(Self {
            connection: Http2::new(connect(address).await?),
            authority: address.to_owned(),
            put: http2::head(address, "/etcdserverpb.KV/Put")?,
            range: http2::head(address, "/etcdserverpb.KV/Range")?,
        })
    }

    async fn exchange(&mut self, request: BenchRequest<'_>) -> io::Result<BenchReply> {
        let (head, message) = match request {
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
        let status = self.connection.call(head, &message).await?;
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
    /// Calls a method whose request is empty.
    ///
    /// # Errors
    ///
    /// The connection is unusable, or the member returns an error status.
    pub(crate) async fn ask<T: Message + Default>(&mut self, path: &str) -> io::Result<T> {
        let head = http2::head(&self.authority, path)?;
        let status = self.connection.call(&head, &frame(&())).await?;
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
        match unframe(self.connection.answer()) {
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
