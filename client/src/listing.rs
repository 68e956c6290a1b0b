//! Lists the keys of a prefix, page by page.
//!
//! The present keys come as one [stream](crate::key_stream). Folders, searches, the past and the rest
//! of a broken stream take a request for each page.

use conclave_shared::plan::is_reserved;
use conclave_shared::{Folder, KeyPage, limits};
use serde::Deserialize;
use serde_json::value::RawValue;
use tokio::time::Instant;

use crate::binary_key::decode_key;
use crate::key_stream::{KeyStream, NDJSON};
use crate::{Conclave, Record, Request, Response, Result};

/// A part of a listing, in the order of the keys' bytes.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Page {
    /// The revision that this page shows.
    pub revision: u64,
    /// The keys of this page, in order.
    pub records: Vec<Record>,
    /// With [`Listing::folders`]: the prefixes up to the next `/`.
    pub folders: Vec<String>,
}

/// The keys of a prefix.
///
/// All pages show one revision. If the node fails or the reader pauses for long, the rest is read
/// from the history. If that no longer has the revision, the listing continues after its last key, at
/// a later one. A reader that needs one revision starts over when [`Page::revision`] changes.
#[derive(Debug)]
#[must_use]
pub struct Listing {
    request: Request,
    /// The listing has not begun, and can be one stream.
    may_stream: bool,
    stream: Option<Box<KeyStream>>,
    /// The cursor of the next page, and its revision.
    cursor: Option<(String, u64)>,
    /// The listing's revision once no node keeps it in memory. The pages then come from the history.
    pinned: Option<u64>,
    /// The last key or folder that was returned, and its page's revision.
    last: Option<(Vec<u8>, u64)>,
    /// The key at which a search continues.
    search_start: Option<Vec<u8>>,
    /// The past revision to list, and until that is known, the text of [`Self::at`].
    revision: Option<u64>,
    point: Option<String>,
    prefix: String,
    is_done: bool,
}

#[derive(Deserialize)]
struct PageBody<'a> {
    revision: u64,
    #[serde(borrow)]
    keys: Vec<&'a RawValue>,
    folders: Vec<Folder>,
    next: Option<String>,
    next_start: Option<String>,
    next_start_base64: Option<String>,
}

impl Conclave {
    /// Lists the keys that start with `prefix`.
    pub fn list(&self, prefix: &str) -> Listing {
        Listing {
            request: self.request("GET", "/api/keys").query("prefix", prefix),
            may_stream: true,
            stream: None,
            cursor: None,
            pinned: None,
            last: None,
            search_start: None,
            revision: None,
            point: None,
            prefix: prefix.to_owned(),
            is_done: false,
        }
    }

    /// Counts the keys that start with `prefix`.
    ///
    /// # Errors
    ///
    /// The request fails.
    pub async fn count(&self, prefix: &str) -> Result<u64> {
        let request = self.request("GET", "/api/keys?count=true&keys=true&limit=1");
        let request = request
            .query("prefix", prefix)
            .at_level(self.shared.level, 0);
        let page: KeyPage = request.send().await?.json()?;
        Ok(page.count.unwrap_or_default())
    }
}

impl Listing {
    /// Shows everything below the next `/` as one folder.
    pub fn folders(mut self) -> Self {
        self.request = self.request.query("delimiter", "/");
        self.may_stream = false;
        self
    }

    /// Leaves the values out.
    pub fn without_values(mut self) -> Self {
        self.request = self.request.query("keys", true);
        self
    }

    /// Lists the keys as they were at this revision. Any node can continue such a listing.
    pub fn revision(mut self, revision: u64) -> Self {
        (self.revision, self.point) = (Some(revision), None);
        self.may_stream = false;
        self
    }

    /// Lists the keys as they were at this time, written as in RFC 3339, at an age such as `10m`, or
    /// at a revision. An extra request resolves the text, and refuses a point in the future at once.
    pub fn at(mut self, time: &str) -> Self {
        self.point = Some(time.to_owned());
        self.may_stream = false;
        self
    }

    /// Lists only the keys whose value is a text that contains `text`, in any case. Pages may be
    /// empty, and each shows a revision of its own.
    pub fn value_contains(mut self, text: &str) -> Self {
        self.request = self.request.query("value_contains", text);
        self.may_stream = false;
        self
    }

