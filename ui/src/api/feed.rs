//! The events that this tab has received since it was opened, across all screens.

use std::{cell::RefCell, rc::Rc};

use gloo_timers::callback::Timeout;
use leptos::prelude::{
    Get, GetUntracked, GetValue, LocalStorage, RwSignal, SetValue, StoredValue, Update,
    provide_context, use_context,
};
use web_sys::AbortController;

use super::{Live, Login, http::FetchRequest, stream};
use crate::{
    dom::{effect, monotonic_ms, spawn_apart},
    model::{
        address::escape,
        events::{
            ring::RowRing,
            span::{FeedCoverage, MissedSpan},
        },
        live::{resume::change, sse::SseMessage},
        news::{Interest, LiveEvent},
    },
};

/// Minimum interval between notifications of the page, in milliseconds.
const TOGETHER_MS: u32 = 100;

/// The tab's log of changes. Cheap to copy.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Feed {
    /// Incremented when events arrive, at most ten times a second.
    pub(crate) version: RwSignal<u64>,
    ring: StoredValue<Rc<RefCell<RowRing>>, LocalStorage>,
    is_due: StoredValue<bool>,
}

impl Feed {
    /// Starts recording events; called once, by the shell.
    pub(crate) fn start(live: Live) {
        let feed = Self {
            version: RwSignal::new(0),
            ring: StoredValue::new_local(Rc::default()),
            is_due: StoredValue::new(false),
        };
        provide_context(feed);
        live.on_news(move |batch| feed.record(live, batch));
        let coverage = RefCell::new(FeedCoverage::default());
        effect(move || {
            let (interest, cursor) = live.subscription.get();
            let missed = coverage.borrow_mut().want(&interest, cursor);
            if let Some(missed) = missed {
                spawn_apart(feed.backfill(live, interest, missed, cursor));
            }
        });
    }

    /// Returns the tab's event log.
    ///
    /// # Panics
    ///
    /// If called outside the reactive scope that provides this context.
    pub(crate) fn from_context() -> Self {
        use_context().expect("the shell starts the feed")
    }

    /// Reads the buffered rows without reactive tracking.
    pub(crate) fn look<R>(self, look: impl FnOnce(&RowRing) -> R) -> R {
        look(&self.ring.get_value().borrow())
    }

    fn record(self, live: Live, batch: &[LiveEvent]) {
        let (now_ms, received_ms) = (live.now.get_untracked(), monotonic_ms());
        let ring = self.ring.get_value();
        for news in batch {
            ring.borrow_mut().push(news, now_ms, received_ms);
        }
        self.notify();
    }

    /// Schedules a throttled update of `version`.
    fn notify(self) {
        if self.is_due.get_value() {
            return;
        }
        self.is_due.set_value(true);
        let tell = move || {
            self.is_due.set_value(false);
            self.version.update(|version| *version += 1);
        };
        // The feed lives as long as the tab, so nothing needs to end the timer.
        Timeout::new(TOGETHER_MS, tell).forget();
    }

    /// Backfills the events that were missed while a different filter was active.
    async fn backfill(self, live: Live, interest: Interest, missed: MissedSpan, until: u64) {
        let interest = Login::of_tab().narrow(interest);
        let mut target = format!("/api/events?values=false&since={}", missed.after);
        for prefix in &interest.prefixes {
            target.push_str("&prefix=");
            target.push_str(&escape(prefix));
        }
        if !interest.types.is_empty() {
            target.push_str("&types=");
            target.push_str(&escape(&interest.types.join(",")));
        }
        let Ok(controller) = AbortController::new() else {
            return;
        };
        let request = FetchRequest::get(target).header("accept", "text/event-stream");
        let Ok(response) = request.start(&controller.signal()).await else {
            return self.fill(live, missed.after, until, &[lost(missed.after, until)]);
        };
        if !stream::is_stream(&response) {
            return self.fill(live, missed.after, until, &[lost(missed.after, until)]);
        }
        if let Some(from) = missed.left_out {
            self.fill(
                live,
                missed.after,
                missed.after,
                &[lost(from, missed.after)],
            );
        }
        // Events are buffered until their revision is complete.
        let read = RefCell::new((missed.after, Vec::new()));
        let take = |messages: Vec<SseMessage>| {
            let (after, waiting) = &mut *read.borrow_mut();
            for message in messages {
                waiting.extend(change(&message));
                let id = message.id.and_then(|id| id.parse::<u64>().ok());
                let Some(id) = id else { continue };
                waiting.retain(|news| news.revision().is_some_and(|revision| revision <= until));
                self.fill(live, *after, id.min(until), waiting);
                waiting.clear();
                *after = id;
                if id >= until {
                    return false;
                }
            }
            true
        };
        stream::read(&response, &take).await;
        controller.abort();
    }

    fn fill(self, live: Live, after: u64, until: u64, replayed: &[LiveEvent]) {
        let (now_ms, ring) = (live.now.get_untracked(), self.ring.get_value());
        // Backfilled events do not count towards the rate.
        ring.borrow_mut().fill(after, until, replayed, now_ms, 0.0);
        self.notify();
    }
}

/// Builds a gap event for missing changes.
const fn lost(after: u64, oldest: u64) -> LiveEvent {
    LiveEvent::Gap { after, oldest }
}
