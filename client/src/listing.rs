//! Lists the keys of a prefix, page by page.

use conclave_shared::plan::is_reserved;
use conclave_shared::{Folder, KeyPage, limits};
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::binary_key::decode_key;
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
/// All pages show one revision. If the node fails or the reader pauses for a minute, the rest is read
/// from the history. If that no longer has the revision, the listing continues after its last key, at
/// a later one. A reader that needs one revision starts over when [`Page::revision`] changes.
#[derive(Debug)]
#[must_use]
pub struct Listing {
    request: Request,
    /// The cursor of the next page, and its revision.
    cursor: Option<(String, u64)>,
    /// A node has lacked the cursor's revision in memory, so the pages come from the history.
    is_pinned: bool,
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
        let request = self.request("GET", "/api/keys").query("prefix", prefix);
        Listing {
            request: request.query("limit", limits::PAGE_ENTRIES),
            cursor: None,
            is_pinned: false,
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
        self
    }

    /// Lists the keys as they were at this time, written as in RFC 3339, at an age such as `10m`, or
    /// at a revision. An extra request resolves the text, and refuses a point in the future at once.
    pub fn at(mut self, time: &str) -> Self {
        self.point = Some(time.to_owned());
        self
    }

    /// Lists only the keys whose value is a text that contains `text`, in any case. Pages may be
    /// empty, and each shows a revision of its own.
    pub fn value_contains(mut self, text: &str) -> Self {
        self.request = self.request.query("value_contains", text);
        self
    }

    /// Returns the revision that a time, an age or a revision stands for.
    async fn revision_at(&self, point: &str) -> Result<Option<u64>> {
        // A listing's `at=` takes no age, but a diff does. That of an unused prefix has no keys.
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
        self.request.needs_history = self.revision.is_some();
        let level = self.request.cluster.shared.level;
        loop {
            let mut request = self.request.clone();
            let pinned = self.cursor.as_ref().filter(|_| self.is_pinned);
            if let Some(revision) = self.revision.or(pinned.map(|(_, revision)| *revision)) {
                request = request.query("revision", revision);
            }
            let request = match (&self.search_start, &self.cursor, &self.last) {
                (Some(start), ..) => request.query_key("start", start).at_level(level, 0),
                (None, Some((cursor, _)), _) => request.query("cursor", cursor),
                (None, None, Some((name, revision))) => {
                    request.query_key("start", name).at_level(level, *revision)
                }
                (None, None, None) => request.at_level(level, 0),
            };
            let error = match request.send().await {
                Err(error) if self.cursor.is_some() && self.revision.is_none() => error,
                result => return result,
            };
            match error.code() {
                Some("cursor_expired") if !self.is_pinned => self.is_pinned = true,
                Some("revision_gone") => (self.cursor, self.is_pinned) = (None, false),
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
        if let Some(last) = page
            .records
            .last()
            .map(Record::key_bytes)
            .max(page.folders.last().map(String::as_bytes))
        {
            self.last = Some((last.to_vec(), page.revision));
        }
        self.is_done = body.next.is_none() && search_start.is_none();
        self.cursor = body.next.map(|cursor| (cursor, page.revision));
        self.search_start = search_start;
        Ok(Some(page))
    }
}
