//! Protobuf's JSON mapping: bytes are base64, 64-bit numbers are strings, and default values are
//! omitted.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;

/// Encodes bytes as base64.
#[must_use]
pub fn encode(bytes: &[u8]) -> String {
    STANDARD.encode(bytes)
}

/// Decodes a base64 field as text; empty if the field is omitted.
///
/// # Errors
///
/// The field is not valid base64.
pub fn text(value: &Value) -> Result<String, String> {
    let coded = value.as_str().unwrap_or_default();
    let bytes = STANDARD.decode(coded);
    let bytes = bytes.map_err(|error| format!("`{coded}` is not base64: {error}"))?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Decodes a base64 field; empty if the field is omitted or invalid.
pub(super) fn bytes(value: &Value) -> Vec<u8> {
    STANDARD
        .decode(value.as_str().unwrap_or_default())
        .unwrap_or_default()
}

/// Parses a number or numeric string; `None` if the field is omitted or invalid.
#[must_use]
pub fn number(value: &Value) -> Option<u64> {
    match value {
        Value::String(digits) => digits.parse().ok(),
        _ => value.as_u64(),
    }
}
