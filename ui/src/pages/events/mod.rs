//! The Events screen: what changed and who changed it, newest at the bottom.

mod detail;
mod filters;
mod log;
mod row;

use leptos::prelude::*;

use crate::{
    api::{ChangeFeed, Live},
    browser::{day_of, day_span, download, now_ms, time_of_day, zone_of},
    model::{
        events::{export, filter::RowFilter, pause::LogPause},
        load::LoadState,
        text::count,
    },
    parts::{Button, Check, Fold, Icon, Line, Menu, SearchBox, Title, ViewState, aria},
};

/// Events that the screen keeps: enough for the largest revision, and a few MiB of memory.
const MAX_EVENTS: usize = 20_000;
const HOUR_MS: u64 = 3_600_000;

/// What the user has chosen on this screen.
#[derive(Debug, Clone, Copy)]
struct Choice {
    feed: ChangeFeed,
    /// `None` while the log follows its newest row.
    pause: RwSignal<Option<LogPause>>,
    /// Rows up to this id are hidden by "Clear".
    cleared: RwSignal<u64>,
    /// Id of the expanded row.
    open: RwSignal<Option<u64>>,
    /// Measured height of its details, pixels.
    detail_height: RwSignal<f64>,
    /// Screen readers announce new rows.
    is_aloud: RwSignal<bool>,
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
    let feed = ChangeFeed::start(filter.into(), MAX_EVENTS);
    let choice = Choice::start(feed);
    // No filter is in force unseen when the screen opens.
    let has_filters = RwSignal::new(filter.with_untracked(RowFilter::has_more_than_prefix));
    let filters_label = move || match filter.read().has_more_than_prefix() {
        true => "Filters (on)",
        false => "Filters",
    };
    view! {
        <div class="screen events">
            <Title text="Events">
                <div class="toolbar ev-tools">
                    <SearchBox param="prefix" testid="events-prefix" label="Filter keys and locks by prefix" placeholder="Filter by prefix" />
                    <button
                        type="button"
                        data-testid="events-filters"
                        aria-controls="ev-filters"
                        aria-expanded=move || aria(has_filters.get())
                        on:click=move |_| has_filters.set(!has_filters.get())
                    >
                        <Icon name="filter" />{filters_label}
                    </button>
                    <Tools choice />
                </div>
            </Title>
            <filters::Filters filter is_open=has_filters />
            <log::EventLog choice filter />
            <Foot choice />
        </div>
    }
}

impl Choice {
    fn start(feed: ChangeFeed) -> Self {
        let choice = Self {
            feed,
            pause: RwSignal::new(None),
            cleared: RwSignal::new(0),
            open: RwSignal::new(None),
            detail_height: RwSignal::new(0.0),
            is_aloud: RwSignal::new(false),
        };
        Effect::new(move || {
            let last = choice.pause.get().map(|pause| pause.last);
            feed.log.write().hold(last);
        });
        // The rows are numbered anew whenever the log is loaded anew.
        let is_loaded = Memo::new(move |_| feed.log.read().covered.is_some());
        Effect::new(move || {
            if !is_loaded.get() {
                choice.pause.set(None);
                choice.cleared.set(0);
            }
            choice.open.set(None);
        });
        choice
    }

    /// Pauses the log, unless it is paused.
    fn stop(self, is_by_button: bool) {
        if self.pause.get_untracked().is_none() {
            let pause = LogPause::begin(&self.feed.log.read_untracked(), is_by_button);
            self.pause.set(Some(pause));
        }
    }

    fn resume(self) {
        self.open.set(None);
        self.pause.set(None);
    }

    /// Resumes for a reader who is at the last row and has none open.
    fn reach_end(self) {
        let pause = self.pause.get_untracked();
        let may_resume =
            pause.is_some_and(|it| it.leads_to_newest(&self.feed.log.read_untracked()));
        if may_resume && self.open.get_untracked().is_none() {
            self.pause.set(None);
        }
    }

    /// Opens or closes a row. Opening pauses the log.
    fn toggle(self, id: u64) {
        let open = (self.open.get_untracked() != Some(id)).then_some(id);
        self.stop(false);
        self.detail_height.set(0.0);
        self.open.set(open);
    }
}

#[component]
fn Tools(choice: Choice) -> impl IntoView {
    let is_paused = move || choice.pause.get().is_some();
    let clear = move || {
        choice
            .cleared
            .set(choice.feed.log.read_untracked().newest());
        choice.resume();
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
        <Button
            class="ev-pause"
            testid="events-pause"
            label=move || if is_paused() { "Resume" } else { "Pause" }
            on_click=move || if is_paused() { choice.resume() } else { choice.stop(true) }
        />
        <Menu label="More" testid="events-menu">
            <Button testid="events-export" label="Export as NDJSON" on_click=export />
            <Button testid="events-clear" label="Clear the list" on_click=clear />
            <hr />
            <Check
                testid="events-aloud"
                label="Announce to screen readers"
                checked=choice.is_aloud
                on_change=move |is_on: bool| choice.is_aloud.set(is_on)
            />
        </Menu>
    }
    .into_any()
}

/// How many events are loaded, and what the node keeps.
#[component]
fn Foot(choice: Choice) -> impl IntoView {
    let (feed, now) = (choice.feed, Live::from_context().now);
    let is_cleared = move || choice.cleared.get() > 0;
    let loaded = move || {
        let has_none = feed.log.read().events == 0;
        let is_unknown = has_none && !feed.is_loading.get() && feed.state(true) != LoadState::Empty;
        if is_cleared() || is_unknown {
            return String::new();
        }
        let log = feed.log.read();
        let more = match (log.next.is_some(), log.is_full()) {
            _ if feed.is_loading.get() => "; loading…",
            _ if log.has_hole() => "; at this limit, events after the paused rows are dropped",
            (true, true) => "; choose a date or a filter for older ones",
            (true, false) => "; scroll up for older ones",
            (false, _) => "",
        };
        count(log.events as u64, "event", "events") + more
    };
    let limits = move || {
        let oldest = feed.oldest_ms.get().map(|ms| {
            let (day, clock) = (day_of(ms, now.get()), time_of_day(ms));
            format!(
                "Oldest change on this node: {day}, {clock} {}. ",
                zone_of(ms)
            )
        });
        oldest.unwrap_or_default()
            + "By default, history ends after 90 days or 1 GiB, and earlier on a small disk. An administrator can erase it. It has no leader changes and no multi-master keys."
    };
    view! {
        <div class="ev-foot">
            <Fold label="What the history keeps" testid="events-about">
                <Line class="quiet" testid="events-limits" text=limits />
            </Fold>
            <Line class="hint ev-numbers" testid="events-kept" text=loaded />
            <Button class="link-button" testid="events-unclear" label="Show cleared events" hidden=move || !is_cleared() on_click=move || choice.cleared.set(0) />
        </div>
    }
    .into_any()
}
