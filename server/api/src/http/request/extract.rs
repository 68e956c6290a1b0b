//! Parses keys, read options and write options from a request.
//!
//! Everything is validated before the node is called. Contradictory input is refused, never
//! resolved by precedence.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD_NO_PAD;
use conclave_base::util::units;
use conclave_core::node::{ApplyWait, ReadOptions, Routing, WriteRequest};
use conclave_shared::{ReadLevel, limits};
use conclave_state::{
    ContentType, Guard, InvalidKey, Key, LeaseId, Lifetime, LockName, Op, RequestId, TextKey,
};
use http::{HeaderMap, HeaderName};

use super::params::{Params, decode_path, number};
use crate::http::error::Failure;
use crate::http::headers;

/// Returns the key of a request: the rest of its path after `prefix`, or `?key=`, but not both.
///
/// # Errors
///
/// 400 for an invalid escape, an invalid key, or a key given both ways.
pub(crate) fn key(
    path: &str,
    prefix: &str,
    params: &mut Params<'_>,
) -> Result<Option<TextKey>, Failure> {
    key_text(path, prefix, params)?
        .map(|text| to_key(&text))
        .transpose()
}

/// As [`key`], for any key of the replicated state. It may be long, or start with a slash: as `%2F`
/// in the path, or in the query. `?key_base64=` names any bytes.
pub(crate) fn native_key(
    path: &str,
    prefix: &str,
    params: &mut Params<'_>,
) -> Result<Option<Key>, Failure> {
    match (key_text(path, prefix, params)?, params.take("key_base64")?) {
        (None, None) => Ok(None),
        (Some(text), None) => to_native_key(&text).map(Some),
        (None, Some(encoded)) => base64_key("key_base64", &encoded).map(Some),
        (Some(_), Some(_)) => Err(Failure::invalid(
            "the key is given as text and as `key_base64`; give it once",
        )),
    }
}

fn key_text<'a, 'q: 'a>(
    path: &'a str,
    prefix: &str,
    params: &mut Params<'q>,
) -> Result<Option<Cow<'a, str>>, Failure> {
    let rest = path.strip_prefix(prefix).filter(|rest| !rest.is_empty());
    if let Some(rest) = rest.filter(|rest| rest.starts_with('/')) {
        // A doubled slash is more often the mistake of a script that joins paths.
        to_key(&decode_path(rest)?)?;
    }
    let in_path = rest.map(decode_path).transpose()?;
    let in_query = params.take("key")?;
    match (in_path, in_query) {
        (None, None) => Ok(None),
        (Some(text), None) | (None, Some(text)) => Ok(Some(text)),
        (Some(_), Some(_)) => Err(Failure::invalid(
            "the key is given in the path and as `?key=`; give it once",
        )),
    }
}

/// As [`key`], but a missing key is an error.
pub(crate) fn required_key(
    path: &str,
    prefix: &str,
    params: &mut Params<'_>,
) -> Result<TextKey, Failure> {
    key(path, prefix, params)?.ok_or_else(no_key)
}

pub(crate) fn no_key() -> Failure {
    Failure::invalid("no key: give it in the path or as `?key=`")
}

/// Checks a key of a compatibility API or a multi-master key, which never start with a slash.
pub(crate) fn to_key(text: &str) -> Result<TextKey, Failure> {
    let key = TextKey::try_from(text)?;
    if key.starts_with('/') {
        return Err(Failure::invalid(format!("key `{key}` starts with `/`")));
    }
    Ok(key)
}

pub(crate) fn to_native_key(text: &str) -> Result<Key, Failure> {
    Ok(Key::from_bytes(text.as_bytes())?)
}

/// Decodes a key in either alphabet of base64. A query turns an unescaped `+` into a space.
pub(crate) fn base64_key(name: &str, encoded: &str) -> Result<Key, Failure> {
    let standard = encoded
        .replace([' ', '-'], "+")
        .replace('_', "/")
        .replace(['\r', '\n'], "");
    match BASE64_STANDARD_NO_PAD.decode(standard.trim_end_matches('=')) {
        Ok(bytes) => Ok(Key::from_bytes(&bytes)?),
        Err(error) => Err(Failure::invalid(format!("`{name}` is not base64: {error}"))),
    }
}

