//! JSON text as clients need it: with the digits that were stored, and on one line.

use bytes::{BufMut as _, BytesMut};
use serde::Serialize;
use serde_json::value::RawValue;

/// Appends a value and a line feed. Some clients, such as Python's `httpx`, also split lines at
/// U+0085, U+2028 and U+2029, so these are escaped.
pub(crate) fn write_line<T: Serialize + ?Sized>(out: &mut BytesMut, value: &T) {
    let start = out.len();
    let written = serde_json::to_writer(out.writer(), value);
    debug_assert!(written.is_ok(), "writing text to memory cannot fail");
    if !out[start..].is_ascii() {
        let text = String::from_utf8_lossy(&out[start..])
            .replace('\u{85}', "\\u0085")
            .replace('\u{2028}', "\\u2028")
            .replace('\u{2029}', "\\u2029");
        out.truncate(start);
        out.extend_from_slice(text.as_bytes());
    }
    out.put_u8(b'\n');
}

/// Returns stored JSON without the white space between its tokens. Parsing it would round numbers.
///
/// # Errors
///
/// The bytes are not JSON.
pub(crate) fn compact(bytes: &[u8]) -> serde_json::Result<Box<RawValue>> {
    let mut text = serde_json::from_slice::<&RawValue>(bytes)?.get().to_owned();
    let (mut is_quoted, mut is_escaped) = (false, false);
    text.retain(|c| {
        is_quoted ^= c == '"' && !is_escaped;
        is_escaped = c == '\\' && !is_escaped;
        is_quoted || !c.is_ascii_whitespace()
    });
    RawValue::from_string(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_json_keeps_its_digits_and_becomes_one_line() {
        let stored = "{\r\n \"b\": [94.52706955539223, 1.10, 1E400, 123456789012345678901234],\n \
                      \"a \\\" \\\\\": \"ü \u{85}\u{2028}\u{2029}\" }\n";
        let mut line = BytesMut::from("ü\u{85}");
        write_line(&mut line, &compact(stored.as_bytes()).unwrap());
        let expected = "ü\u{85}{\"b\":[94.52706955539223,1.10,1E400,123456789012345678901234],\
                        \"a \\\" \\\\\":\"ü \\u0085\\u2028\\u2029\"}\n";
        assert_eq!(line, expected);
        assert!(compact(b"1 2").is_err());
    }
}
