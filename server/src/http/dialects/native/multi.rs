//! `/api/multi`: keys that every node reads and writes alone.

use std::ops::Bound;

use axum::Router;
use axum::extract::{Request, State};
use axum::response::Response;
use axum::routing::get;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use conclave_shared::limits;
use http::header::LINK;
use http::request::Parts;
use http::{HeaderValue, StatusCode, Uri};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Serialize;

use crate::clock;
use crate::http::error::Failure;
use crate::http::params::Params;
use crate::http::state::Edge;
use crate::http::{body, extract, form, multi, wire};
use crate::multi::{Contact, Content, Error, Value, context, distinct};

/// Prefix of the routes that have their key in the path.
const KEYS: &str = "/api/multi/keys/";
/// Most bytes of keys and values of a page.
const PAGE_BYTES: usize = 8 << 20;

pub(super) fn router() -> Router<Edge> {
    let key = || get(read).put(put).delete(delete);
    Router::new()
        .route("/api/multi", get(status))
        // Without a key in the path: `?key=`, or for GET a listing.
        .route("/api/multi/keys", key())
        .route("/api/multi/keys/", key())
        .route("/api/multi/keys/{*key}", key())
}

/// A key with all its values.
#[derive(Debug, Serialize)]
struct Envelope<'a> {
    key: &'a str,
    context: String,
    /// The shown one first.
    values: Vec<ValueOf<'a>>,
}

#[derive(Debug, Serialize)]
struct ValueOf<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
    content_type: &'a str,
    written_ms: u64,
}

impl<'a> Envelope<'a> {
    fn new(key: &'a str, values: &'a [Value]) -> Self {
        let value = |value: &'a Value| {
            let text = std::str::from_utf8(&value.content.bytes).ok();
            ValueOf {
                value: text,
                value_base64: (text.is_none())
                    .then(|| BASE64_STANDARD.encode(&value.content.bytes)),
                content_type: &value.content.content_type,
                written_ms: value.written_ms,
            }
        };
        Self {
            key,
            context: multi::context_of(key, values),
            values: distinct(values).map(value).collect(),
        }
    }
}

/// `GET|HEAD /api/multi/keys/{key}`, or `?key=`; without either a listing.
async fn read(State(edge): State<Edge>, uri: Uri) -> Response {
    let read = try_read(&edge, &uri).await;
    read.unwrap_or_else(|failure| multi::absent(&edge, failure))
}

async fn try_read(edge: &Edge, uri: &Uri) -> Result<Response, Failure> {
    let mut params = Params::parse(uri.query())?;
    let Some(key) = extract::key(uri.path(), KEYS, &mut params)? else {
        return list(edge, params).await;
    };
    let is_json = match params.take("format")?.as_deref() {
        None | Some("raw") => false,
        Some("json") => true,
        Some(other) => {
            let detail = format!("`format` is `{other}`, and not raw or json");
            return Err(Failure::invalid(detail));
        }
    };
    multi::finish(params)?;
    let state = multi::state(edge).await?;
    let values = state.values(&key);
    let shown = values.first().ok_or_else(|| multi::not_found(&key))?;
    if !is_json {
        return Ok(multi::raw(edge, &key, values, shown));
    }
    let envelope = Envelope::new(&key, values);
    let response = wire::json(StatusCode::OK, &envelope)?;
    let (context, count) = (&envelope.context, envelope.values.len());
    Ok(multi::put_headers(edge, response, context, count))
}

/// What a listing was asked for.
#[derive(Debug)]
struct Listing {
    prefix: String,
    after: String,
    limit: usize,
    is_of_conflicts: bool,
}

impl Listing {
    /// Renders a page; returns its last key, too, when there are more.
    fn page(&self, state: &crate::multi::State) -> Result<(Vec<u8>, Option<String>), Failure> {
        let from = match self.after.as_str() < self.prefix.as_str() {
            true => Bound::Included(self.prefix.as_str()),
            false => Bound::Excluded(self.after.as_str()),
        };
        let (mut page, mut bytes) = (Vec::new(), 0);
        let mut last = None;
        let found = state.range(from);
        let found = found.take_while(|(key, _)| key.starts_with(&self.prefix));
        let found =
            found.filter(|(_, values)| !self.is_of_conflicts || distinct(values).nth(1).is_some());
        for (key, values) in found {
            let size = |value: &Value| value.content.bytes.len();
            let size = key.len() + distinct(values).map(size).sum::<usize>();
            let is_full = page.len() >= self.limit || bytes + size > PAGE_BYTES;
            if is_full && !page.is_empty() {
                let body = serde_json::to_vec(&page).map_err(|error| Failure::internal(&error))?;
                return Ok((body, last));
            }
            bytes += size;
            last = Some(key.to_string());
            page.push(Envelope::new(key, values));
        }
        let body = serde_json::to_vec(&page).map_err(|error| Failure::internal(&error))?;
        Ok((body, None))
    }

    /// Returns the address of the page after a key.
    fn link(&self, after: &str) -> String {
        let escaped = |text| utf8_percent_encode(text, NON_ALPHANUMERIC);
        let (prefix, after, limit) = (escaped(&self.prefix), escaped(after), self.limit);
        let conflicts = if self.is_of_conflicts {
            "&conflicts=true"
        } else {
            ""
        };
        format!(
            "</api/multi/keys?prefix={prefix}&after={after}&limit={limit}{conflicts}>; rel=\"next\""
        )
    }
}

