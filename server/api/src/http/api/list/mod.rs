//! Listings: pages pinned at one revision, a whole prefix as NDJSON, and a key's children.
//!
//! Keys and folders are paged together in byte order, but returned in separate arrays. The node
//! keeps ("pins") the immutable state view of the first page and reads later pages from it.
//! Concurrent writes therefore cause no gaps or duplicates.

mod lines;
mod past;

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Instant;

use axum::response::Response;
use conclave_base::runtime::{self, clock};
use conclave_core::node::read::listing::Cursor;
use conclave_core::node::{Answer, AnswerMeta, ReadOptions, ServiceError};
use conclave_shared::{ErrorCode, Folder, KeyPage, ReadLevel, limits};
use conclave_state::StateView;
use conclave_state::listing::{self, ListEntry, Listing, Page};
use conclave_state::{Key, KeySource};
use http::header::LINK;
use http::{HeaderMap, StatusCode};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use super::search::KeySearch;
use crate::gateway::ReadNeed;
use crate::http::error::Failure;
use crate::http::render::{self, ListDetail, envelope_ref};
use crate::http::request::extract;
use crate::http::request::params::{Params, bounded};
use crate::serving::Edge;
use lines::{accepts_lines, stream_lines};

/// Maximum size of the keys and values in one page, in bytes.
const PAGE_BYTES: usize = 8 << 20;
/// NDJSON listings are sent in chunks of about this size; one chunk is in memory at a time.
const CHUNK_BYTES: usize = 64 << 10;

/// `GET /api/keys`.
pub(crate) async fn list(
    edge: &Edge,
    headers: &HeaderMap,
    mut params: Params<'_>,
) -> Result<Response, Failure> {
    let query = Query::parse(&mut params)?;
    let options = extract::read_options(&mut params)?;
    let point = past::point(&mut params, &query)?;
    if params.take("format")?.is_some_and(|it| it != "json") {
        return Err(Failure::invalid("a listing is JSON; remove `format`"));
    }
    params.finish()?;
    if let Some(point) = point {
        return Box::pin(past::list(
            edge,
            query,
            (point, options),
            accepts_lines(headers),
        ))
        .await;
    }
    if accepts_lines(headers) {
        query.check_streamable()?;
        let answer = edge
            .reader(ReadNeed::Keys(&query.prefix), &options)
            .await?
            .view(&options)
            .await?;
        let turn = edge.budget().page_turn().await?;
        let counted = runtime::blocking(move || (stream_lines(answer, query), turn)).await;
        let (response, _turn) = counted.map_err(|error| Failure::internal(&error))?;
        return Ok(response);
    }
    // Take the time before the read, so that later pages never understate the age of their data.
    let requested_at = clock::now();
    let answer = view(edge, &query, &options).await?;
    let shared = edge.clone();
    let render = move || {
        let state = &answer.value.state;
        let response = query.respond(state, ListedAt::of(&answer.value), &answer.meta)?;
        Ok(pinned(&shared, response, (&answer, requested_at)))
    };
    edge.budget().page_turn().await?.render(render).await
}

/// `GET /api/keys/{key}?children=true`: the key and its direct children.
pub(crate) async fn children(
    edge: &Edge,
    key: &Key,
    mut params: Params<'_>,
) -> Result<Response, Failure> {
    let options = extract::read_options(&mut params)?;
    let limit = extract::limit(&mut params)?;
    params.finish()?;
    let requested_at = clock::now();
    let answer = edge
        .reader(ReadNeed::Keys(key.leading_text()), &options)
        .await?
        .view(&options)
        .await?;
    let (view, key) = (answer.value.clone(), key.clone());
    let below = if extract::text_for("`children=true`", &key)?.ends_with('/') {
        key.to_string()
    } else {
        format!("{key}/")
    };
    let query = Query {
        delimiter: Some("/".into()),
        limit,
        ..Query::of(below)
    };
    let shared = edge.clone();
    let render = move || {
        let page = query.page(&view.state);
        let record = view.state.get(&key);
        if record.is_none() && page.entries.is_empty() {
            return Err(render::key_not_found(&key, answer.meta));
        }
        let mut body = page_body(&view.state, ListedAt::of(&view), &page, &query);
        body.record = Some(record.map(|record| {
            envelope_ref(&key, record, ListDetail::Values, view.state.log_time_ms())
        }));
        let response = page_response(&body, &query, &answer.meta)?;
        Ok(pinned(&shared, response, (&answer, requested_at)))
    };
    edge.budget().page_turn().await?.render(render).await
}