/// Returns the text of a key, for a request that takes no binary one.
pub(crate) fn text_for<'k>(request: &str, key: &'k Key) -> Result<&'k str, Failure> {
    key.as_text().ok_or_else(|| {
        Failure::invalid(format!(
            "{request} needs a key that is UTF-8, and `{key}` is not"
        ))
    })
}

impl From<InvalidKey> for Failure {
    fn from(error: InvalidKey) -> Self {
        Self::invalid(error.to_string())
    }
}

pub(crate) fn lease_id(text: &str) -> Result<LeaseId, Failure> {
    match text.parse() {
        Ok(id @ 1..) => Ok(LeaseId(id)),
        Ok(0) | Err(_) => Err(Failure::invalid(format!(
            "the lease id is `{text}`; expected a decimal number above 0"
        ))),
    }
}

/// Combines a put's TTL and lease, of which it may have one.
pub(crate) fn ttl_or_lease(ttl_ms: Option<u64>, lease: Option<&str>) -> Result<Lifetime, Failure> {
    match (ttl_ms, lease) {
        (Some(_), Some(_)) => Err(Failure::invalid("a key has a TTL or a lease, not both")),
        (None, Some(lease)) => lease_id(lease).map(Lifetime::Lease),
        (ttl_ms, None) => Ok(ttl_ms.into()),
    }
}

/// Consumes the read parameters.
pub(crate) fn read_options(params: &mut Params<'_>) -> Result<ReadOptions, Failure> {
    let level = read_level(params)?;
    let max_stale = params
        .take("max_stale")?
        .map(|text| duration("max_stale", &text))
        .transpose()?;
    if max_stale.is_some() && level != ReadLevel::Stale {
        return Err(Failure::invalid(
            "`max_stale` applies only to stale reads: add `level=stale`",
        ));
    }
    let mut options = ReadOptions::level(level);
    options.max_stale = max_stale;
    options.min_revision = params.take_number("min_revision")?;
    if let Some(text) = params.take("wait")? {
        options.wait = duration("wait", &text)?;
        if options.wait > Duration::from_millis(limits::READ_WAIT_MS) {
            let most = limits::READ_WAIT_MS;
            return Err(Failure::invalid(format!(
                "`wait` is above the limit of {most} ms"
            )));
        }
    }
    options.routing = routing(params)?;
    Ok(options)
}

pub(crate) fn read_level(params: &mut Params<'_>) -> Result<ReadLevel, Failure> {
    let mut level = None;
    let mut want = |wanted: ReadLevel| match level.replace(wanted) {
        Some(other) if other != wanted => Err(Failure::invalid(format!(
            "read levels `{other}` and `{wanted}` contradict each other"
        ))),
        _ => Ok(()),
    };
    if let Some(word) = params.take("level")? {
        match word.parse() {
            Ok(level) => want(level)?,
            Err(error) => return Err(Failure::invalid(format!("{error}"))),
        }
    }
    for bare in [ReadLevel::Stale, ReadLevel::Consistent] {
        if params.is_on(bare.as_str())? {
            want(bare)?;
        }
    }
    Ok(level.unwrap_or_default())
}

/// Parses a duration with units.
pub(crate) fn duration(name: &str, text: &str) -> Result<Duration, Failure> {
    units::duration(text).ok_or_else(|| not_a_duration(name, text))
}

fn not_a_duration(name: &str, text: &str) -> Failure {
    Failure::invalid(format!(
        "`{name}` is `{text}`; expected a duration such as 200ms, 2s, 1h30m or 7d"
    ))
}

/// Returns a key's TTL in milliseconds, from the header `ttl` (seconds) or from `?ttl=10s`.
pub(crate) fn ttl(headers: &HeaderMap, params: &mut Params<'_>) -> Result<Option<u64>, Failure> {
    let seconds = header(headers, &headers::TTL)?;
    let in_header = seconds.map(|text| lifetime(text.trim())).transpose()?;
    let in_query = params
        .take("ttl")?
        .map(|text| lifetime(&text))
        .transpose()?;
    match (in_header, in_query) {
        (Some(one), Some(other)) if one != other => Err(Failure::invalid(
            "the header `ttl` and the parameter `ttl` contradict each other",
        )),
        (one, other) => Ok(one.or(other)),
    }
}

