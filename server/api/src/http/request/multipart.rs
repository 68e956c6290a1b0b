//! Splits a `multipart/form-data` body into its fields (RFC 7578).

use std::convert::Infallible;

use bytes::Bytes;
use futures::{FutureExt as _, stream};
use http::header::CONTENT_DISPOSITION;

use crate::http::error::Failure;

/// Maximum number of fields in one form.
const MAX_FIELDS: usize = 1_000;

/// One field of a form.
#[derive(Debug)]
pub(super) struct FormField {
    pub(super) name: String,
    pub(super) content_type: Option<String>,
    pub(super) content: Bytes,
}

/// Returns the fields of a complete body.
///
/// # Errors
///
/// 400 when the body is not a valid multipart form, or has too many fields.
pub(super) fn fields(content_type: &str, body: Bytes) -> Result<Vec<FormField>, Failure> {
    // The whole body is in memory, so the parser never waits.
    let parsed = parse(content_type, body).now_or_never();
    let fields = parsed.unwrap_or(Err(multer::Error::IncompleteStream)).map_err(|error| {
        Failure::invalid(format!(
            "the multipart form cannot be read: {error}; let the client set Content-Type and its boundary"
        ))
    })?;
    if fields.len() > MAX_FIELDS {
        return Err(Failure::invalid(format!(
            "the form has more than {MAX_FIELDS} fields"
        )));
    }
    Ok(fields)
}

async fn parse(content_type: &str, body: Bytes) -> multer::Result<Vec<FormField>> {
    let boundary = multer::parse_boundary(content_type)?;
    let mut form = multer::Multipart::new(stream::iter([Ok::<_, Infallible>(body)]), boundary);
    let mut fields = Vec::new();
    while fields.len() <= MAX_FIELDS
        && let Some(field) = form.next_field().await?
    {
        fields.push(FormField {
            name: name_of(&field).unwrap_or_default(),
            content_type: field.content_type().map(ToString::to_string),
            content: field.bytes().await?,
        });
    }
    Ok(fields)
}

/// Returns the parameter `name` of a field. multer misses it in upper case, and after a file name
/// that contains the word.
fn name_of(field: &multer::Field<'_>) -> Option<String> {
    let header = String::from_utf8_lossy(field.headers().get(CONTENT_DISPOSITION)?.as_bytes());
    let (mut is_quoted, mut is_escaped) = (false, false);
    let mut parameters = header.split(|c| {
        is_quoted ^= c == '"' && !is_escaped;
        is_escaped = c == '\\' && !is_escaped;
        c == ';' && !is_quoted
    });
    parameters.find_map(|parameter| {
        let (name, value) = parameter.split_once('=')?;
        let is_name = name.trim().eq_ignore_ascii_case("name");
        is_name.then(|| value.trim().trim_matches('"').to_owned())
    })
}