/// The revision that a listing shows, and the log time from which its TTLs count.
#[derive(Debug, Clone, Copy)]
struct ListedAt {
    revision: u64,
    now_ms: u64,
    is_past: bool,
}

impl ListedAt {
    const fn of(view: &StateView) -> Self {
        Self {
            revision: view.state.revision(),
            now_ms: view.state.log_time_ms(),
            is_past: false,
        }
    }
}

/// The options of a listing.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Query {
    prefix: String,
    delimiter: Option<String>,
    start: Key,
    limit: Option<usize>,
    cursor: Option<Cursor>,
    show: ListDetail,
    is_counted: bool,
    contains: Option<String>,
    value_contains: Option<String>,
}

impl Query {
    fn of(prefix: String) -> Self {
        Self {
            prefix,
            delimiter: None,
            start: Key::LEAST,
            limit: None,
            cursor: None,
            show: ListDetail::Values,
            is_counted: false,
            contains: None,
            value_contains: None,
        }
    }

    fn parse(params: &mut Params<'_>) -> Result<Self, Failure> {
        let prefix = bounded("prefix", params.take("prefix")?)?.unwrap_or_default();
        let mut query = Self::of(prefix);
        query.delimiter = bounded("delimiter", params.take("delimiter")?)?;
        query.delimiter = query.delimiter.filter(|text| !text.is_empty());
        query.limit = extract::limit(params)?;
        query.show = if params.is_on("keys")? {
            ListDetail::KeysOnly
        } else {
            ListDetail::Values
        };
        query.is_counted = params.is_on("count")?;
        let start = start(params)?;
        let cursor = params.take("cursor")?;
        if start.is_some() && cursor.is_some() {
            return Err(Failure::invalid(
                "`start` and `cursor` contradict each other",
            ));
        }
        if let Some(text) = cursor {
            let Some(cursor) = Cursor::decode(&text) else {
                return Err(Failure::invalid(
                    "`cursor` is not valid; use `next` from the previous page",
                ));
            };
            query.start.clone_from(&cursor.start);
            query.cursor = Some(cursor);
        }
        if let Some(start) = start {
            query.start = start;
        }
        query.contains = bounded("contains", params.take("contains")?)?;
        query.value_contains = bounded("value_contains", params.take("value_contains")?)?;
        let is_listing = query.delimiter.is_some() || query.cursor.is_some() || query.is_counted;
        if let Some(name) = query.search_parameter().filter(|_| is_listing) {
            return Err(Failure::invalid(format!(
                "`{name}` does not support `delimiter`, `cursor` or `count`; \
                 continue a search with `start`"
            )));
        }
        Ok(query)
    }

