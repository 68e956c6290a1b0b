//! Parses JSON bodies. Tolerates what editors and shells produce: a byte order mark, UTF-16, and
//! the surrounding single quotes that Windows' `cmd` does not remove.

use std::borrow::Cow;

use serde::de::{DeserializeOwned, IgnoredAny};

use crate::http::error::Failure;
use crate::text;

/// Number of bytes of an invalid body quoted in the error.
const SHOWN_BYTES: usize = 32;

/// Parses a body that must be one JSON object.
///
/// # Errors
///
/// 400 for an invalid body. If the JSON is malformed, the error quotes its start and gives advice.
pub(crate) fn parse_object<T: DeserializeOwned>(body: &[u8]) -> Result<T, Failure> {
    let text = decode(body)?;
    // serde would accept an array for a struct whose fields are all optional.
    if !text.trim_start().starts_with('{') {
        return Err(malformed(body, "expected an object"));
    }
    serde_json::from_str(&text).map_err(|error| match error.is_data() {
        true => Failure::invalid(format!("the JSON body is invalid for this route: {error}")),
        false => malformed(body, &error.to_string()),
    })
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
    let text =
        text::decode(body).ok_or_else(|| malformed(body, "it is neither UTF-8 nor UTF-16"))?;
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
    let advice = match body.trim_ascii_start() {
        [] => return Failure::invalid("the body is empty; this route needs JSON"),
        [b'\'', ..] => QUOTING,
        [b'{', ..] if !body.contains(&b'"') => QUOTING,
        [0x1f, 0x8b, ..] => "The body looks compressed: add `Content-Encoding: gzip`",
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => {
            "curl -d damages UTF-16: use --data-binary, or save the file as UTF-8"
        }
        _ => "Send JSON in UTF-8",
    };
    let mut start = String::new();
    for chunk in body[..body.len().min(SHOWN_BYTES)].utf8_chunks() {
        start += &text::escape_controls(chunk.valid());
        start += &chunk.invalid().escape_ascii().to_string();
    }
    Failure::invalid(format!(
        "invalid JSON body: {reason}. The body begins with `{start}`. {advice}"
    ))
}