/// Parses a key's TTL: a duration, or a number of seconds.
pub(crate) fn lifetime(text: &str) -> Result<u64, Failure> {
    let ttl = units::duration_or_seconds(text).ok_or_else(|| not_a_duration("ttl", text))?;
    checked_ttl(conclave_base::runtime::clock::millis(ttl))
}

/// Checks that a key's TTL is within the allowed range.
pub(crate) fn checked_ttl(ttl_ms: u64) -> Result<u64, Failure> {
    match limits::KEY_TTL_MS.contains(&ttl_ms) {
        true => Ok(ttl_ms),
        false => Err(Failure::invalid(format!(
            "a `ttl` of {ttl_ms} ms is not between 1 second and 365 days"
        ))),
    }
}

/// Refuses the `ttl` header, for routes that would otherwise ignore it.
pub(crate) fn no_ttl(headers: &HeaderMap) -> Result<(), Failure> {
    match headers.contains_key(&headers::TTL) {
        true => Err(Failure::invalid("this request takes no `ttl`")),
        false => Ok(()),
    }
}

/// Parses `Conclave-Lock: <name>;token=<n>`, where the name is percent-encoded.
pub(crate) fn guard(text: &str) -> Result<Guard, Failure> {
    let parts = text.rsplit_once(";token=");
    let Some((name, token)) = parts else {
        return Err(Failure::invalid(format!(
            "`Conclave-Lock` is `{text}`; expected `<name>;token=<n>`"
        )));
    };
    Ok(Guard {
        lock: to_lock_name(&decode_path(name.trim())?)?,
        token: number("token", token.trim())?,
    })
}

/// Checks a content type that is to be stored.
pub(crate) fn to_content_type(text: &str) -> Result<ContentType, Failure> {
    let most = limits::CONTENT_TYPE_BYTES;
    let is_visible = text.bytes().all(|b| (32..127).contains(&b));
    if is_visible && (1..=most).contains(&text.len()) {
        return Ok(conclave_state::shared(text));
    }
    Err(Failure::invalid(format!(
        "the content type must be 1 to {most} printable ASCII characters"
    )))
}

pub(crate) fn to_lock_name(text: &str) -> Result<LockName, Failure> {
    LockName::try_from(text).map_err(|error| Failure::invalid(error.to_string()))
}

/// Parses a request id. Surrounding quotes, as in a structured header field, are removed.
pub(crate) fn request_id(text: &str) -> Result<RequestId, Failure> {
    let bare = text
        .strip_prefix('"')
        .and_then(|rest| rest.strip_suffix('"'))
        .unwrap_or(text);
    RequestId::new(bare).ok_or_else(|| {
        let most = limits::REQUEST_ID_BYTES;
        Failure::invalid(format!(
            "the request id must be 1 to {most} visible ASCII characters"
        ))
    })
}

/// Consumes `limit`, the page size.
pub(crate) fn limit(params: &mut Params<'_>) -> Result<Option<usize>, Failure> {
    let Some(limit) = params.take_number("limit")? else {
        return Ok(None);
    };
    match usize::try_from(limit) {
        Ok(limit) if (1..=limits::PAGE_ENTRIES).contains(&limit) => Ok(Some(limit)),
        Ok(_) | Err(_) => {
            let most = limits::PAGE_ENTRIES;
            Err(Failure::invalid(format!(
                "`limit` is `{limit}`; expected 1 to {most}"
            )))
        }
    }
}

/// Consumes `redirect=true`.
pub(crate) fn routing(params: &mut Params<'_>) -> Result<Routing, Failure> {
    Ok(if params.is_on("redirect")? {
        Routing::Redirect
    } else {
        Routing::Forward
    })
}

/// The options that all writes share.
#[derive(Debug, Clone)]
pub(crate) struct WriteFrame {
    request_id: Option<RequestId>,
    client: Option<Arc<str>>,
    guard: Option<Guard>,
    routing: Routing,
    /// Only a request with an id needs it.
    read_at: Option<std::time::Instant>,
}

