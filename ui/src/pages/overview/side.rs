//! The right column: recent events and four sparklines.

use std::sync::Arc;

use conclave_shared::api::metrics::{MetricsSeries, SeriesName};
use leptos::prelude::{Get, RwSignal, Set, Update, With, WithUntracked, document};

use super::OverviewState;
use crate::{
    api::{Feed, http::FetchRequest},
    dom::{El, each, el, pause, spawn},
    model::{
        address::{Address, Screen},
        overview::{
            recent::{SHOWN, line},
            words,
        },
        text::grouped,
    },
    parts::spark,
    route::link,
};

const SERIES: &str = "/api/metrics/series?range=5m&step=5s";
/// A range long enough to find the start of the leader's tenure.
const LONG_SERIES: &str = "/api/metrics/series?range=15m&step=60s";
/// Polling interval for the metrics, milliseconds.
const PACE_MS: u32 = 5_000;

type Series = RwSignal<Option<Arc<MetricsSeries>>>;

/// Shows the right column.
pub(super) fn column(shared: OverviewState) -> El {
    el("aside")
        .class("ov-side")
        .attr("aria-label", "Recent activity")
        .child(recent())
        .child(figures(shared))
}

fn recent() -> El {
    let feed = Feed::from_context();
    let newest = move || {
        feed.version.get();
        feed.look(|ring| {
            let rows = ring.last(SHOWN);
            rows.map(|row| line(row.id, &row.news)).collect::<Vec<_>>()
        })
    };
    let lines = each(
        newest,
        |line| line.number.to_string(),
        |line| {
            let row =
                link(move || line.with(|line| line.to.clone()))
                    .child(el("span").class("ov-event-revision mono").text_of(move || {
                        line.with(|l| l.revision.map(grouped).unwrap_or_default())
                    }))
                    .child(
                        el("span")
                            .class("ov-event-kind")
                            .text_of(move || line.with(|line| line.kind.clone())),
                    )
                    .child(
                        el("span")
                            .class("ov-event-what mono")
                            .text_of(move || line.with(|line| line.what.clone())),
                    )
                    .child(
                        el("span")
                            .class("ov-event-more")
                            .text_of(move || line.with(|line| line.more.clone())),
                    );
            el("li").testid("recent-row").child(row)
        },
    );
    el("section")
        .class("ov-recent")
        .attr("aria-labelledby", "ov-recent")
        .child(
            el("div")
                .class("ov-side-head")
                .child(el("h2").attr("id", "ov-recent").text("Recent"))
                .child(link(|| Address::of(Screen::Events)).text("All events")),
        )
        .child(el("ol").child(lines))
        .child(
            el("p")
                .class("quiet")
                .shown_if(move || newest().is_empty())
                .text("No changes since you opened this tab. New changes appear here."),
        )
}

/// Shows four metrics of the serving node as sparklines.
fn figures(shared: OverviewState) -> El {
    let series: Series = RwSignal::new(None);
    spawn(async move {
        learn(shared).await;
        loop {
            if !document().hidden()
                && let Ok(content) = FetchRequest::get(SERIES).json::<MetricsSeries>().await
            {
                series.set(Some(Arc::new(content)));
            }
            pause(PACE_MS).await;
        }
    });
    let figure = move |word, name, unit| figure(series, word, name, unit);
    let note = move || {
        let node = series.with(|series| series.as_ref().map(|series| series.node.clone()))?;
        let leads = shared
            .topology
            .with(|topology| topology.leader().is_some_and(|leader| leader.node == node));
        Some(if leads {
            format!("Measured on {node}, every 5 s.")
        } else {
            format!("Measured on {node}, every 5 s. Only the leader measures commit time and lag.")
        })
    };
    el("section")
        .class("ov-figures")
        .attr("aria-labelledby", "ov-figures")
        .child(
            el("div")
                .class("ov-side-head")
                .child(el("h2").attr("id", "ov-figures").text("Last 5 minutes"))
                .child(link(|| Address::of(Screen::Metrics)).text("All metrics")),
        )
        .child(el("dl").children([
            figure("Writes applied", SeriesName::AppliedPerS, "/s"),
            figure("Commit p99", SeriesName::CommitP99Ms, " ms"),
            figure("Largest lag", SeriesName::ReplicationLagEntries, " entries"),
            figure("Watchers", SeriesName::Watchers, ""),
        ]))
        .child(
            el("p")
                .class("ov-side-note")
                .text_of(move || note().unwrap_or_default()),
        )
}

/// One metric: its latest value and sparkline.
fn figure(series: Series, word: &str, name: SeriesName, unit: &'static str) -> El {
    let points = move || {
        series.with(|series| {
            let points = series.as_ref().and_then(|series| series.get(name));
            points.map(<[_]>::to_vec).unwrap_or_default()
        })
    };
    let last = move || points().iter().rev().find_map(|point| *point);
    el("div")
        .class("ov-figure")
        .testid("spark")
        .attr("data-series", name.as_str())
        .child(el("dt").text(word))
        .child(el("dd").class("ov-figure-now mono").text_of(move || {
            last().map_or_else(|| "–".to_owned(), |value| words::number(value) + unit)
        }))
        .child(
            el("dd")
                .class("ov-figure-line")
                .shown_if(move || last().is_some())
                .child(spark(points)),
        )
}

/// Reads the start of the leader's tenure from the metrics.
async fn learn(shared: OverviewState) {
    // Wait for the first heartbeat, which names the leader.
    while shared
        .topology
        .try_with_untracked(|topology| topology.last_contact == 0)
        == Some(true)
    {
        pause(100).await;
    }
    let Ok(content) = FetchRequest::get(LONG_SERIES).json::<MetricsSeries>().await else {
        return;
    };
    let terms = content.get(SeriesName::Term).unwrap_or_default();
    let oldest = terms
        .iter()
        .zip(&content.times)
        .find_map(|(term, time)| term.map(|_| *time));
    shared
        .topology
        .update(|topology| topology.learn(&content.marks, oldest));
}
