//! Keys of any bytes, in arguments and in transactions.

use std::ffi::{OsStr, OsString};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use clap::Args;
use conclave_shared::limits;
use conclave_state::Key;
use serde_json::{Value, json};

use crate::tool::{Status, ToolError};

#[derive(Debug, Args)]
pub(crate) struct KeyArgument {
    /// The key.
    key: OsString,
    /// KEY is in base64, as --json prints a binary key.
    #[arg(long)]
    key_base64: bool,
}

impl KeyArgument {
    pub(crate) fn bytes(&self) -> Result<Vec<u8>, ToolError> {
        decode(&self.key, self.key_base64)
    }
}

pub(crate) fn decode(argument: &OsStr, is_base64: bool) -> Result<Vec<u8>, ToolError> {
    if !is_base64 {
        return Ok(argument.as_encoded_bytes().to_vec());
    }
    BASE64_STANDARD
        .decode(argument.as_encoded_bytes())
        .map_err(|error| {
            ToolError::new(
                Status::Usage,
                format!("--key-base64: the key is not base64: {error}"),
            )
        })
}

pub(crate) fn of_multi(key: &[u8]) -> Result<&str, ToolError> {
    str::from_utf8(key)
        .map_err(|_binary| ToolError::new(Status::Usage, "a multi-master key must be UTF-8"))
}

/// Returns the name for display, which must not be sent as a key.
pub(crate) fn shown(key: &[u8]) -> String {
    Key::bound(key).shown().into_owned()
}

/// Returns the key as text if a native put can write a key of this length and encoding.
pub(crate) fn short_text(key: &[u8]) -> Option<&str> {
    str::from_utf8(key)
        .ok()
        .filter(|text| text.len() <= limits::KEY_BYTES)
}

/// Returns an operation of a transaction, such as `delete`, on this key.
pub(crate) fn operation(name: &str, key: &[u8]) -> Value {
    match short_text(key) {
        Some(text) => json!({"op": name, "key": text}),
        None => json!({"op": name, "key_base64": BASE64_STANDARD.encode(key)}),
    }
}
