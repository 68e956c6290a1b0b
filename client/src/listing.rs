//! Lists the keys of a prefix, page by page.

use conclave_shared::{Folder, KeyPage, limits};
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::binary_key::decode_key;
use crate::{Conclave, Record, Request, Result};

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
/// All pages show one revision, unless the node fails or the reader pauses for a minute. The listing
/// then continues after its last key, at a later revision.
#[derive(Debug)]
#[must_use]
pub struct Listing {
    request: Request,
    cursor: Option<String>,
    /// The last key or folder that was returned, and its page's revision.
    last: Option<(Vec<u8>, u64)>,
    /// The key at which a search continues.
    search_start: Option<Vec<u8>>,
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
            last: None,
            search_start: None,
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
        self.request = self.request.query("revision", revision);
        self
    }

    /// Lists the keys as they were at this time, written as in RFC 3339.
    pub fn at(mut self, time: &str) -> Self {
        self.request = self.request.query("at", time);
        self
    }

    /// Lists only the keys whose value is a text that contains `text`, in any case. Pages may be
    /// empty, and each shows a revision of its own.
    pub fn value_contains(mut self, text: &str) -> Self {
        self.request = self.request.query("value_contains", text);
        self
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
        let level = self.request.cluster.shared.level;
        let response = loop {
            if let Some(start) = &self.search_start {
                break self
                    .request
                    .clone()
                    .query_key("start", start)
                    .at_level(level, 0)
                    .send()
                    .await?;
            }
            let request = match (&self.cursor, &self.last, self.request.clone()) {
                (Some(cursor), _, request) => request.query("cursor", cursor),
                (None, Some((name, revision)), request) => {
                    request.query_key("start", name).at_level(level, *revision)
                }
                (None, None, request) => request.at_level(level, 0),
            };
            match request.send().await {
                Err(error) if error.code() == Some("cursor_expired") => self.cursor = None,
                result => break result?,
            }
        };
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
        (self.cursor, self.search_start) = (body.next, search_start);
        Ok(Some(page))
    }
}