async fn list(edge: &Edge, mut params: Params<'_>) -> Result<Response, Failure> {
    let text = |text: Option<std::borrow::Cow<'_, str>>| text.unwrap_or_default().into_owned();
    let listing = Listing {
        prefix: text(params.take("prefix")?),
        after: text(params.take("after")?),
        limit: extract::limit(&mut params)?.unwrap_or(limits::PAGE_ENTRIES_DEFAULT),
        is_of_conflicts: params.is_on("conflicts")?,
    };
    multi::finish(params)?;
    let state = multi::state(edge).await?;
    // A page may walk many keys: not on a thread that other requests wait for.
    let rendered = tokio::task::spawn_blocking(move || {
        let (body, last) = listing.page(&state)?;
        Ok::<_, Failure>((body, last.map(|last| listing.link(&last))))
    });
    let (body, next) = rendered
        .await
        .map_err(|error| Failure::internal(&error))??;
    let mut response = wire::json_bytes(body);
    if let Some(next) = next {
        let next = HeaderValue::from_str(&next).map_err(|error| Failure::internal(&error))?;
        response.headers_mut().insert(LINK, next);
    }
    Ok(response)
}

#[derive(Debug, Serialize)]
struct Put<'a> {
    key: &'a str,
    context: &'a str,
}

/// `PUT /api/multi/keys/{key}`.
async fn put(State(edge): State<Edge>, request: Request) -> Result<Response, Failure> {
    let (Parts { uri, headers, .. }, body) = request.into_parts();
    let mut params = Params::parse(uri.query())?;
    let key = extract::required_key(uri.path(), KEYS, &mut params)?;
    let names = multi::context(&headers, &key)?;
    let body = body::read(&edge, &headers, body).await?;
    let submitted = form::submitted(&headers, body, &mut params)?;
    multi::finish(params)?;
    let content = Content {
        bytes: submitted.value,
        content_type: submitted.content_type,
    };
    let written = multi::write(&edge, &key, names, Some(content)).await?;
    let status = match written.had_value {
        true => StatusCode::OK,
        false => StatusCode::CREATED,
    };
    // No others: the client was not told of them.
    let context = context(&key, [written.name]);
    let put = Put {
        key: &key,
        context: &context,
    };
    let response = wire::json(status, &put)?;
    Ok(multi::put_headers(
        &edge,
        response,
        &context,
        written.values,
    ))
}

#[derive(Debug, Serialize)]
struct Deleted<'a> {
    key: &'a str,
}

/// `DELETE /api/multi/keys/{key}`.
async fn delete(State(edge): State<Edge>, request: Request) -> Response {
    let deleted = try_delete(&edge, request).await;
    deleted.unwrap_or_else(|failure| multi::absent(&edge, failure))
}

async fn try_delete(edge: &Edge, request: Request) -> Result<Response, Failure> {
    let (Parts { uri, headers, .. }, _) = request.into_parts();
    let mut params = Params::parse(uri.query())?;
    let key = extract::required_key(uri.path(), KEYS, &mut params)?;
    let names = multi::context(&headers, &key)?;
    multi::finish(params)?;
    let written = multi::write(edge, &key, names, None).await?;
    let response = wire::json(StatusCode::OK, &Deleted { key: &key })?;
    Ok(multi::put_headers(edge, response, "none", written.values))
}

/// This node's part in the multi-master keys.
#[derive(Debug, Serialize)]
struct Status {
    state: &'static str,
    /// Why it is not open.
    reason: Option<String>,
    keys: u64,
    /// Of all keys and values.
    bytes: u64,
    /// Keys with several values.
    conflicts: u64,
    /// 16 hexadecimal digits; nodes with the same values have the same one.
    hash: String,
    /// Changes that another member has and this node has not, by the members' last reports.
    missing: u64,
    /// Changes that no other member has.
    unsent: u64,
    members: Vec<Member>,
}

#[derive(Debug, Serialize)]
struct Member {
    node: String,
    last_contact_ms: Option<u64>,
}

/// `GET /api/multi`.
async fn status(State(edge): State<Edge>, uri: Uri) -> Result<Response, Failure> {
    multi::finish(Params::parse(uri.query())?)?;
    let multi = edge.multi()?;
    let (found, standing) = (multi.state_now(), multi.standing());
    let (state, reason) = match &found {
        Ok(_) => ("open", None),
        Err(error @ Error::Starting) => ("starting", Some(error.to_string())),
        Err(error) => ("closed", Some(error.to_string())),
    };
    let known = found.unwrap_or_default();
    let member = |contact: Contact| Member {
        node: contact.node,
        last_contact_ms: contact.age.map(clock::millis),
    };
    let status = Status {
        state,
        reason,
        keys: known.keys() as u64,
        bytes: known.bytes(),
        conflicts: known.conflicts(),
        hash: format!("{:016x}", known.hash()),
        missing: standing.missing,
        unsent: standing.unsent,
        members: multi.contacts().into_iter().map(member).collect(),
    };
    wire::json(StatusCode::OK, &status)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_link_is_escaped() {
        let listing = Listing {
            prefix: "a b".to_owned(),
            after: String::new(),
            limit: 2,
            is_of_conflicts: true,
        };
        let link = listing.link("a b/é");
        let wanted = "</api/multi/keys?prefix=a%20b&after=a%20b%2F%C3%A9&limit=2&conflicts=true>; rel=\"next\"";
        assert_eq!(link, wanted);
    }
}
