//! A few metrics of the serving node, as sparklines.

use conclave_shared::api::metrics::{MetricsSeries, SeriesName};
use leptos::prelude::*;

use super::{Card, OverviewState};
use crate::{
    api::{Live, LiveResource, members, metrics},
    browser::pause,
    model::{
        address::{Address, Screen},
        failure::ApiError,
        member::MemberView,
        overview::{
            activity::{WINDOW_MS, window_text},
            spark::path,
            words,
        },
    },
    parts::{MessageLine, Span, href},
};

/// Time between two points, and between two requests, in seconds.
const STEP_S: u32 = 5;

#[component]
pub(super) fn FiguresCard(shared: OverviewState) -> impl IntoView {
    let live = Live::from_context();
    LiveResource::of(String::new(), async move |_, _| learn_tenure(shared).await);
    let series = LiveResource::of(String::new(), async move |_, _| {
        wait_for_first_heartbeat(shared).await;
        metrics::series(live, WINDOW_MS / 1_000, STEP_S.into()).await
    })
    .every(|_| STEP_S * 1_000);
    let leads = move || {
        let is_measured = |leader: &MemberView| {
            series
                .get()
                .map_or(leader.serving, |it| it.node == leader.node)
        };
        shared.topology.read().leader().is_some_and(is_measured)
    };
    let figure = move |word: &'static str,
                       name: SeriesName,
                       unit: &'static str,
                       is_of_leader: bool| {
        let points = move || points(series.get().as_deref(), name).to_vec();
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
        let series = series.get();
        let steps = points(series.as_deref(), SeriesName::Term).len() as u64;
        let window = window_text(steps * u64::from(STEP_S) * 1_000);
        series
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
            <MessageLine class="hint" testid="load-note" text=move || series.note() />
        </Card>
    }
}

/// Waits for the first heartbeat, which names the leader and the serving node.
async fn wait_for_first_heartbeat(shared: OverviewState) {
    while shared.topology.read_untracked().last_contact == 0 {
        pause(100).await;
    }
}

/// Reads the start of the leader's tenure from the node's timeline.
async fn learn_tenure(shared: OverviewState) -> Result<(), ApiError> {
    wait_for_first_heartbeat(shared).await;
    let timeline = members::timeline().await?;
    shared.topology.write().learn(&timeline.changes);
    Ok(())
}

/// Returns the points of a series since the node has started.
fn points(series: Option<&MetricsSeries>, name: SeriesName) -> &[Option<f64>] {
    let of = |name| series.and_then(|it| it.get(name)).unwrap_or_default();
    let unmeasured = of(SeriesName::Term).iter().take_while(|it| it.is_none());
    of(name).get(unmeasured.count()..).unwrap_or_default()
}
