//! Lists the keys of a prefix, page by page.

use conclave_shared::{Folder, KeyPage, limits};
use serde::Deserialize;
use serde_json::value::RawValue;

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
    is_done: bool,
}

#[derive(Deserialize)]
struct PageBody<'a> {
    revision: u64,
    #[serde(borrow)]
    keys: Vec<&'a RawValue>,
    folders: Vec<Folder>,
    next: Option<String>,
}

impl Conclave {
    /// Lists the keys that start with `prefix`.
    pub fn list(&self, prefix: &str) -> Listing {
        let request = self.request("GET", "/api/keys").query("prefix", prefix);
        Listing {
            request: request.query("limit", limits::PAGE_ENTRIES),
            cursor: None,
            last: None,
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
        (self.is_done, self.cursor) = (body.next.is_none(), body.next);
        Ok(Some(page))
    }
}
