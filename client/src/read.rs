//! Reads one key.

use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use conclave_shared::Envelope;
use futures::future::BoxFuture;

use crate::binary_key::decode_key;
use crate::error::parse;
use crate::lease::parse_id;
use crate::{Conclave, Error, ReadLevel, Request, Result};

/// A key with its value.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Record {
    /// The whole name, with its folders.
    pub key: String,
    /// The key, if it is not UTF-8. `key` is then only for display, and may equal another key.
    pub binary_key: Option<Bytes>,
    /// Empty in a listing without values.
    pub value: Bytes,
    /// Size of the value in bytes.
    pub size: u64,
    /// The media type that the value was stored with.
    pub content_type: String,
    /// Revision of the write that created the key.
    pub create_revision: u64,
    /// Revision of the last write.
    pub mod_revision: u64,
    /// Number of writes since the key was created.
    pub version: u64,
    /// Time until the key expires.
    pub ttl: Option<Duration>,
    /// The lease that the key ends with. Such a key has no `ttl`.
    pub lease: Option<u64>,
    /// The client label of the last write. `None` if it had none, or was made before data format 6.
    pub modified_by: Option<String>,
    /// The leader's clock at the last write, in milliseconds since 1970. `None` before data format 6.
    pub modified_ms: Option<u64>,
    /// The record as the node has sent it.
    pub json: String,
}

impl Record {
    /// Returns the exact key, whether it is text or not.
    #[must_use]
    pub fn key_bytes(&self) -> &[u8] {
        self.binary_key.as_deref().unwrap_or(self.key.as_bytes())
    }

    pub(crate) fn parse(json: &str) -> Result<Self> {
        let envelope: Envelope = parse(json.as_bytes())?;
        let value = match (envelope.value, envelope.value_base64) {
            (_, Some(encoded)) => BASE64_STANDARD.decode(encoded).map_err(|error| {
                Error::unavailable(format!(
                    "the value of `{}` is damaged: {error}",
                    envelope.key
                ))
            })?,
            (text, None) => text.unwrap_or_default().into_bytes(),
        };
        Ok(Self {
            size: envelope.value_bytes.unwrap_or(value.len() as u64),
            key: envelope.key,
            binary_key: envelope.key_base64.as_deref().map(decode_key).transpose()?,
            value: value.into(),
            content_type: envelope.content_type,
            create_revision: envelope.create_revision,
            mod_revision: envelope.mod_revision,
            version: envelope.version,
            ttl: envelope.ttl_ms.map(Duration::from_millis),
            lease: envelope.lease.as_deref().map(parse_id).transpose()?,
            modified_by: envelope.modified_by,
            modified_ms: envelope.modified_ms,
            json: json.trim_end().to_owned(),
        })
    }
}

/// A read of one key. Await it; the result is `None` if the key does not exist.
#[derive(Debug)]
#[must_use]
pub struct Get {
    request: Request,
    level: ReadLevel,
    min_revision: u64,
}

impl Conclave {
    /// Reads a key. At every read level, the result includes this client's earlier writes.
    pub fn get(&self, key: &str) -> Get {
        self.get_bytes(key.as_bytes())
    }

    /// Like [`get`](Self::get), for a key of any bytes.
    pub fn get_bytes(&self, key: &[u8]) -> Get {
        let request = self.request("GET", "/api/keys?format=json");
        Get {
            request: request.query_key("key", key),
            level: self.shared.level,
            min_revision: 0,
        }
    }
}

impl Get {
    /// Sets the read level of this read.
    pub const fn level(mut self, level: ReadLevel) -> Self {
        self.level = level;
        self
    }

    /// Reads only from a node that has applied this revision.
    pub const fn min_revision(mut self, revision: u64) -> Self {
        self.min_revision = revision;
        self
    }

    /// Reads the key as it was at this revision.
    pub fn revision(mut self, revision: u64) -> Self {
        self.request = self.request.query("revision", revision);
        self
    }

    /// Reads the key as it was at this time, written as in RFC 3339, or at an age such as `10m`.
    pub fn at(mut self, time: &str) -> Self {
        self.request = self.request.query("at", time);
        self
    }
}

impl IntoFuture for Get {
    type Output = Result<Option<Record>>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let request = self.request.at_level(self.level, self.min_revision);
            match request.send().await {
                Ok(response) => Record::parse(&String::from_utf8_lossy(&response.body)).map(Some),
                Err(error) if error.code() == Some("key_not_found") => Ok(None),
                Err(error) => Err(error),
            }
        })
    }
}
