//! The changes of leader, quorum and members that the serving node has seen.

use conclave_shared::api::timeline::ClusterChange;
use leptos::prelude::*;

use crate::{
    api::{LiveResource, members},
    browser::{time_of, zone_of},
    model::{failure::UserMessage, news::LiveEvent, nodes::timeline::duration_text},
    parts::{MessageLine, Rows, Span},
};

/// Polling interval, milliseconds.
const EVERY_MS: u32 = 3_000;
const LABEL: &str = "Leader changes and outages";

/// Formats a moment to the second: `2026-01-31 12:00:00 UTC+1`.
fn second_of(moment_ms: u64) -> String {
    let time = time_of(moment_ms);
    let second = time.split('.').next().unwrap_or_default();
    format!("{second} {}", zone_of(moment_ms))
}

#[component]
pub(super) fn ClusterChanges() -> impl IntoView {
    let timeline = LiveResource::of(String::new(), async move |_, _| members::timeline().await)
        .every(|_| EVERY_MS)
        .on_events(|event| matches!(event, LiveEvent::Leader(_) | LiveEvent::Member(_)));
    let newest_first =
        move || timeline.look(|it| it.changes.iter().rev().cloned().collect::<Vec<_>>());
    let note = move || match (timeline.problem(), timeline.get()) {
        (Some(_), _) => timeline.note(),
        (None, Some(it)) => {
            let since = second_of(it.since_ms);
            format!("What {} has seen since {since}.", it.node).into()
        }
        (None, None) => UserMessage::from("Loading…"),
    };
    let line = |change: Memo<ClusterChange>| {
        let ClusterChange { time_ms, text, .. } = change.get_untracked();
        view! {
            <li>
                <time class="hint">{second_of(time_ms)}</time>
                <Span text />
                <Span class="hint" text=move || duration_text(&change.read()) />
            </li>
        }
    };
    view! {
        <section class="nodes-list" aria-labelledby="nodes-changes">
            <h2 id="nodes-changes">{LABEL}</h2>
            <MessageLine class="hint" testid="node-marks-since" text=note />
            <ol data-testid="node-marks" tabindex="0" aria-label=LABEL>
                <Rows each=newest_first key=|it| format!("{} {}", it.time_ms, it.text) children=line />
            </ol>
        </section>
    }
}