    fn search_parameter(&self) -> Option<&'static str> {
        let by_value = self.value_contains.as_ref().map(|_| "value_contains");
        self.contains.as_ref().map(|_| "contains").or(by_value)
    }

    fn search(&self) -> Option<KeySearch<'_>> {
        self.search_parameter().map(|_| KeySearch {
            prefix: &self.prefix,
            start: &self.start,
            text: self.contains.as_deref().unwrap_or_default(),
            value_text: self.value_contains.as_deref(),
            limit: self.limit.unwrap_or(limits::PAGE_ENTRIES_DEFAULT),
            bytes: self.most_bytes(),
        })
    }

    fn check_streamable(&self) -> Result<(), Failure> {
        if let Some(name) = self.search_parameter() {
            return Err(Failure::invalid(format!(
                "an NDJSON listing does not support `{name}`; request JSON"
            )));
        }
        let is_paged = self.limit.is_some() || self.cursor.is_some() || self.is_counted;
        if is_paged || self.delimiter.is_some() {
            return Err(Failure::invalid(
                "an NDJSON listing does not support `limit`, `cursor`, `count` or `delimiter`; \
                 remove them or request JSON",
            ));
        }
        Ok(())
    }

    const fn most_bytes(&self) -> usize {
        match self.show {
            ListDetail::Values => PAGE_BYTES,
            // Without values, the entry limit already keeps a page small.
            ListDetail::KeysOnly => usize::MAX / 2,
        }
    }

    /// Renders a page of a listing or of a search.
    fn respond(
        &self,
        keys: &impl KeySource,
        at: ListedAt,
        meta: &AnswerMeta,
    ) -> Result<Response, Failure> {
        if let Some(search) = self.search() {
            let page = search.page(keys);
            return render::json_with_meta(
                StatusCode::OK,
                &page.body(at.revision, at.now_ms, self.show),
                meta,
            );
        }
        page_response(&page_body(keys, at, &self.page(keys), self), self, meta)
    }

    fn page(&self, keys: &impl KeySource) -> Page {
        let bytes = self.most_bytes();
        let limit = self.limit.unwrap_or(limits::PAGE_ENTRIES_DEFAULT);
        let (prefix, start) = (&*self.prefix, &*self.start);
        let delimiter = self.delimiter.as_deref();
        listing::page(
            keys,
            &Listing {
                prefix,
                delimiter,
                start,
                limit,
                bytes,
            },
        )
    }

    /// Returns the escaped URL of the page at `cursor`.
    fn link(&self, cursor: &str) -> String {
        let mut link = String::from("/api/keys?prefix=");
        link.extend(utf8_percent_encode(&self.prefix, NON_ALPHANUMERIC));
        if let Some(delimiter) = &self.delimiter {
            link.push_str("&delimiter=");
            link.extend(utf8_percent_encode(delimiter, NON_ALPHANUMERIC));
        }
        if let Some(limit) = self.limit {
            link.push_str(&format!("&limit={limit}"));
        }
        if self.show == ListDetail::KeysOnly {
            link.push_str("&keys=true");
        }
        link.push_str("&cursor=");
        link.push_str(cursor);
        link
    }
}

fn start(params: &mut Params<'_>) -> Result<Option<Key>, Failure> {
    match (
        bounded("start", params.take("start")?)?,
        params.take("start_base64")?,
    ) {
        (text, None) => Ok(text.map(|text| Key::bound(text.as_bytes()))),
        (None, Some(encoded)) => extract::base64_key("start_base64", &encoded).map(Some),
        (Some(_), Some(_)) => Err(Failure::invalid(
            "`start` and `start_base64` contradict each other",
        )),
    }
}

/// Returns a fresh view for a new listing, or the view that the cursor refers to.
async fn view(
    edge: &Edge,
    query: &Query,
    options: &ReadOptions,
) -> Result<Answer<Arc<StateView>>, Failure> {
    let need = ReadNeed::Keys(&query.prefix);
    let Some(cursor) = &query.cursor else {
        return Ok(edge.reader(need, options).await?.view(options).await?);
    };
    let node = edge.local_reader(need)?;
    if options
        .min_revision
        .is_some_and(|wanted| wanted > cursor.revision)
    {
        return Err(Failure::invalid(format!(
            "all pages of this listing are at revision {}, before `min_revision`; start it again",
            cursor.revision
        )));
    }
    // An older view may have a value that was overwritten and then erased.
    if cursor.revision >= node.erased_revision()
        && let Some(pinned) = edge.pins().find(cursor.revision, clock::now())
    {
        return Ok(pinned);
    }
    // The view is not pinned here, for example because another node issued the cursor. The listing
    // can still continue if this node's state is at the cursor's revision.
    let current = node.view(&ReadOptions::level(ReadLevel::Stale)).await?;
    if current.value.state.revision() == cursor.revision {
        return Ok(current);
    }
    let error = ServiceError::CursorExpired {
        revision: cursor.revision,
    };
    debug_assert_eq!(error.code(), ErrorCode::CursorExpired);
    Err(Failure::from(error).with_meta(current.meta))
}

