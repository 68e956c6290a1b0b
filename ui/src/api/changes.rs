//! A log of changes that begins with the node's history and follows the stream.

use std::sync::Arc;

use conclave_shared::api::history::ChangePage;
use leptos::prelude::*;

use super::{Health, Live, Login, http::FetchRequest, values::read_history};
use crate::{
    browser::{TaskScope, after, iso_time, pause, until_visible},
    model::{
        address::escape,
        events::{filter::RowFilter, log::ChangeLog, row::EventRow},
        failure::ApiError,
        load::LoadState,
        news::{Interest, LiveEvent},
        schedule::RETRY_DELAY_MS,
    },
};

/// Minimum interval between updates of the page, milliseconds.
const UPDATE_INTERVAL_MS: u32 = 100;
/// Events of a first request, and of those that complete a large revision.
const PAGE_EVENTS: usize = 200;
const LARGE_PAGE_EVENTS: usize = 1_000;

/// The changes that match a filter. Cheap to copy.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ChangeFeed {
    pub(crate) log: RwSignal<ChangeLog>,
    /// Time of the oldest change that the node keeps.
    pub(crate) oldest_ms: RwSignal<Option<u64>>,
    pub(crate) failure: RwSignal<Option<ApiError>>,
    pub(crate) is_loading: RwSignal<bool>,
    filter: Signal<RowFilter>,
    is_stale: Memo<bool>,
    /// Ends the requests for an earlier filter.
    requests: StoredValue<Option<TaskScope>>,
}

impl ChangeFeed {
    /// Follows the changes until the current owner is cleaned up, and keeps `capacity` events.
    pub(crate) fn start(filter: Signal<RowFilter>, capacity: usize) -> Self {
        let live = Live::from_context();
        let feed = Self {
            log: RwSignal::new(ChangeLog::new(capacity)),
            oldest_ms: RwSignal::new(None),
            failure: RwSignal::new(None),
            is_loading: RwSignal::new(false),
            filter,
            is_stale: Health::from_context().is_stale,
            requests: StoredValue::new(None),
        };
        let is_due = StoredValue::new(false);
        live.on_news(move |batch| {
            let (filter, now_ms) = (filter.get_untracked(), live.now.get_untracked());
            let matching = batch.iter().filter(|event| filter.matches(event, now_ms));
            feed.log
                .write_untracked()
                .append(matching.cloned().collect(), now_ms);
            if !std::mem::replace(&mut *is_due.write_value(), true) {
                after(UPDATE_INTERVAL_MS, move || {
                    is_due.set_value(false);
                    feed.log.notify();
                });
            }
        });
        Effect::new(move || live.want(filter.with(RowFilter::interest)));
        // The history is read after the stream has got the filter, so no change falls between them.
        Effect::new(move |earlier: Option<()>| {
            live.subscription.track();
            if earlier.is_some() {
                feed.requests.set_value(Some(TaskScope::current()));
                feed.log.set(ChangeLog::new(capacity));
                feed.is_loading.set(false);
                feed.failure.set(None);
                feed.load_older();
            }
        });
        feed
    }

    /// What the page knows about the changes, of which a view may have none to show.
    pub(crate) fn state(self, is_empty: bool) -> LoadState {
        let interest = self.filter.with(RowFilter::interest);
        // The node is asked only for what the token allows, so it refuses nothing.
        match Login::of_tab()
            .read(|token| token.refusal_of(&interest))
            .flatten()
        {
            Some(why) => LoadState::Refused(why.into()),
            None => LoadState::of(
                self.log.read().covered.is_some(),
                self.failure.read().as_ref(),
            )
            .or_old(self.is_stale.get())
            .or_empty(is_empty),
        }
    }

    /// Loads the next older revisions, if there are any and they fit.
    pub(crate) fn load_older(self) {
        self.load_older_by(PAGE_EVENTS);
    }

    /// As [`Self::load_older`], with about this many events, at most 1,000.
    pub(crate) fn load_older_by(self, count: usize) {
        let log = self.log.read_untracked();
        let has_more = log.covered.is_none() || (log.next.is_some() && !log.is_full());
        let Some(requests) = self.requests.get_value() else {
            return;
        };
        if !has_more || self.is_loading.get_untracked() {
            return;
        }
        self.is_loading.set(true);
        let before = log.next.clone().filter(|_| log.covered.is_some());
        requests.spawn(async move {
            let failure = self.load(before, count).await.err();
            let must_retry = failure.as_ref().is_some_and(ApiError::is_temporary);
            self.failure.set(failure);
            self.is_loading.set(false);
            if must_retry {
                pause(RETRY_DELAY_MS).await;
                until_visible().await;
                if self.failure.read_untracked().is_some() {
                    self.load_older_by(count);
                }
            }
        });
    }

