//! `/api/multi`: multi-master keys, which every node reads and writes without a quorum.

use std::ops::Bound;

use axum::extract::{Request, State};
use axum::response::Response;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use conclave_base::runtime::clock;
use conclave_shared::api::multi::{
    MultiDeleted, MultiKey, MultiPeer, MultiStatus, MultiValue, MultiWritten,
};
use conclave_shared::limits;
use http::header::LINK;
use http::request::Parts;
use http::{HeaderValue, StatusCode, Uri};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use crate::gateway::Need;
use crate::http::error::Failure;
use crate::http::request::params::Params;
use crate::http::request::{body, extract, form};
use crate::http::{multi, render};
use crate::multi::{Content, PeerContact, Sibling, context, distinct};
use crate::serving::Edge;

/// Prefix of the routes that have their key in the path.
const KEYS: &str = "/api/multi/keys/";
/// Maximum size of the keys and values in one page, in bytes.
const PAGE_BYTES: usize = 8 << 20;

fn envelope<'a>(key: &'a str, values: &'a [Sibling]) -> MultiKey<&'a str> {
    let value = |value: &'a Sibling| {
        let text = std::str::from_utf8(&value.content.bytes).ok();
        MultiValue {
            value: text,
            value_base64: (text.is_none()).then(|| BASE64_STANDARD.encode(&value.content.bytes)),
            content_type: &*value.content.content_type,
            written_ms: value.written_ms,
        }
    };
    MultiKey {
        key,
        context: multi::context_of(key, values),
        values: distinct(values).map(value).collect(),
    }
}

/// `GET|HEAD /api/multi/keys/{key}`, or `?key=`. Lists keys if no key is given.
pub(crate) async fn read(State(edge): State<Edge>, uri: Uri) -> Response {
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
            let detail = format!("`format` is `{other}`; expected raw or json");
            return Err(Failure::invalid(detail));
        }
    };
    multi::finish(params)?;
    let state = multi::state(edge, &key).await?;
    let values = state.values(&key);
    let shown = values.first().ok_or_else(|| multi::not_found(&key))?;
    if !is_json {
        return Ok(multi::raw(edge, &key, values, shown));
    }
    let envelope = envelope(&key, values);
    let response = render::json(StatusCode::OK, &envelope)?;
    let (context, count) = (&envelope.context, envelope.values.len());
    Ok(multi::put_headers(edge, response, context, count))
}

/// The options of a listing.
#[derive(Debug)]
struct MultiListing {
    prefix: String,
    after: String,
    limit: usize,
    is_of_conflicts: bool,
}

impl MultiListing {
    /// Renders a page. Also returns its last key if more keys follow.
    fn page(&self, state: &crate::multi::MultiState) -> Result<(Vec<u8>, Option<String>), Failure> {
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
            let size = |value: &Sibling| value.content.bytes.len();
            let size = key.len() + distinct(values).map(size).sum::<usize>();
            let is_full = page.len() >= self.limit || bytes + size > PAGE_BYTES;
            if is_full && !page.is_empty() {
                let body = serde_json::to_vec(&page).map_err(|error| Failure::internal(&error))?;
                return Ok((body, last));
            }
            bytes += size;
            last = Some(key.to_string());
            page.push(envelope(key, values));
        }
        let body = serde_json::to_vec(&page).map_err(|error| Failure::internal(&error))?;
        Ok((body, None))
    }

    /// Returns the `Link` header value for the page that starts after the key `after`.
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
    let listing = MultiListing {
        prefix: text(params.take("prefix")?),
        after: text(params.take("after")?),
        limit: extract::limit(&mut params)?.unwrap_or(limits::PAGE_ENTRIES_DEFAULT),
        is_of_conflicts: params.is_on("conflicts")?,
    };
    multi::finish(params)?;
    let state = multi::state(edge, &listing.prefix).await?;
    let render = move || {
        let (body, last) = listing.page(&state)?;
        let mut response = render::json_bytes(body);
        if let Some(last) = last {
            let next = HeaderValue::try_from(listing.link(&last));
            let next = next.map_err(|error| Failure::internal(&error))?;
            response.headers_mut().insert(LINK, next);
        }
        Ok(response)
    };
    edge.budget().page_turn().await?.render(render).await
}

/// `PUT /api/multi/keys/{key}`.
pub(crate) async fn put(State(edge): State<Edge>, request: Request) -> Result<Response, Failure> {
    let (Parts { uri, headers, .. }, body) = request.into_parts();
    let mut params = Params::parse(uri.query())?;
    let key = extract::required_key(uri.path(), KEYS, &mut params)?;
    let names = multi::context(&headers, &key)?;
    edge.refuse_early(Need::Write(&key))?;
    let (body, _share) = body::read(&edge, &headers, body).await?;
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
    // The context covers only the value just written. The client has not seen the key's concurrent
    // values, so its next write must not replace them.
    let context = context(&key, [written.name]);
    let put = MultiWritten {
        key: &*key,
        context: &*context,
    };
    let response = render::json(status, &put)?;
    Ok(multi::put_headers(
        &edge,
        response,
        &context,
        written.values,
    ))
}

/// `DELETE /api/multi/keys/{key}`.
pub(crate) async fn delete(State(edge): State<Edge>, request: Request) -> Response {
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
    let response = render::json(StatusCode::OK, &MultiDeleted { key: &*key })?;
    Ok(multi::put_headers(edge, response, "none", written.values))
}

/// `GET /api/multi`.
pub(crate) async fn status(State(edge): State<Edge>, uri: Uri) -> Result<Response, Failure> {
    multi::finish(Params::parse(uri.query())?)?;
    let multi = edge.multi_status().await?;
    let (bytes, summary) = (multi.bytes(), multi.summary());
    let member = |contact: PeerContact| MultiPeer {
        node: contact.node,
        last_contact_ms: contact.age.map(clock::millis),
    };
    let status = MultiStatus {
        state: summary.state,
        reason: bytes.as_ref().err().map(ToString::to_string),
        keys: summary.keys,
        bytes: bytes.unwrap_or(0),
        conflicts: summary.conflicts,
        hash: summary.hash,
        missing: summary.missing,
        unsent: summary.unsent,
        members: multi.contacts().into_iter().map(member).collect(),
    };
    render::json(StatusCode::OK, &status)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_link_is_escaped() {
        let listing = MultiListing {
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