fn page_body<'a>(
    source: &impl KeySource,
    at: ListedAt,
    page: &'a Page,
    query: &Query,
) -> KeyPage<Cow<'a, str>> {
    let ListedAt {
        revision,
        now_ms,
        is_past,
    } = at;
    let (mut keys, mut folders) = (Vec::new(), Vec::new());
    for entry in &page.entries {
        match entry {
            ListEntry::Key(key, record) => keys.push(envelope_ref(key, record, query.show, now_ms)),
            ListEntry::Folder {
                prefix,
                count,
                capped,
            } => {
                folders.push(Folder {
                    prefix: prefix.into(),
                    count: *count,
                    capped: *capped,
                });
            }
        }
    }
    let next = page.next.clone().map(|start| {
        Cursor {
            revision,
            start,
            is_past,
        }
        .encode()
    });
    let count = query
        .is_counted
        .then(|| listing::count(source, &query.prefix));
    KeyPage {
        revision,
        keys,
        folders,
        count,
        next,
        ..KeyPage::default()
    }
}

/// Pins the view of a page that links to another.
fn pinned(
    edge: &Edge,
    page: Response,
    (answer, requested_at): (&Answer<Arc<StateView>>, Instant),
) -> Response {
    if page.headers().contains_key(LINK) {
        edge.pins().keep(answer, requested_at);
    }
    page
}

fn page_response(
    body: &KeyPage<Cow<'_, str>>,
    query: &Query,
    meta: &AnswerMeta,
) -> Result<Response, Failure> {
    let mut response = render::json_with_meta(StatusCode::OK, body, meta)?;
    if let Some(cursor) = &body.next
        && let Ok(link) = format!("<{}>; rel=\"next\"", query.link(cursor)).parse()
    {
        response.headers_mut().insert(LINK, link);
    }
    Ok(response)
}

#[cfg(test)]
mod tests {
    use conclave_shared::{Folder, KeyPage};
    use conclave_state::State;

    use super::*;
    use crate::http::render::tests::{meta, record};

    fn render_page(
        view: &StateView,
        query: &Query,
    ) -> serde_json::Result<(Vec<u8>, Option<String>)> {
        let page = query.page(&view.state);
        let body = page_body(&view.state, ListedAt::of(view), &page, query);
        Ok((serde_json::to_vec(&body)?, body.next))
    }

    fn view(keys: usize, value: &[u8]) -> Arc<StateView> {
        let mut state = State::restore(7, 0, 0);
        for i in 0..keys {
            let key = Key::try_from(&*format!("a/{i:05}")).unwrap();
            state.restore_key(&key, Arc::new(record(value, "text/plain")));
        }
        Arc::new(StateView {
            state,
            applied_index: 7,
            applied_term: 1,
            ..StateView::default()
        })
    }

    fn query(text: &str) -> Result<Query, Failure> {
        Query::parse(&mut Params::parse(Some(text))?)
    }