impl WriteFrame {
    /// Reads the headers and parameters that every write understands.
    pub(crate) fn parse(headers: &HeaderMap, params: &mut Params<'_>) -> Result<Self, Failure> {
        let guard = header(headers, &headers::LOCK)?
            .map(|text| guard(&text))
            .transpose()?;
        let request_id = header(headers, &headers::IDEMPOTENCY_KEY)?
            .map(|text| request_id(&text))
            .transpose()?;
        let client = client_label(headers)?;
        if client
            .as_ref()
            .is_some_and(|label| label.len() > limits::CLIENT_LABEL_BYTES)
        {
            let most = limits::CLIENT_LABEL_BYTES;
            return Err(Failure::invalid(format!(
                "`Conclave-Client` is longer than {most} bytes"
            )));
        }
        let routing = routing(params)?;
        Ok(Self {
            read_at: request_id
                .is_some()
                .then(conclave_base::runtime::clock::now),
            request_id,
            client: client.map(|label| (*label).into()),
            guard,
            routing,
        })
    }

    pub(crate) fn request(&self, op: Op) -> WriteRequest {
        WriteRequest {
            op,
            request_id: self.request_id.clone(),
            caller: None,
            client: self.client.clone(),
            guard: self.guard.clone(),
            routing: self.routing,
            apply_wait: ApplyWait::Never,
            read_at: self.read_at,
        }
    }
}

/// Returns a header as text, and refuses duplicates.
pub(crate) fn header<'h>(
    headers: &'h HeaderMap,
    name: &HeaderName,
) -> Result<Option<Cow<'h, str>>, Failure> {
    let mut values = headers.get_all(name).iter();
    let Some(value) = values.next() else {
        return Ok(None);
    };
    if values.next().is_some() {
        return Err(Failure::invalid(format!("header `{name}` is given twice")));
    }
    match std::str::from_utf8(value.as_bytes()) {
        Ok(text) => Ok(Some(Cow::Borrowed(text))),
        Err(error) => Err(Failure::invalid(format!(
            "header `{name}` is not UTF-8: {error}"
        ))),
    }
}

