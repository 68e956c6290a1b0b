//! Finds the value in a request body: the body itself, or the field `value` of a form.
//!
//! `curl -d` labels every body as a form, so a form without a field `value` is stored unchanged,
//! unless it has only the route's parameters.
//! Beside `value`, a form may carry the same conditions as the query. Any other field is refused,
//! because dropping it would lose data.

use bytes::Bytes;
use conclave_shared::limits;
use conclave_state::ContentType;
use http::HeaderMap;
use http::header::{CONTENT_RANGE, CONTENT_TYPE};
use percent_encoding::percent_decode;

use super::extract;
use super::multipart::{self, FormField};
use super::params::Params;
use crate::http::error::Failure;
use crate::http::render::{BINARY, PLAIN};

/// Form fields that are treated as the query parameter of the same name.
const FIELDS: [&str; 5] = ["cas", "prevExist", "prevIndex", "prevValue", "ttl"];
/// The other parameters of a write. They count only in the query.
const QUERY_ONLY: [&str; 5] = ["add", "lease", "prev", "redirect", "restore"];

const URL_ENCODED: &str = "application/x-www-form-urlencoded";
const MULTIPART: &str = "multipart/form-data";

/// A value to be stored.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct SubmittedValue {
    pub(crate) value: Bytes,
    pub(crate) content_type: ContentType,
}

/// Finds the value in a body, and adds a form's other fields to the parameters.
///
/// # Errors
///
/// 400 for an unusable content type, an unknown field beside `value=`, or a form that has only
/// parameters; 413 above the limit.
pub(crate) fn submitted(
    headers: &HeaderMap,
    body: Bytes,
    params: &mut Params<'_>,
) -> Result<SubmittedValue, Failure> {
    let label = stored_content_type(headers)?;
    // Forms escape line breaks, so a body that ends in one is a file sent with `--data-binary`.
    let is_form = label
        .as_ref()
        .is_some_and(|label| has_type(label, URL_ENCODED))
        && !matches!(body.last(), Some(b'\n' | b'\r'));
    let field = match is_form && url_encoded(&body).any(|(name, _)| name == b"value") {
        true => Some(value_field(url_encoded(&body).map(decode_field), params)?),
        false => multipart_value(label.as_deref(), &body, params)?,
    };
    if let (None, Some(label)) = (&field, &label) {
        if has_type(label, URL_ENCODED) {
            refuse_saved_form(&body)?;
            // Forms escape these bytes, so such a body is a text of settings that begins with `ttl=`.
            let is_settings = |text: &[u8]| text.iter().any(|it| b"=\n\r".contains(it));
            if !url_encoded(&body).any(|(_, text)| is_settings(text)) {
                refuse_only_parameters(url_encoded(&body).map(|(name, _)| name))?;
            }
        } else if has_type(label, MULTIPART) {
            let fields = multipart::fields(label, body.clone())?;
            refuse_only_parameters(fields.iter().map(|field| field.name.as_bytes()))?;
        }
    }
    checked(headers, field.unwrap_or_else(|| unchanged(label, body)))
}

/// Refuses a form such as `add=1` or `ttl=30`, which would replace the value that it is meant for.
fn refuse_only_parameters<'a>(mut names: impl Iterator<Item = &'a [u8]>) -> Result<(), Failure> {
    let parameter = |name: &[u8]| {
        let mut known = FIELDS.into_iter().chain(QUERY_ONLY);
        known.find(|it| it.as_bytes() == name)
    };
    match names.next().and_then(parameter) {
        Some(first) if names.all(|name| parameter(name).is_some()) => {
            Err(Failure::invalid(format!(
                "the form has the parameter `{first}` and no `value`; put parameters in the URL, as \
                 in `?{first}=…`, and send any value as the body. To store this body, send it with \
                 another Content-Type, such as text/plain"
            )))
        }
        _ => Ok(()),
    }
}

/// Refuses a form with a condition or a TTL that a shell or an editor has given a line end or a byte
/// order mark. Stored as a file, it would overwrite the key unconditionally.
fn refuse_saved_form(body: &[u8]) -> Result<(), Failure> {
    if !body.contains(&b'&') {
        return Ok(());
    }
    let text = conclave_shared::text::decode(body);
    let line = text.as_deref().map_or(body, str::as_bytes).trim_ascii_end();
    let has = |field: &str| url_encoded(line).any(|(name, _)| name == field.as_bytes());
    if line.contains(&b'\n') || !has("value") {
        return Ok(());
    }
    FIELDS.into_iter().find(|field| has(field)).map_or(Ok(()), |field| {
        Err(Failure::invalid(format!(
            "the body is a form with `value` and `{field}`, but has a line end or a byte order mark. \
             Send it without them, as curl -d does; to store the whole body, send it with another \
             Content-Type, such as text/plain"
        )))
    })
}

