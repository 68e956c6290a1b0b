//! A JSON file as a source. It may have comments and trailing commas.

use std::borrow::Cow;

use conclave_shared::plan::JsonSlice;
use conclave_shared::syntax::json;
use serde::de::IgnoredAny;

use super::at_offset;
use super::collector::KeyCollector;
use super::error::SourceError;

/// Reads the result of [`without_comments`].
pub(super) fn read(text: &str, keys: &mut KeyCollector<'_>) -> Result<(), String> {
    JsonSlice::parse(text)?.for_each_key("", &mut |name, value, json| match value {
        Some(value) => keys
            .add(name.as_bytes(), value)
            .map_err(SourceError::into_message),
        None => {
            keys.add_null(|| json.at(&format!("`{name}` is null, and makes no key")));
            Ok(())
        }
    })
}

/// Replaces comments and trailing commas with spaces, so that errors keep their line and column.
pub(super) fn without_comments(text: &str) -> Result<Cow<'_, str>, String> {
    let mut values = serde_json::Deserializer::from_str(text).into_iter::<IgnoredAny>();
    if values.all(|it| it.is_ok()) {
        return Ok(text.into());
    }
    // The JSON reader reports all other errors.
    let (plain, end) = json::without_comments(text);
    if matches!(plain.as_bytes().get(end), Some(b'#' | b'/')) {
        let reason = "not valid JSON: comments start with `//`, or stand between `/*` and `*/`";
        return Err(at_offset(text, end, reason));
    }
    Ok(plain.into())
}
