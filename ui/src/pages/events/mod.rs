//! The Events screen: what changed and who changed it, newest at the bottom.

mod detail;
mod filters;
mod log;

use leptos::prelude::*;

use crate::{
    api::{ChangeFeed, Live},
    browser::{day_span, download, now_ms, time_of, zone_of},
    model::{
        events::{export, filter::RowFilter},
        overview::words,
        text::count,
    },
    parts::{Button, Line, ProblemBox, Span, Title, ViewState},
};

/// Events that the screen keeps: enough for the largest revision, and a few MiB of memory.
const EVENTS: usize = 20_000;
const HOUR_MS: u64 = 3_600_000;

/// What the user has chosen on this screen.
#[derive(Debug, Clone, Copy)]
struct Choice {
    feed: ChangeFeed,
    /// While paused: the id of the last row shown.
    paused: RwSignal<Option<u64>>,
    /// Rows up to this id are hidden by "Clear".
    cleared: RwSignal<u64>,
    /// Id of the expanded row.
    open: RwSignal<Option<u64>>,
    /// Measured height of its details, pixels.
    detail_height: RwSignal<f64>,
}

#[component]
pub(super) fn EventsPage() -> impl IntoView {
    let (route, live) = (ViewState::from_context(), Live::from_context());
    let [prefix, types, by, last, date] =
        ["prefix", "types", "by", "last", "date"].map(|name| route.param(name));
    let filter = Memo::new(move |_| {
        let day = date.read().as_deref().and_then(day_span);
        let hours = last
            .get()
            .and_then(|last| last.strip_suffix('h')?.parse::<u8>().ok());
        let now = Some(live.now.get_untracked())
            .filter(|now| *now > 0)
            .unwrap_or(now_ms() as u64);
        let since = hours.map(|hours| now.saturating_sub(u64::from(hours) * HOUR_MS));
        RowFilter {
            prefix: prefix.get().unwrap_or_default(),
            kinds: RowFilter::kinds(&types.get().unwrap_or_default()),
            by: by.get().unwrap_or_default(),
            from_ms: day.map(|day| day.0).or(since),
            to_ms: day.map(|day| day.1),
        }
    });
    let feed = ChangeFeed::start(filter.into(), EVENTS);
    let choice = Choice {
        feed,
        paused: RwSignal::new(None),
        cleared: RwSignal::new(0),
        open: RwSignal::new(None),
        detail_height: RwSignal::new(0.0),
    };
    Effect::new(move || {
        feed.log
            .write()
            .hold(choice.open.get(), choice.paused.get())
    });
    // The rows are numbered anew whenever the log is loaded anew.
    let is_loaded = Memo::new(move |_| feed.log.read().covered.is_some());
    Effect::new(move || {
        if !is_loaded.get() {
            choice.paused.set(None);
            choice.cleared.set(0);
        }
        choice.open.set(None);
    });
    let kept = move || match feed.oldest_ms.get() {
        Some(oldest) => format!(
            "This node keeps the changes since {} {}. ",
            &time_of(oldest)[..16],
            zone_of(oldest)
        ),
        None => String::new(),
    };
    let limits = move || {
        kept()
            + "By default, history ends after 7 days or 1 GiB, and earlier on a small disk. It has no leader changes and no multi-master keys."
    };
    view! {
        <div class="screen events">
            <Title text="Events"><Tools choice /></Title>
            <filters::Filters filter />
            <Numbers feed />
            <ProblemBox text=move || feed.failure.get().map(|why| why.message()).unwrap_or_default() retry=move || feed.load_older() />
            <log::EventLog choice filter />
            <Line class="hint" testid="events-limits" text=limits />
        </div>
    }
}

#[component]
fn Tools(choice: Choice) -> impl IntoView {
    let newest = move || choice.feed.log.read_untracked().newest();
    let is_paused = move || choice.paused.get().is_some();
    let clear = move || {
        choice.cleared.set(newest());
        choice.open.set(None);
        choice.paused.set(None);
    };
    let export = move || {
        let log = choice.feed.log.read_untracked();
        let rows = log.rows.iter();
        let lines = rows.flat_map(|row| {
            row.events
                .iter()
                .map(|event| export::line(event, row.time_ms))
        });
        download(
            "conclave-events.ndjson",
            lines.collect::<String>().as_bytes(),
        );
    };
    view! {
        <div class="ev-tools">
            <Button
                testid="events-pause"
                label=move || if is_paused() { "Resume" } else { "Pause" }
                pressed=is_paused
                on_click=move || choice.paused.set((!is_paused()).then(newest))
            />
            <Button testid="events-clear" label="Clear" on_click=clear />
            <Button testid="events-export" label="Export NDJSON" on_click=export />
        </div>
    }
}

/// The rate of changes, and how many are loaded.
#[component]
fn Numbers(feed: ChangeFeed) -> impl IntoView {
    let now = Live::from_context().now;
    // Refreshed only once a second, so that the number stays readable.
    let rate = move || {
        let rate = feed.log.read_untracked().rate(now.get());
        words::number(rate) + " writes/s"
    };
    let kept = move || {
        let log = feed.log.read();
        let more = match (log.next.is_some(), log.is_full()) {
            _ if feed.is_loading.get() => "; loading…",
            _ if log.has_hole() => {
                "; at this limit, events after the paused or open rows are dropped"
            }
            (true, true) => "; choose a date or a filter for older ones",
            (true, false) => "; scroll up for older ones",
            (false, _) => "",
        };
        count(log.events as u64, "event", "events") + more
    };
    view! {
        <p class="ev-numbers quiet">
            <Span testid="events-rate" text=rate />
            <Span testid="events-kept" text=kept />
        </p>
    }
}