/// As [`submitted`], but does not parse URL-encoded forms: the body `value=text` is stored
/// literally.
pub(crate) fn raw(
    headers: &HeaderMap,
    body: Bytes,
    params: &mut Params<'_>,
) -> Result<SubmittedValue, Failure> {
    let label = stored_content_type(headers)?;
    let field = multipart_value(label.as_deref(), &body, params)?;
    checked(headers, field.unwrap_or_else(|| unchanged(label, body)))
}

fn unchanged(label: Option<ContentType>, value: Bytes) -> SubmittedValue {
    let label = label.filter(|label| !has_type(label, URL_ENCODED));
    SubmittedValue {
        content_type: label.unwrap_or_else(|| guess(&value)),
        value,
    }
}

fn checked(headers: &HeaderMap, submitted: SubmittedValue) -> Result<SubmittedValue, Failure> {
    whole(headers)?;
    check_size(&submitted.value)?;
    Ok(submitted)
}

/// Refuses a partial upload (`curl -C`), which would replace the whole value (RFC 9110 §14.5).
fn whole(headers: &HeaderMap) -> Result<(), Failure> {
    if headers.contains_key(CONTENT_RANGE) {
        return Err(Failure::invalid(
            "`Content-Range` is not supported: send the whole value",
        ));
    }
    Ok(())
}

pub(crate) fn check_size(value: &Bytes) -> Result<(), Failure> {
    if value.len() > limits::VALUE_BYTES {
        let detail = format!("a value of {} bytes is above the limit", value.len());
        return Err(Failure::too_large(detail, limits::VALUE_BYTES).with_count(value.len() as u64));
    }
    Ok(())
}

fn stored_content_type(headers: &HeaderMap) -> Result<Option<ContentType>, Failure> {
    let Some(text) = extract::header(headers, &CONTENT_TYPE)?.filter(|text| !text.is_empty())
    else {
        return Ok(None);
    };
    extract::to_content_type(&text).map(Some)
}

fn has_type(content_type: &str, media_type: &str) -> bool {
    let essence = content_type.split(';').next().unwrap_or_default().trim();
    essence.eq_ignore_ascii_case(media_type)
}

fn guess(body: &[u8]) -> ContentType {
    if std::str::from_utf8(body).is_ok() {
        conclave_state::shared(PLAIN)
    } else {
        conclave_state::shared(BINARY)
    }
}

fn multipart_value(
    label: Option<&str>,
    body: &Bytes,
    params: &mut Params<'_>,
) -> Result<Option<SubmittedValue>, Failure> {
    let Some(label) = label.filter(|label| has_type(label, MULTIPART)) else {
        return Ok(None);
    };
    let fields = multipart::fields(label, body.clone())?;
    let has_value = fields.iter().any(|field| field.name == "value");
    has_value
        .then(|| value_field(fields.into_iter(), params))
        .transpose()
}

/// Returns the field `value`, and adds the other fields to the parameters.
fn value_field(
    fields: impl Iterator<Item = FormField>,
    params: &mut Params<'_>,
) -> Result<SubmittedValue, Failure> {
    let mut value = None;
    for FormField {
        name,
        content_type,
        content,
    } in fields
    {
        if name == "value" {
            let label = content_type
                .as_deref()
                .map(extract::to_content_type)
                .transpose()?;
            // Copy, so that a stored value does not retain the rest of the body's memory.
            let content = Bytes::copy_from_slice(&content);
            if value.replace(unchanged(label, content)).is_some() {
                return Err(Failure::invalid("the form has two `value` fields"));
            }
        } else if FIELDS.contains(&&*name) {
            let Ok(text) = String::from_utf8(content.into()) else {
                return Err(Failure::invalid(format!(
                    "form field `{name}` is not UTF-8"
                )));
            };
            params.add(name, text)?;
        } else {
            return Err(Failure::invalid(format!(
                "the form has a field `{name:.40}` beside `value`; to store the whole body, send it \
                 with another Content-Type, such as text/plain"
            )));
        }
    }
    value.ok_or_else(|| Failure::invalid("the form has no field `value`"))
}

fn url_encoded(body: &[u8]) -> impl Iterator<Item = (&[u8], &[u8])> {
    let fields = body.split(|byte| *byte == b'&');
    fields.filter(|field| !field.is_empty()).map(split_field)
}

fn decode_field((name, text): (&[u8], &[u8])) -> FormField {
    FormField {
        name: String::from_utf8_lossy(name).into_owned(),
        content_type: Some(PLAIN.to_owned()),
        content: decode(text).into(),
    }
}

fn split_field(field: &[u8]) -> (&[u8], &[u8]) {
    match field.iter().position(|b| *b == b'=') {
        Some(at) => (&field[..at], &field[at + 1..]),
        // Text without `=` is not a form field.
        None => (b"", field),
    }
}