    /// Returns the revision that a time, an age or a revision stands for.
    async fn revision_at(&self, point: &str) -> Result<Option<u64>> {
        // Unlike a listing's `at=`, a diff takes a revision too. That of an unused prefix has no keys.
        let readable = if is_reserved(self.prefix.as_bytes()) {
            ""
        } else {
            &self.prefix
        };
        let unused = format!("{readable}\0");
        let mut diff = self.request.cluster.diff(&unused, point);
        let page = diff.next_page().await.map_err(|mut error| {
            // The node's message names the diff's parameter, which the caller has not given.
            if error.code() == Some("invalid_argument") && unused.len() <= limits::LONG_KEY_BYTES {
                error.message = format!(
                    "`at` is `{point:.64}`; expected a past time such as 2026-01-31T12:00:00Z, or an age such as 10m"
                );
            }
            error
        });
        Ok(page?.map(|page| page.from))
    }

    async fn fetch(&mut self) -> Result<Response> {
        if let Some(point) = &self.point {
            self.revision = self.revision_at(point).await?;
            self.point = None;
        }
        let level = self.request.cluster.shared.level;
        loop {
            let mut request = self.request.clone().query("limit", limits::PAGE_ENTRIES);
            if let Some(revision) = self.revision.or(self.pinned) {
                request = request.query("revision", revision);
            }
            let request = match (&self.search_start, &self.cursor, &self.last) {
                (Some(start), ..) => request.query_key("start", start).at_level(level, 0),
                (None, Some((cursor, _)), _) => request.query("cursor", cursor),
                (None, None, Some((name, _))) if self.pinned.is_some() => {
                    request.query_key("start", name).query("level", level)
                }
                (None, None, Some((name, revision))) => {
                    request.query_key("start", name).at_level(level, *revision)
                }
                (None, None, None) => request.at_level(level, 0),
            };
            let is_continued = self.cursor.is_some() || self.pinned.is_some();
            let error = match request.send().await {
                Err(error) if is_continued && self.revision.is_none() => error,
                result => return result,
            };
            match error.code() {
                Some("cursor_expired") if self.pinned.is_none() => {
                    self.pinned = self.cursor.as_ref().map(|(_, revision)| *revision);
                }
                Some("revision_gone") => (self.cursor, self.pinned) = (None, None),
                _ => return Err(error),
            }
        }
    }

    /// Returns the next page; `None` after the last one. There is at least one page.
    ///
    /// # Errors
    ///
    /// The request fails. The call may be repeated.
    pub async fn next_page(&mut self) -> Result<Option<Page>> {
        if self.is_done {
            return Ok(None);
        }
        let page = match self.streamed_page().await? {
            // A stream's end may arrive after its last key.
            Some(page) if page.records.is_empty() && self.last.is_some() => return Ok(None),
            Some(page) => page,
            None => self.requested_page().await?,
        };
        let last_key = page.records.last().map(Record::key_bytes);
        if let Some(last) = last_key.max(page.folders.last().map(String::as_bytes)) {
            self.last = Some((last.to_vec(), page.revision));
        }
        Ok(Some(page))
    }

    /// Returns `None` if there is no stream, or if it has broken.
    async fn streamed_page(&mut self) -> Result<Option<Page>> {
        let shared = &self.request.cluster.shared;
        if self.may_stream {
            let request = self.request.clone().header("accept", NDJSON).download();
            let response = request.at_level(shared.level, 0).send().await?;
            (self.stream, self.may_stream) = (KeyStream::of(response).map(Box::new), false);
        }
        let Some(stream) = &mut self.stream else {
            return Ok(None);
        };
        let deadline = Instant::now() + self.request.timeout;
        let error = match stream
            .next_page(self.request.body_silence(), deadline)
            .await
        {
            Ok(page) => {
                self.is_done = stream.is_done();
                return Ok(Some(page));
            }
            Err(error) => error,
        };
        (shared.on_retry)(&error);
        shared.members.lock().leave(stream.node());
        shared.connections.forget(stream.node());
        self.stream = None;
        self.pinned = self.last.as_ref().map(|(_, revision)| *revision);
        Ok(None)
    }

    async fn requested_page(&mut self) -> Result<Page> {
        let response = self.fetch().await?;
        let body: PageBody<'_> = response.json()?;
        let search_start = match body.next_start_base64 {
            Some(encoded) => Some(decode_key(&encoded)?.into()),
            None => body.next_start.map(String::into_bytes),
        };
        let records = body.keys.iter().map(|json| Record::parse(json.get()));
        let mut page = Page {
            revision: body.revision,
            records: records.collect::<Result<_>>()?,
            folders: body.folders.into_iter().map(|it| it.prefix).collect(),
        };
        if let Some((last, _)) = &self.last {
            page.records
                .retain(|record| record.key_bytes() > last.as_slice());
            page.folders
                .retain(|folder| folder.as_bytes() > last.as_slice());
        }
        self.is_done = body.next.is_none() && search_start.is_none();
        self.cursor = body.next.map(|cursor| (cursor, page.revision));
        self.search_start = search_start;
        Ok(page)
    }
}
