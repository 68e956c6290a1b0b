//! The load generator's gRPC client for etcd, with one call in flight at a time.

use std::io;

use crate::http2::{self, Http2};
use crate::load::{BenchReply, BenchRequest, BenchSession, connect};
use crate::protobuf::{find, frame, put_bytes, put_number, unframe};

const PUT_KEY: u32 = 1;
const PUT_VALUE: u32 = 2;
const RANGE_KEY: u32 = 1;
const RANGE_SERIALIZABLE: u32 = 7;
/// Field number of the key-value pairs in a range response.
pub(crate) const RANGE_KVS: u64 = 2;

/// A gRPC connection to an etcd member.
#[derive(Debug)]
pub(crate) struct Grpc {
    connection: Http2,
    authority: String,
    /// Cached header blocks of the `Put` and `Range` calls.
    put: Vec<u8>,
    range: Vec<u8>,
    message: Vec<u8>,
}

impl BenchSession for Grpc {
    async fn open(address: &str) -> io::Result<Self> {
        Ok(Self {
            connection: Http2::new(connect(address).await?),
            authority: address.to_owned(),
            put: http2::head(address, "/etcdserverpb.KV/Put")?,
            range: http2::head(address, "/etcdserverpb.KV/Range")?,
            message: Vec::with_capacity(1024),
        })
    }

    async fn exchange(&mut self, request: BenchRequest<'_>) -> io::Result<BenchReply> {
        self.message.clear();
        frame(&mut self.message, |message| match request {
            BenchRequest::Put { key, value } | BenchRequest::MultiPut { key, value } => {
                put_bytes(message, PUT_KEY, key.as_bytes());
                put_bytes(message, PUT_VALUE, value);
            }
            BenchRequest::Get { key, level } => {
                put_bytes(message, RANGE_KEY, key.as_bytes());
                if level == "stale" {
                    put_number(message, RANGE_SERIALIZABLE, 1);
                }
            }
        });
        let head = match request {
            BenchRequest::Put { .. } | BenchRequest::MultiPut { .. } => &self.put,
            BenchRequest::Get { .. } => &self.range,
        };
        let status = self.connection.call(head, &self.message).await?;
        if status != b"0" {
            return Ok(refused(&status));
        }
        let message = self.answer()?;
        if matches!(request, BenchRequest::Get { .. }) && find(message, RANGE_KVS)?.is_none() {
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
    pub(crate) async fn ask(&mut self, path: &str) -> io::Result<&[u8]> {
        let head = http2::head(&self.authority, path)?;
        self.message.clear();
        frame(&mut self.message, |_| ());
        let status = self.connection.call(&head, &self.message).await?;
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
    pub(crate) fn answer(&self) -> io::Result<&[u8]> {
        unframe(self.connection.answer())
    }
}

fn refused(status: &[u8]) -> BenchReply {
    let status = String::from_utf8_lossy(status);
    BenchReply::Refused(format!("gRPC status `{status}`"))
}