    /// Reads pages until it has an event and its last revision is whole.
    async fn load(self, first: Option<String>, count: usize) -> Result<(), ApiError> {
        let (mut events, mut revision, mut before) = (Vec::new(), None, first.clone());
        let filter = self.filter.get_untracked();
        let cursor = Live::from_context().subscription.get_untracked();
        loop {
            let limit = if events.len() > PAGE_EVENTS || filter.client() != filter.by {
                LARGE_PAGE_EVENTS
            } else {
                count
            };
            let page = read_page(&Self::target(&filter, cursor, before.as_deref(), limit)).await?;
            revision.get_or_insert(page.revision);
            events.extend(
                page.events
                    .into_iter()
                    .map(LiveEvent::from)
                    .filter(|it| filter.is_by(it)),
            );
            self.oldest_ms.set(page.oldest_wall_time_ms);
            before = page.next;
            let (Some(next), Some(last)) = (&before, events.last().and_then(LiveEvent::revision))
            else {
                match before {
                    Some(_) => continue,
                    None => break,
                }
            };
            if !next.starts_with(&format!("{last}.")) {
                break;
            }
            // Leave a partial revision to the next call, unless it is the only one.
            if events[0].revision() != Some(last) {
                events.retain(|event| event.revision() != Some(last));
                before = Some((last + 1).to_string());
                break;
            }
        }
        self.log.update(|log| {
            // New events may have pushed the rows out that these revisions precede.
            if log.covered.is_none() || log.next == first {
                log.prepend(events, revision.unwrap_or_default(), before);
            }
        });
        Ok(())
    }

    /// Returns a row with all changes of its revision that the token may read.
    pub(crate) async fn whole_revision(
        self,
        row: Arc<EventRow>,
    ) -> Result<Arc<EventRow>, ApiError> {
        let filter = self.filter.try_get_untracked().unwrap_or_default();
        let may_split = filter.interest() != Interest::default() || !filter.by.is_empty();
        let Some(revision) = row.revision().filter(|_| may_split) else {
            return Ok(row);
        };
        let (mut events, mut before) = (Vec::new(), Some((revision + 1).to_string()));
        while before.is_some() {
            let limit = if events.is_empty() {
                PAGE_EVENTS
            } else {
                LARGE_PAGE_EVENTS
            };
            let target = Self::target(&RowFilter::default(), revision, before.as_deref(), limit);
            let page = read_page(&target).await?;
            let all = page.events.into_iter().map(LiveEvent::from);
            events.extend(all.filter(|it| it.revision() == Some(revision)));
            before = page
                .next
                .filter(|next| next.starts_with(&format!("{revision}.")));
        }
        events.reverse();
        Ok(if events.len() > row.events.len() {
            Arc::new(EventRow { events, ..*row })
        } else {
            row
        })
    }

    fn target(filter: &RowFilter, min_revision: u64, before: Option<&str>, limit: usize) -> String {
        let interest = Login::of_tab().narrow(filter.interest());
        let mut target = format!("/api/history?limit={limit}&min_revision={min_revision}");
        let mut add = |name: &str, value: &str| {
            if !value.is_empty() {
                target += &format!("&{name}={}", escape(value));
            }
        };
        for prefix in &interest.prefixes {
            add("prefix", prefix);
        }
        add("types", &interest.types.join(","));
        add("client", filter.client());
        add("from", &filter.from_ms.map(iso_time).unwrap_or_default());
        add("to", &filter.to_ms.map(iso_time).unwrap_or_default());
        add("before", before.unwrap_or_default());
        target
    }
}

async fn read_page(target: &str) -> Result<ChangePage, ApiError> {
    let read = |level| FetchRequest::get(format!("{target}{level}")).json::<ChangePage>();
    let is_cut = |page: &ChangePage| page.next.is_none() && page.oldest > 1;
    read_history(read, is_cut).await
}
