//! The leader and member changes that the serving node has recorded in its metrics.

use conclave_shared::api::metrics::{Mark, RANGE_S};
use leptos::prelude::*;

use crate::{
    api::{Live, metrics},
    browser::{is_hidden, pause, spawn},
    model::failure::UserMessage,
    parts::{Age, MessageLine, Span},
};

/// Polling interval, milliseconds.
const EVERY_MS: u32 = 5_000;
/// Maximum number of changes shown.
const SHOWN: usize = 20;

#[component]
pub(super) fn ClusterChanges() -> impl IntoView {
    let (live, marks, note) = (
        Live::from_context(),
        RwSignal::new(Vec::new()),
        RwSignal::new(UserMessage::from("Loading…")),
    );
    spawn(async move {
        loop {
            if !is_hidden() {
                note.set(match metrics::series(live, RANGE_S, 60).await {
                    Ok(series) => {
                        marks.set(series.marks);
                        format!("What {} has seen in the last 15 minutes.", series.node).into()
                    }
                    Err(why) => why.message(),
                });
            }
            pause(EVERY_MS).await;
        }
    });
    let line = |mark: Mark| view! { <li><Span text=mark.text /><span class="hint"><Age moment_ms=mark.time_ms /></span></li> };
    view! {
        <details class="nodes-list nodes-fold">
            <summary>"Leader and member changes"</summary>
            <ol data-testid="node-marks">{move || marks.get().into_iter().rev().take(SHOWN).map(line).collect_view()}</ol>
            <MessageLine class="hint" text=note />
        </details>
    }
}
