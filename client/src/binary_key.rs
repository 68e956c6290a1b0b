//! Keys that are not UTF-8. The API has their bytes in base64, beside a name for display.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;

use crate::{Error, Request, Result};

pub(crate) fn decode_key(encoded: &str) -> Result<Bytes> {
    let decoded = BASE64_STANDARD.decode(encoded).map(Bytes::from);
    decoded
        .map_err(|error| Error::unavailable(format!("a key in the response is damaged: {error}")))
}

impl Request {
    /// Adds a key as the parameter `name`, or as `name_base64` if it is not UTF-8.
    pub fn query_key(self, name: &str, key: &[u8]) -> Self {
        match str::from_utf8(key) {
            Ok(text) => self.query(name, text),
            Err(_) => self.query(&format!("{name}_base64"), BASE64_STANDARD.encode(key)),
        }
    }
}
