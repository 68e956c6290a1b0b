//! The leader and member changes that the serving node has recorded in its metrics.

use conclave_shared::api::metrics::{Mark, RANGE_S};
use leptos::prelude::*;

use crate::{
    api::{Live, LiveResource, metrics},
    model::{failure::UserMessage, news::LiveEvent},
    parts::{Age, MessageLine, Span},
};

/// Polling interval, milliseconds.
const EVERY_MS: u32 = 5_000;
/// Maximum number of changes shown.
const SHOWN: usize = 20;

#[component]
pub(super) fn ClusterChanges() -> impl IntoView {
    let live = Live::from_context();
    let series = LiveResource::of(String::new(), async move |_, _| {
        metrics::series(live, RANGE_S, 60).await
    })
    .every(|_| EVERY_MS)
    .on_events(|event| matches!(event, LiveEvent::Leader(_) | LiveEvent::Member(_)));
    let marks = Memo::new(move |_| series.look(|it| it.marks.clone()));
    let note = move || match (series.problem(), series.get()) {
        (Some(_), _) => series.note(),
        (None, Some(it)) => format!("What {} has seen in the last 15 minutes.", it.node).into(),
        (None, None) => UserMessage::from("Loading…"),
    };
    let line = |mark: Mark| view! { <li><Span text=mark.text /><span class="hint"><Age moment_ms=mark.time_ms /></span></li> };
    view! {
        <details class="nodes-list nodes-fold">
            <summary>"Leader and member changes"</summary>
            <ol data-testid="node-marks">{move || marks.get().into_iter().rev().take(SHOWN).map(line).collect_view()}</ol>
            <MessageLine class="hint" text=note />
        </details>
    }
}
