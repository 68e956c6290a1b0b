//! The Events screen: the changes that this tab received, newest at the bottom.

mod detail;
mod filters;
mod log;
mod row;

use leptos::prelude::{Get, GetUntracked, Memo, RwSignal, Set, With};

use crate::{
    api::{Feed, Live},
    dom::{El, View, button, download, effect, el, monotonic_ms},
    model::{
        events::{filter::RowFilter, ring::KEPT},
        text::grouped,
    },
    parts::title,
    route::Route,
};

/// Averaging window for the rate of matching rows, milliseconds.
const RATE_MS: f64 = 3_000.0;

/// What the user has chosen on this screen.
#[derive(Debug, Clone, Copy)]
struct Choice {
    filter: Memo<RowFilter>,
    /// While paused: the id of the last row shown.
    paused: RwSignal<Option<u64>>,
    /// Rows up to this id are hidden by "Clear".
    cleared: RwSignal<u64>,
    /// Id of the expanded row.
    open: RwSignal<Option<u64>>,
}

/// Shows the screen.
pub(crate) fn page() -> View {
    let (route, live) = (Route::from_context(), Live::from_context());
    let (prefix, types, by) = (
        route.query("prefix"),
        route.query("types"),
        route.query("by"),
    );
    let filter =
        Memo::new(move |_| RowFilter::parse(prefix.get(), types.get().as_deref(), by.get()));
    let choice = Choice {
        filter,
        paused: RwSignal::new(None),
        cleared: RwSignal::new(0),
        open: RwSignal::new(None),
    };
    effect(move || live.want(filter.with(RowFilter::interest)));
    el("div")
        .class("screen events")
        .child(
            el("div")
                .class("ev-head")
                .child(title("Events"))
                .child(tools(choice)),
        )
        .child(filters::bar(choice))
        .child(numbers(choice))
        .child(log::log(choice))
        .into()
}

fn tools(choice: Choice) -> El {
    let feed = Feed::from_context();
    let pause = move || {
        let now = match choice.paused.get_untracked() {
            Some(_) => None,
            None => Some(feed.look(|ring| ring.newest())),
        };
        choice.paused.set(now);
    };
    let clear = move || {
        choice.cleared.set(feed.look(|ring| ring.newest()));
        choice.open.set(None);
        choice.paused.set(None);
    };
    let export = move || {
        let lines = feed.look(|ring| ring.export());
        download("conclave-events.ndjson", lines.as_bytes());
    };
    el("div")
        .class("ev-tools")
        .child(
            el("button")
                .attr("type", "button")
                .testid("events-pause")
                .attr_of("aria-pressed", move || {
                    Some(choice.paused.get().is_some().to_string())
                })
                .text_of(move || match choice.paused.get() {
                    Some(_) => "Resume".to_owned(),
                    None => "Pause".to_owned(),
                })
                .on_click(pause),
        )
        .child(
            button("Clear")
                .testid("events-clear")
                .attr(
                    "title",
                    "Clears the screen. The export still has these events.",
                )
                .on_click(clear),
        )
        .child(
            button("Export NDJSON")
                .testid("events-export")
                .attr(
                    "title",
                    "Downloads all events in this tab, ignoring the filters.",
                )
                .on_click(export),
        )
}

/// The statistics line: event rate and row counts.
fn numbers(choice: Choice) -> El {
    let (feed, live) = (Feed::from_context(), Live::from_context());
    let all = rate_of_all(live);
    let rate = move || {
        // Refresh only once a second, so that the numbers stay readable.
        live.now.get();
        let since = monotonic_ms() - RATE_MS;
        let count = choice
            .filter
            .with(|filter| feed.look(|ring| ring.received_since(filter, since)));
        let matching = (count as u64 * 1_000).div_ceil(RATE_MS as u64);
        let all = all.get().max(matching);
        format!("Matching {}/s of {}/s", grouped(matching), grouped(all))
    };
    let kept = move || {
        feed.version.get();
        feed.look(|ring| match ring.dropped {
            0 if ring.len() == 1 => "1 event".to_owned(),
            0 => format!("{} events", grouped(ring.len() as u64)),
            dropped => format!(
                "Newest {} events; {} older ones dropped",
                grouped(KEPT as u64),
                grouped(dropped)
            ),
        })
    };
    el("p")
        .class("ev-numbers quiet")
        .child(el("span").testid("events-rate").text_of(rate))
        .child(el("span").testid("events-kept").text_of(kept))
}

/// Revisions applied per second, used as the unfiltered event rate.
fn rate_of_all(live: Live) -> RwSignal<u64> {
    let rate = RwSignal::new(0);
    let mut last: Option<(u64, u64, String)> = None;
    effect(move || {
        let now = live.status.with(|status| {
            let status = status.as_ref()?;
            Some((status.revision, status.now_ms, status.cluster_id.clone()))
        });
        // A restored cluster has another id, and its revisions jump.
        if let (Some((revision, now_ms, cluster)), Some((before, before_ms, earlier))) =
            (now.clone(), last.take())
            && now_ms > before_ms
            && cluster == earlier
        {
            let span: u64 = now_ms - before_ms;
            rate.set(revision.saturating_sub(before) * 1_000 / span);
        }
        last = now;
    });
    rate
}
