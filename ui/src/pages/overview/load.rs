//! The requests that the serving node answers, as a figure and a small chart.

use conclave_shared::api::metrics::{MetricsSeries, SeriesName};
use leptos::prelude::*;

use super::{Card, Figure, more};
use crate::{
    api::{Live, LiveResource, metrics},
    browser::pause,
    model::{
        address::Screen,
        overview::{
            activity::window_text,
            spark::{HEIGHT, WIDTH, paths, range_and_step, since_first},
            words,
        },
    },
    parts::LoadStatus,
};

/// Longest time between two requests, milliseconds.
const REFRESH_INTERVAL_MS: u64 = 5_000;

/// Follows the node's metrics, until the current owner is cleaned up.
pub(super) fn follow() -> LiveResource<MetricsSeries> {
    let live = Live::from_context();
    let read = async move |_: &str, _: Option<&MetricsSeries>| loop {
        // The status names the node that is measured, and has its age.
        if let Some(status) = live.status.get_untracked() {
            let (range_s, step_s) = range_and_step(status.uptime_ms);
            return metrics::series(live, range_s, step_s).await;
        }
        pause(100).await;
    };
    LiveResource::of(String::new(), read).every(|series| {
        series.map_or(REFRESH_INTERVAL_MS, |it| {
            it.step_ms.min(REFRESH_INTERVAL_MS)
        }) as u32
    })
}

#[component]
pub(super) fn LoadCard(series: LiveResource<MetricsSeries>) -> impl IntoView {
    let live = Live::from_context();
    let measured = move || {
        let series = series.get()?;
        let last = requests(&series).iter().rev().flatten().next()?;
        let (figure, unit) = words::rate(*last, "request");
        let is_serving = live.status.get().is_some_and(|own| own.node == series.node);
        let node = if is_serving {
            "this node"
        } else {
            &series.node
        };
        Some((figure, format!("{unit} on {node}")))
    };
    let figure = move || {
        let words = if series.has_data() {
            "no sample yet"
        } else {
            ""
        };
        measured().unwrap_or_else(|| ("–".into(), words.into()))
    };
    let window = move || {
        series.look(|it| match requests(it).len() as u64 {
            0 => String::new(),
            steps => format!("Last {}", window_text(steps * it.step_ms)),
        })
    };
    let paths = Memo::new(move |_| series.look(|it| paths(requests(it))));
    view! {
        <Card name="ov-load" title="Load" note=window aside=more("All metrics", Screen::Metrics)>
            <Figure testid="requests" text=figure />
            <div class="ov-chart">
                <svg data-testid="spark" aria-hidden="true" viewBox=format!("0 0 {WIDTH} {HEIGHT}") preserveAspectRatio="none">
                    <path class="ov-area" d=move || paths.get().1 />
                    <path class="ov-line" d=move || paths.get().0 />
                </svg>
            </div>
            <LoadStatus state=move || series.state() testid="load-note" />
        </Card>
    }
}

fn requests(series: &MetricsSeries) -> &[Option<f64>] {
    since_first(series.get(SeriesName::RequestsPerS).unwrap_or_default())
}