    #[test]
    fn pages_link_to_the_next_one_and_end() {
        let view = view(5, b"v");
        let (mut page_query, mut seen) = (query("prefix=a/&limit=2").unwrap(), Vec::new());
        loop {
            let (body, next) = render_page(&view, &page_query).unwrap();
            let body: serde_json::Value = serde_json::from_slice(&body).unwrap();
            assert_eq!(body["revision"], 7);
            assert_eq!(body["next"].as_str(), next.as_deref());
            let keys = body["keys"].as_array().unwrap();
            seen.extend(
                keys.iter()
                    .map(|key| key["key"].as_str().unwrap().to_owned()),
            );
            let Some(cursor) = next else { break };
            let link = page_query.link(&cursor);
            page_query = query(link.strip_prefix("/api/keys?").unwrap()).unwrap();
            assert_eq!((page_query.limit, &*page_query.prefix), (Some(2), "a/"));
        }
        assert_eq!(
            seen,
            ["a/00000", "a/00001", "a/00002", "a/00003", "a/00004"]
        );
    }

    #[test]
    fn a_page_shows_folders_counts_and_sizes_when_asked() {
        let view = view(5, b"value");
        let page_query = query("delimiter=/&count=true&keys=true").unwrap();
        let (body, _) = render_page(&view, &page_query).unwrap();
        let page: KeyPage = serde_json::from_slice(&body).unwrap();
        let folder = Folder {
            prefix: "a/".into(),
            count: 5,
            capped: false,
        };
        assert_eq!((page.folders, page.count), (vec![folder], Some(5)));
        let (body, _) = render_page(&view, &query("keys").unwrap()).unwrap();
        let body: serde_json::Value = serde_json::from_slice(&body).unwrap();
        assert_eq!(
            (
                &body["keys"][0]["value_bytes"],
                body["keys"][0].get("value")
            ),
            (&5.into(), None)
        );
    }

    #[test]
    fn a_page_is_bounded_in_bytes() {
        let view = view(20, &vec![b'x'; limits::VALUE_BYTES]);
        let (body, next) = render_page(&view, &query("limit=1000").unwrap()).unwrap();
        assert!(
            body.len() < PAGE_BYTES + 10_000 && next.is_some(),
            "{}",
            body.len()
        );
        let (body, next) = render_page(&view, &query("limit=1000&keys=true").unwrap()).unwrap();
        assert!(body.len() < 10_000 && next.is_none(), "{}", body.len());
    }

    #[test]
    fn listings_are_asked_for_within_limits() {
        let long = "x".repeat(4_097);
        let prefix = format!("prefix={long}");
        let wrong = [
            "limit=0",
            "limit=1001",
            "limit=x",
            "cursor=!",
            "cursor=",
            "keys=1",
            "start=a&cursor=AQAAAAAAAAAHYQ",
            &prefix,
        ];
        for text in wrong {
            assert!(query(text).is_err(), "{text}");
        }
        assert_eq!(
            query("cursor=AQAAAAAAAAAHYQ").unwrap().start.as_bytes(),
            b"a"
        );
        assert_eq!(query("delimiter=").unwrap().delimiter, None);
        assert!(query("limit=5").unwrap().check_streamable().is_err());
    }

    #[tokio::test]
    async fn lines_stream_the_whole_prefix_in_chunks() {
        use http_body_util::BodyExt as _;
        let answer = Answer {
            value: view(3_000, &[b'x'; 100]),
            meta: meta(),
        };
        let mut body = stream_lines(answer, query("prefix=a/").unwrap()).into_body();
        let (mut lines, mut chunks) = (Vec::new(), 0);
        while let Some(frame) = body.frame().await {
            let chunk = frame.unwrap().into_data().unwrap();
            assert!(chunk.len() < CHUNK_BYTES + 1_000);
            assert!(chunk.ends_with(b"\n"));
            for line in std::str::from_utf8(&chunk).unwrap().lines() {
                lines.push(
                    serde_json::from_str::<conclave_shared::Envelope>(line)
                        .unwrap()
                        .key,
                );
            }
            chunks += 1;
        }
        assert_eq!(lines.len(), 3_000);
        assert!(lines.is_sorted() && chunks > 5, "{chunks}");
    }
}
