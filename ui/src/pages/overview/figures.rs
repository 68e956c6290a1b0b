//! A few metrics of the serving node, as sparklines.

use conclave_shared::api::metrics::{MetricsSeries, RANGE_S, SeriesName};
use leptos::prelude::*;

use super::{Card, OverviewState};
use crate::{
    api::{Live, metrics},
    browser::{is_hidden, pause, spawn},
    model::{
        address::{Address, Screen},
        overview::{
            activity::{WINDOW_MS, window_text},
            spark::path,
            words,
        },
    },
    parts::{Span, href},
};

/// Time between two points, and between two requests, in seconds.
const STEP_S: u32 = 5;

#[component]
pub(super) fn FiguresCard(shared: OverviewState) -> impl IntoView {
    let live = Live::from_context();
    let series = RwSignal::new(None::<MetricsSeries>);
    spawn(async move {
        learn_tenure(live, shared).await;
        loop {
            if !is_hidden()
                && let Ok(content) = metrics::series(live, WINDOW_MS / 1_000, STEP_S.into()).await
            {
                series.set(Some(content));
            }
            pause(STEP_S * 1_000).await;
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
        let points = move || points(series.read().as_ref(), name).to_vec();
        let last = move || points().into_iter().rev().flatten().next();
        view! {
            <div class="ov-figure" data-testid="spark" data-series=name.as_str() hidden=move || is_of_leader && !leads()>
                <dt>{word}</dt>
                <dd class="ov-figure-now">{move || last().map_or("–".to_owned(), |it| words::number(it) + unit)}</dd>
                <dd class="ov-figure-line">
                    <svg class="spark" aria-hidden="true" viewBox="0 0 120 24" preserveAspectRatio="none">
                        <path d=move || path(&points(), 120.0, 24.0).0 />
                    </svg>
                </dd>
            </div>
        }
    };
    let note = move || {
        let series = series.read();
        let steps = points(series.as_ref(), SeriesName::Term).len() as u64;
        let window = window_text(steps * u64::from(STEP_S) * 1_000);
        series
            .as_ref()
            .map(|it| format!("{window} on {}", it.node))
            .unwrap_or_default()
    };
    let aside = view! {
        <Span class="ov-note" text=note />
        <a href=href(&Address::of(Screen::Metrics))>"All metrics"</a>
    };
    view! {
        <Card name="ov-figures" title="Load" aside=aside.into_any()>
            <dl>
                {figure("Log entries applied", SeriesName::AppliedPerS, "/s", false)}
                {figure("Requests", SeriesName::RequestsPerS, "/s", false)}
                {figure("Disk sync p99", SeriesName::FsyncP99Ms, " ms", false)}
                {figure("Watchers", SeriesName::Watchers, "", false)}
                {figure("Commit p99", SeriesName::CommitP99Ms, " ms", true)}
                {figure("Largest lag, entries", SeriesName::ReplicationLagEntries, "", true)}
            </dl>
        </Card>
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

/// Returns the points of a series since the node has started.
fn points(series: Option<&MetricsSeries>, name: SeriesName) -> &[Option<f64>] {
    let of = |name| series.and_then(|it| it.get(name)).unwrap_or_default();
    let unmeasured = of(SeriesName::Term).iter().take_while(|it| it.is_none());
    of(name).get(unmeasured.count()..).unwrap_or_default()
}
