//! The requests of a search for keys, within the token's prefixes.

use conclave_shared::KeyPage;
use leptos::prelude::*;

use super::{Live, Login, keys::read_current, multi};
use crate::model::{
    access::ListedNames,
    failure::ApiError,
    key_id,
    search::{KeyMatch, SearchGap, SearchOutcome, excerpt, scans},
};

/// Limits of one search: its requests, each of which compares 100,000 names, and the bytes read.
const MAX_REQUESTS: usize = 100;
const MAX_BYTES: usize = 8 << 20;
/// A node cannot filter multi-master keys, so only this many pages of them are searched.
const MAX_MULTI_PAGES: usize = 25;

/// What to search for.
#[derive(Clone, Copy)]
pub(crate) struct SearchRequest {
    pub(crate) live: Live,
    pub(crate) most: usize,
    /// Puts up to `most` keys that start with the text before the others.
    pub(crate) lists_prefix: bool,
}

impl SearchRequest {
    /// Searches the names of agreed keys, the exact name first. With `in_values`, finds the other
    /// matches instead: in values, and among multi-master keys. After an error, keys may be missing.
    pub(crate) async fn run(
        self,
        text: &str,
        in_values: bool,
    ) -> (SearchOutcome, Option<ApiError>) {
        let found = SearchOutcome::default();
        let mut search = RunningSearch {
            request: self,
            text,
            in_values,
            requests: 0,
            bytes: 0,
            found,
            error: None,
        };
        if !text.trim().is_empty()
            && let Err(why) = search.run().await
        {
            let place = if in_values { "values" } else { "names" };
            let start = format!("The search in {place} has failed. ");
            search.found.gap = Some(SearchGap::Failed(why.message().prefixed(&start)));
            search.error = Some(why);
        }
        (search.found, search.error)
    }
}

struct RunningSearch<'a> {
    request: SearchRequest,
    text: &'a str,
    in_values: bool,
    requests: usize,
    bytes: usize,
    found: SearchOutcome,
    error: Option<ApiError>,
}

impl RunningSearch<'_> {
    async fn run(&mut self) -> Result<(), ApiError> {
        let token = Login::of_tab().token.get_untracked();
        let prefixes =
            token.map_or_else(|| vec![String::new()], |it| it.prefixes(ListedNames::Keys));
        let status = self.request.live.status.get_untracked();
        let has_multi =
            status.is_none_or(|it| it.multi.as_ref().is_some_and(|multi| multi.keys > 0));
        if !self.in_values && prefixes.iter().any(|it| self.text.starts_with(it.as_str())) {
            self.exact(has_multi).await?;
        }
        if !self.in_values && self.request.lists_prefix {
            self.list_starting(&prefixes).await?;
        }
        for prefix in &prefixes {
            if self.in_values && has_multi {
                self.scan_multi(prefix).await;
            }
            for filters in scans(self.text, self.in_values) {
                self.scan(prefix, &filters).await?;
            }
        }
        Ok(())
    }

    /// Counts a request. Returns false once the search has enough keys, or is at a limit.
    fn may_ask(&mut self) -> bool {
        if self.found.gap == Some(SearchGap::MoreMatches) {
            return false;
        }
        self.requests += 1;
        let may_ask = self.requests <= MAX_REQUESTS && self.bytes < MAX_BYTES;
        if !may_ask {
            self.found.gap = Some(SearchGap::UnsearchedKeys);
        }
        may_ask
    }

    fn add(&mut self, id: String, is_multi: bool, excerpt: String) {
        let keys = &mut self.found.keys;
        if keys.iter().any(|it| it.id == id && it.is_multi == is_multi) {
            return;
        }
        if keys.len() < self.request.most {
            keys.push(KeyMatch {
                id,
                is_multi,
                excerpt,
            });
        } else {
            self.found.gap = Some(SearchGap::MoreMatches);
        }
    }

    fn skips(&self, id: &str) -> bool {
        self.request.lists_prefix && id.starts_with(self.text)
    }

    async fn page(&mut self, prefix: &str, parameters: &str) -> Result<KeyPage, ApiError> {
        let reply = read_current(&format!("/api/keys?stale&{parameters}"), prefix).await?;
        self.bytes += reply.body.len();
        reply.json()
    }

    async fn list_starting(&mut self, prefixes: &[String]) -> Result<(), ApiError> {
        let (text, most) = (self.text, self.request.most);
        for prefix in prefixes
            .iter()
            .filter(|it| it.starts_with(text) || text.starts_with(it.as_str()))
        {
            let page = self
                .page(text.max(prefix), &format!("keys=true&limit={most}"))
                .await?;
            self.request.most += page.keys.len();
            for record in &page.keys {
                self.add(key_id::of_record(record), false, String::new());
            }
            if page.next.is_some() {
                self.found.gap = Some(SearchGap::MoreWithPrefix);
            }
        }
        Ok(())
    }

    async fn exact(&mut self, has_multi: bool) -> Result<(), ApiError> {
        let id = key_id::of(self.text.as_bytes());
        if !self.skips(&id) {
            let page = self.page(self.text, "keys=true&limit=1").await?;
            if page.keys.iter().any(|it| key_id::of_record(it) == id) {
                self.add(id, false, String::new());
            }
        }
        if has_multi {
            match multi::exists(self.text).await {
                Ok(true) => self.add(self.text.to_owned(), true, String::new()),
                other => self.error = other.err(),
            }
        }
        Ok(())
    }

    async fn scan(&mut self, prefix: &str, filters: &[String]) -> Result<(), ApiError> {
        let mut start = Some(String::new());
        for filter in filters.iter().cycle() {
            let Some(from) = start.filter(|_| self.may_ask()) else {
                break;
            };
            let parameters = format!("{filter}&{}", key_id::parameter("start", &from));
            let page = self.page(prefix, &parameters).await?;
            if page.scanned.is_none() {
                return Err(ApiError::Malformed(
                    "its version lacks this search.".to_owned(),
                ));
            }
            for record in &page.keys {
                let (id, value) = (key_id::of_record(record), record.value.as_deref());
                if !self.skips(&id)
                    && let Some(excerpt) =
                        excerpt(self.text, &record.key, value.unwrap_or_default())
                    && excerpt.is_empty() != self.in_values
                {
                    self.add(id, false, excerpt);
                }
            }
            let encoded = page.next_start_base64.as_deref();
            start = page
                .next_start
                .map(|name| key_id::of_fields(&name, encoded));
            if start.as_ref().is_some_and(|id| self.skips(id)) {
                start = key_id::after_prefix(self.text);
            }
        }
        Ok(())
    }

    /// Neither a failure nor the size of these keys keeps the agreed keys from being searched.
    async fn scan_multi(&mut self, prefix: &str) {
        let mut after = String::new();
        let mut bytes = 0;
        for _ in 0..MAX_MULTI_PAGES {
            if !self.may_ask() {
                return;
            }
            let page = multi::page(prefix, &after, false).await;
            let Ok((keys, has_more)) = page.map_err(|why| self.error = Some(why)) else {
                break;
            };
            for key in keys {
                for value in &key.values {
                    let text = value.value.as_deref().unwrap_or_default();
                    bytes += value.value_base64.as_deref().unwrap_or(text).len();
                    if let Some(excerpt) = excerpt(self.text, &key.key, text) {
                        self.add(key.key.clone(), true, excerpt);
                    }
                }
                after = key.key;
            }
            if !has_more {
                return;
            }
            if bytes >= MAX_BYTES {
                break;
            }
        }
        self.found.gap = Some(SearchGap::UnsearchedMultiKeys);
    }
}
