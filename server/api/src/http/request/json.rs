//! Parses JSON bodies. Tolerates what editors and shells produce: UTF-8 or UTF-16 with a byte order
//! mark, and the surrounding single quotes that Windows' `cmd` does not remove.

use std::borrow::Cow;
use std::io::Write as _;

use conclave_base::util::text::escape_controls;
use conclave_shared::{limits, text};
use serde::de::{DeserializeOwned, IgnoredAny};

use crate::http::error::Failure;

/// Number of bytes of an invalid body quoted in the error.
const SHOWN_BYTES: usize = 32;
/// Longest error of the parser that is passed on.
const ERROR_BYTES: usize = 512;
/// Most values of any type in an object body, per operation that it may have. An operation and a
/// condition have 17 at most.
const VALUES_PER_OPERATION: usize = 18;
const MIN_VALUES: usize = 4_096;
/// Deepest nesting, as in the parser.
const MAX_DEPTH: usize = 128;
/// Longest string in an object body. The largest value in base64 has 1.4 MiB.
const STRING_BYTES: usize = 2 * limits::VALUE_BYTES;

/// Parses a body that must be one JSON object.
///
/// # Errors
///
/// 400 for an invalid body. If the JSON is malformed, the error quotes its start and gives advice.
pub(crate) fn parse_object<T: DeserializeOwned>(body: &[u8]) -> Result<T, Failure> {
    parse_operations(body, limits::OPS_PER_REQUEST)
}

/// As [`parse_object`], for a body that may have `most` operations and as many conditions.
pub(crate) fn parse_operations<T: DeserializeOwned>(
    body: &[u8],
    most: usize,
) -> Result<T, Failure> {
    let text = decode(body)?;
    // serde would accept an array for a struct whose fields are all optional.
    if !text.trim_start().starts_with('{') {
        return Err(malformed(body, "expected an object"));
    }
    check_size(&text, most)?;
    serde_json::from_str(&text).map_err(|error| match error.is_data() {
        true => Failure::invalid(format!(
            "the JSON body is invalid for this route: {}",
            shortened(&error)
        )),
        false => malformed(body, &error.to_string()),
    })
}

/// Refuses a text that would take many times its size once it is parsed. No valid request comes
/// near these limits.
fn check_size(text: &str, most: usize) -> Result<(), Failure> {
    let max_values = MIN_VALUES.max(most * VALUES_PER_OPERATION);
    if text.len() <= MIN_VALUES {
        return Ok(());
    }
    let (mut values, mut string, mut bytes) = (0, None, text.bytes());
    let mut depth = 0_usize;
    while let Some(byte) = bytes.next() {
        match (byte, &mut string) {
            (b'[' | b'{', None) if depth == MAX_DEPTH => {
                return Err(malformed(text.as_bytes(), "it is nested too deeply"));
            }
            (b']' | b'}', None) => depth = depth.saturating_sub(1),
            (b'"', None) => string = Some(0),
            (b',' | b'[' | b'{', None) if values == max_values => {
                let detail = format!(
                    "the JSON body has more than {max_values} values; a request may have {most} keys, operations or conditions"
                );
                return Err(Failure::too_large(detail, most));
            }
            (b',', None) => values += 1,
            (b'[' | b'{', None) => (values, depth) = (values + 1, depth + 1),
            (_, None) => {}
            (b'"', Some(length)) if *length > STRING_BYTES => {
                let detail = "a string in the JSON body is above the limit for values";
                let failure = Failure::too_large(detail, limits::VALUE_BYTES);
                return Err(failure.with_count(*length as u64));
            }
            (b'"', Some(_)) => string = None,
            (byte, Some(length)) => {
                // An escape counts as one byte.
                if byte == b'\\' && bytes.next() == Some(b'u') {
                    bytes.nth(3);
                }
                *length += 1;
            }
        }
    }
    Ok(())
}

/// Returns the start of a parser's error, which may quote a whole string of the body.
fn shortened(error: &serde_json::Error) -> String {
    let mut start = [0; ERROR_BYTES];
    let mut rest = &mut start[..];
    let is_whole = write!(rest, "{error}").is_ok();
    let length = ERROR_BYTES - rest.len();
    let text = String::from_utf8_lossy(&start[..length]).into_owned();
    if is_whole { text } else { text + "…" }
}

/// Checks that a body is valid JSON of any type, and returns it as UTF-8.
///
/// # Errors
///
/// As [`parse_object`].
pub(crate) fn validated(body: &[u8]) -> Result<Cow<'_, str>, Failure> {
    let text = decode(body)?;
    serde_json::from_str::<IgnoredAny>(&text)
        .map_err(|error| malformed(body, &error.to_string()))?;
    Ok(text)
}

fn decode(body: &[u8]) -> Result<Cow<'_, str>, Failure> {
    let text = text::decode(body).map_err(|error| malformed(body, &error.fault.to_string()))?;
    match text
        .trim()
        .strip_prefix('\'')
        .and_then(|rest| rest.strip_suffix('\''))
    {
        Some(unquoted) => Ok(Cow::Owned(unquoted.to_owned())),
        None => Ok(text),
    }
}

fn malformed(body: &[u8], reason: &str) -> Failure {
    const QUOTING: &str = "JSON needs double quotes, which Windows' cmd and PowerShell remove: \
        write them as \\\", or send a file with --data-binary @FILE";
    const USE_UTF8: &str = "Send JSON in UTF-8";
    let advice = match body.trim_ascii_start() {
        [] => return Failure::invalid("the body is empty; this route needs JSON"),
        [0x1f, 0x8b, ..] => "The body looks compressed: add `Content-Encoding: gzip`",
        // Neither a shell's arguments nor curl -d pass on a zero byte.
        _ if body.contains(&0) => USE_UTF8,
        [b'\'', ..] => QUOTING,
        [b'{', ..] if !body.contains(&b'"') => QUOTING,
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => {
            "curl -d damages UTF-16: use --data-binary, or save the file as UTF-8"
        }
        _ => USE_UTF8,
    };
    let mut start = String::new();
    for chunk in body[..body.len().min(SHOWN_BYTES)].utf8_chunks() {
        start += &escape_controls(chunk.valid());
        start += &chunk.invalid().escape_ascii().to_string();
    }
    Failure::invalid(format!(
        "invalid JSON body: {reason}. The body begins with `{start}`. {advice}"
    ))
}