/// Decodes as browsers do: an invalid escape is kept literally.
fn decode(text: &[u8]) -> Vec<u8> {
    let spaced: Vec<u8> = text
        .iter()
        .map(|b| if *b == b'+' { b' ' } else { *b })
        .collect();
    percent_decode(&spaced).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const FORM: &str = "application/x-www-form-urlencoded";

    fn submit(label: Option<&str>, body: &[u8]) -> Result<(Vec<u8>, String), Failure> {
        let mut headers = HeaderMap::new();
        if let Some(label) = label {
            headers.insert(CONTENT_TYPE, label.parse().unwrap());
        }
        let mut params = Params::default();
        let found = submitted(&headers, Bytes::copy_from_slice(body), &mut params)?;
        Ok((found.value.to_vec(), found.content_type.to_string()))
    }

    #[test]
    fn the_projects_curl_commands_store_what_they_mean() {
        let plain = |value: &str| (value.as_bytes().to_vec(), "text/plain".to_owned());
        assert_eq!(submit(Some(FORM), b"value=world").unwrap(), plain("world"));
        assert_eq!(submit(Some(FORM), b"mydata").unwrap(), plain("mydata"));
        assert_eq!(
            submit(Some(FORM), b"value=a+b%20%zz=1").unwrap(),
            plain("a b %zz=1")
        );
        assert_eq!(submit(Some(FORM), b"value=").unwrap(), plain(""));
        assert_eq!(submit(Some(FORM), b"a=1&b=2").unwrap(), plain("a=1&b=2"));
        assert_eq!(submit(Some(FORM), b"value").unwrap(), plain("value"));
        assert_eq!(submit(None, b"").unwrap(), plain(""));
        let json = submit(Some("application/json"), b"value=1").unwrap();
        assert_eq!(json, (b"value=1".to_vec(), "application/json".to_owned()));
    }

    #[test]
    fn bytes_that_are_no_text_keep_their_bytes() {
        let binary = (b"\xff\x00".to_vec(), "application/octet-stream".to_owned());
        assert_eq!(submit(Some(FORM), b"\xff\x00").unwrap(), binary);
        assert_eq!(submit(None, b"\xff\x00").unwrap(), binary);
        assert_eq!(submit(Some(FORM), b"value=%FF%00").unwrap().0, b"\xff\x00");
    }

    #[test]
    fn a_form_is_stored_whole_or_refused() {
        for body in [
            "value=a&b=c",
            "b=c&value=a",
            "value=a&value=b",
            "value=a&stray",
        ] {
            assert!(submit(Some(FORM), body.as_bytes()).is_err(), "{body}");
        }
        let mut headers = HeaderMap::new();
        headers.insert(CONTENT_TYPE, FORM.parse().unwrap());
        let mut params = Params::default();
        submitted(
            &headers,
            Bytes::from_static(b"prevExist=false&value=a"),
            &mut params,
        )
        .unwrap();
        assert_eq!(params.take("prevExist").unwrap().as_deref(), Some("false"));
    }

    #[test]
    fn a_condition_is_never_stored_as_part_of_a_file() {
        let utf16: Vec<u8> = "\u{feff}cas=0&value=x\r\n"
            .encode_utf16()
            .flat_map(u16::to_le_bytes)
            .collect();
        for body in [
            &b"prevExist=false&value=x\n"[..],
            b"value=x&prevValue=a\r\n",
            b"value=\xff&ttl=5\n\n",
            b"\xef\xbb\xbfvalue=x&prevIndex=7",
            &utf16,
        ] {
            let failure = submit(Some(FORM), body).unwrap_err();
            assert!(failure.detail().contains("line end"), "{failure:?}");
            assert_eq!(submit(Some("text/plain"), body).unwrap().0, body);
        }
        for file in [&b"value=x\n"[..], b"a=1&ttl=5\n", b"# a\nvalue=x&cas=0\n"] {
            assert_eq!(submit(Some(FORM), file).unwrap().0, file);
        }
    }

    #[test]
    fn a_multipart_field_is_found_however_its_name_is_written() {
        for disposition in [
            r#"form-data; NAME="value""#,
            r#"form-data; filename="my name.txt"; name="value""#,
            r#"form-data; filename="a\"; name=b"; name=value"#,
        ] {
            let body = format!("--b\r\nContent-Disposition: {disposition}\r\n\r\nx\r\n--b--\r\n");
            let found = submit(Some("multipart/form-data; boundary=b"), body.as_bytes());
            assert_eq!(found.unwrap().0, b"x", "{disposition}");
        }
    }

    #[test]
    fn values_have_a_limit_of_their_own() {
        let (most, above) = (
            vec![b'x'; limits::VALUE_BYTES],
            vec![b'x'; limits::VALUE_BYTES + 1],
        );
        assert!(submit(None, &most).is_ok());
        assert!(submit(None, &above).is_err());
        assert!(submit(Some(FORM), &[b"value=", &most[..]].concat()).is_ok());
        assert!(submit(Some(FORM), &[b"value=", &above[..]].concat()).is_err());
    }
}