/// Returns the header `Conclave-Client`. The form `UTF-8''Zo%C3%AB` of RFC 8187 is decoded, because
/// browsers cannot be relied on to send UTF-8.
///
/// # Errors
///
/// As [`header`], also for the decoded label.
pub(crate) fn client_label(headers: &HeaderMap) -> Result<Option<Cow<'_, str>>, Failure> {
    let label = header(headers, &headers::CLIENT)?;
    let Some(encoded) = label.as_deref().and_then(|it| it.strip_prefix("UTF-8''")) else {
        return Ok(label);
    };
    let decoded = percent_encoding::percent_decode_str(encoded).decode_utf8();
    match decoded {
        Ok(text) if !text.contains(char::is_control) => Ok(Some(text.into_owned().into())),
        _ => Err(Failure::invalid(
            "`Conclave-Client` must encode UTF-8 text without control characters",
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options(query: &str) -> Result<ReadOptions, Failure> {
        read_options(&mut Params::parse(Some(query))?)
    }

    #[test]
    fn levels_are_named_or_bare() {
        for (query, level) in [
            ("", ReadLevel::Consistent),
            ("level=default", ReadLevel::Default),
            ("level=stale", ReadLevel::Stale),
            ("stale", ReadLevel::Stale),
            ("consistent", ReadLevel::Consistent),
            ("level=consistent&consistent=true", ReadLevel::Consistent),
            ("stale=false", ReadLevel::Consistent),
        ] {
            assert_eq!(options(query).unwrap().level, level, "{query}");
        }
        for query in [
            "level=strong",
            "level",
            "stale&consistent",
            "level=default&stale",
        ] {
            assert!(options(query).is_err(), "{query}");
        }
    }

    #[test]
    fn read_bounds_have_units_and_limits() {
        let parsed = options("stale&max_stale=200ms&min_revision=7&wait=2s&redirect=true").unwrap();
        assert_eq!(parsed.max_stale, Some(Duration::from_millis(200)));
        assert_eq!(
            (parsed.min_revision, parsed.wait),
            (Some(7), Duration::from_secs(2))
        );
        assert_eq!(parsed.routing, Routing::Redirect);
        let wrong = [
            "max_stale=200ms",
            "stale&max_stale=200",
            "stale&max_stale=-1s",
            "wait=31s",
            "wait=ms",
            "wait=1w",
            "min_revision=x",
            "redirect=1",
            "stale&max_stale=99999999999999999999m",
        ];
        for query in wrong {
            assert!(options(query).is_err(), "{query}");
        }
    }

    #[test]
    fn a_key_is_given_once() {
        let find =
            |path: &str, query: &str| key(path, "/api/keys/", &mut Params::parse(Some(query))?);
        assert_eq!(
            &*find("/api/keys/a%2Fb/../c", "").unwrap().unwrap(),
            "a/b/../c"
        );
        assert_eq!(&*find("/api/keys", "key=a/./b").unwrap().unwrap(), "a/./b");
        assert_eq!(find("/api/keys", "").unwrap(), None);
        assert_eq!(find("/api/keys/", "").unwrap(), None);
        assert_eq!(&*find("/api/keys/", "key=a").unwrap().unwrap(), "a");
        for (path, query) in [
            ("/api/keys/a", "key=b"),
            ("/api/keys//a", ""),
            ("/api/keys/%2Fa", ""),
            ("/api/keys/%FF", ""),
            ("/api/keys", "key="),
        ] {
            assert!(find(path, query).is_err(), "{path} {query}");
        }
    }

    #[test]
    fn the_frame_of_a_write_is_checked() {
        let parse = |name: &'static str, value: &str, query: &str| {
            let mut headers = HeaderMap::new();
            headers.insert(name, value.parse().unwrap());
            WriteFrame::parse(&headers, &mut Params::parse(Some(query)).unwrap())
        };
        for lock in [
            "a",
            "a;token=",
            "a;token=x",
            ";token=1",
            "a;token=1;token=b",
        ] {
            assert!(parse("conclave-lock", lock, "").is_err(), "{lock}");
        }
        let guard = parse("conclave-lock", "a;b%20c;token=7", "").unwrap().guard;
        let guard = guard.unwrap();
        assert_eq!((&*guard.lock, guard.token), ("a;b c", 7));
        assert!(parse("conclave-client", &"x".repeat(65), "").is_err());
        let label = |text| parse("conclave-client", text, "").map(|it| it.client.unwrap());
        assert_eq!(&*label("UTF-8''Zo%C3%AB").unwrap(), "Zoë");
        assert_eq!(&*label("100%25").unwrap(), "100%25");
        assert!(label("UTF-8''%FF").is_err() && label("UTF-8''a%0Ab").is_err());
        let frame = parse("x-other", "k-1", "redirect").unwrap();
        assert_eq!(frame.routing, Routing::Redirect);
    }

    #[test]
    fn a_ttl_is_1_second_to_a_year_and_given_once() {
        let parse = |header: Option<&str>, query: &str| {
            let mut headers = HeaderMap::new();
            if let Some(text) = header {
                headers.insert("ttl", text.parse().unwrap());
            }
            ttl(&headers, &mut Params::parse(Some(query)).unwrap())
        };
        assert_eq!(parse(None, "").unwrap(), None);
        assert_eq!(parse(Some("10"), "").unwrap(), Some(10_000));
        assert_eq!(parse(Some("10"), "ttl=10s").unwrap(), Some(10_000));
        assert_eq!(parse(None, "ttl=1500ms").unwrap(), Some(1_500));
        assert_eq!(parse(None, "ttl=365d").unwrap(), Some(31_536_000_000));
        for (header, query) in [
            (Some("0"), ""),
            (Some("-1"), ""),
            (Some("10"), "ttl=11s"),
            (None, "ttl=999ms"),
            (None, "ttl=366d"),
            (None, "ttl=10y"),
            (None, "ttl=99999999999999999999"),
            (None, "ttl="),
        ] {
            assert!(parse(header, query).is_err(), "{header:?} {query}");
        }
    }

    #[test]
    fn an_idempotency_key_is_visible_ascii_with_or_without_quotes() {
        for (text, id) in [
            ("k-1", Some("k-1")),
            ("\"k-1\"", Some("k-1")),
            ("\"", Some("\"")),
            ("a b", None),
            ("", None),
            (&"x".repeat(65), None),
        ] {
            let parsed = request_id(text).ok();
            assert_eq!(parsed.as_ref().map(RequestId::as_str), id, "{text}");
        }
    }
}
