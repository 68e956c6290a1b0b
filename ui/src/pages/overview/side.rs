//! The right column: recent changes and sparklines.

use std::sync::Arc;

use conclave_shared::api::metrics::{MetricsSeries, RANGE_S, SeriesName};
use leptos::prelude::*;

use super::OverviewState;
use crate::{
    api::{Live, metrics},
    browser::{is_hidden, pause, spawn},
    model::{
        address::{Address, Screen},
        events::{log::FEWEST_ROWS, row::EventRow},
        overview::{spark::path, words},
        text::age,
    },
    parts::{Line, Rows, Span, href},
};

/// Polling interval for the metrics, milliseconds.
const PACE_MS: u32 = 5_000;

#[component]
pub(super) fn SideColumn(shared: OverviewState) -> impl IntoView {
    let (changes, now) = (shared.changes, Live::from_context().now);
    // A few large revisions can fill the first request.
    Effect::new(move || {
        let is_short = changes.log.read().rows.len() < FEWEST_ROWS;
        if is_short && !changes.is_loading.get() && changes.failure.read().is_none() {
            changes.load_older();
        }
    });
    let newest = move || {
        changes
            .log
            .read()
            .rows
            .iter()
            .rev()
            .take(FEWEST_ROWS)
            .cloned()
            .collect::<Vec<_>>()
    };
    let row = move |row: Memo<Arc<EventRow>>| {
        let row = row.get();
        let (name, by, time_ms) = (row.name(), row.by(), row.time_ms);
        let what = match (name.is_empty(), row.events.len()) {
            (true, _) => row.words(),
            (false, 1) => name,
            (false, _) => format!("{name} {}", row.words()),
        };
        view! {
            <li data-testid="recent-row">
                <a href=href(&row.target())>
                    <Span class="ov-event-kind" text=row.kind() />
                    <Span class="ov-event-what mono" text=what />
                    <Span class="ov-event-age" text=move || format!("{} ago", age(now.get().saturating_sub(time_ms))) />
                    <Span class="ov-event-by" text=by />
                </a>
            </li>
        }
    };
    let note = move || match changes.failure.get() {
        Some(why) => format!("Earlier changes are not shown. {why}"),
        None if changes.log.read().covered.is_some() && changes.log.read().rows.is_empty() => {
            "No changes are kept. New changes appear here.".to_owned()
        }
        None => String::new(),
    };
    view! {
        <aside class="ov-side" aria-label="Recent activity">
            <section class="ov-recent" aria-labelledby="ov-recent">
                <div class="ov-side-head">
                    <h2 id="ov-recent">"Recent"</h2>
                    <a href=href(&Address::of(Screen::Events))>"All events"</a>
                </div>
                <ol><Rows each=newest key=|row| row.key() children=row /></ol>
                <Line class="quiet" text=note />
            </section>
            <Figures shared />
        </aside>
    }
}

/// Metrics of the serving node as sparklines. Only the leader measures commit time and lag.
#[component]
fn Figures(shared: OverviewState) -> impl IntoView {
    let live = Live::from_context();
    let series = RwSignal::new(None::<MetricsSeries>);
    spawn(async move {
        learn_tenure(live, shared).await;
        loop {
            if !is_hidden()
                && let Ok(content) = metrics::series(live, 300, 5).await
            {
                series.set(Some(content));
            }
            pause(PACE_MS).await;
        }
    });
    let leads = move || {
        shared.topology.read().leader().is_some_and(|leader| {
            series
                .read()
                .as_ref()
                .map_or(leader.serving, |it| it.node == leader.node)
        })
    };
    let figure = move |word: &'static str,
                       name: SeriesName,
                       unit: &'static str,
                       is_of_leader: bool| {
        let points = move || {
            series
                .read()
                .as_ref()
                .and_then(|it| Some(it.get(name)?.to_vec()))
                .unwrap_or_default()
        };
        let last = move || points().into_iter().rev().flatten().next();
        view! {
            <div class="ov-figure" data-testid="spark" data-series=name.as_str() hidden=move || is_of_leader && !leads()>
                <dt>{word}</dt>
                <dd class="ov-figure-now mono">{move || last().map_or("–".to_owned(), |it| words::number(it) + unit)}</dd>
                <dd class="ov-figure-line" hidden=move || last().is_none()>
                    <svg class="spark" aria-hidden="true" viewBox="0 0 120 24" preserveAspectRatio="none">
                        <path d=move || path(&points(), 120.0, 24.0).0 />
                    </svg>
                </dd>
            </div>
        }
    };
    let note = move || {
        let node = series.read().as_ref().map(|series| series.node.clone());
        node.map(|node| format!("Measured on {node}, every 5 s."))
            .unwrap_or_default()
    };
    view! {
        <section class="ov-figures" aria-labelledby="ov-figures">
            <div class="ov-side-head">
                <h2 id="ov-figures">"Last 5 minutes"</h2>
                <a href=href(&Address::of(Screen::Metrics))>"All metrics"</a>
            </div>
            <dl>
                {figure("Log entries applied", SeriesName::AppliedPerS, "/s", false)}
                {figure("Commit p99", SeriesName::CommitP99Ms, " ms", true)}
                {figure("Largest lag, entries", SeriesName::ReplicationLagEntries, "", true)}
                {figure("Watchers", SeriesName::Watchers, "", false)}
            </dl>
            <Line class="ov-side-note" text=note />
        </section>
    }
}

/// Reads the start of the leader's tenure from the metrics.
async fn learn_tenure(live: Live, shared: OverviewState) {
    // Wait for the first heartbeat, which names the leader.
    while shared.topology.read_untracked().last_contact == 0 {
        pause(100).await;
    }
    let Ok(content) = metrics::series(live, RANGE_S, 60).await else {
        return;
    };
    let terms = content.get(SeriesName::Term).unwrap_or_default().iter();
    let oldest = terms
        .zip(&content.times)
        .find_map(|(term, time)| term.map(|_| *time));
    shared.topology.write().learn(&content.marks, oldest);
}
