//! A member's history: the changes that this page has observed, and the marks in its metrics.

use leptos::prelude::*;

use super::Nodes;
use crate::{
    api::members,
    browser::{is_hidden, pause, spawn},
    model::nodes::RoleChange,
    parts::{Age, Line, Span},
};

/// Polling interval for the leader and membership changes ("marks"), milliseconds.
const MARKS_EVERY_MS: u32 = 10_000;
/// Maximum number of marks shown.
const MARKS: usize = 20;

#[component]
pub(super) fn MemberChanges(nodes: Nodes, node: StoredValue<String>) -> impl IntoView {
    let observed = Memo::new(move |_| {
        nodes
            .observed
            .with(|story| story.changes(&node.read_value()))
    });
    let (marks, message) = (RwSignal::new(Vec::new()), RwSignal::new("Loading…"));
    spawn(async move {
        loop {
            let Some(row) = untrack(|| nodes.row(&node.read_value())).filter(|_| !is_hidden())
            else {
                pause(250).await;
                continue;
            };
            let address = Some(&*row.http).filter(|_| !row.serving);
            if !address.is_none_or(|address| nodes.observed.may_ask(address)) {
                message.set("Reload the page to check this node from your browser.");
            } else if let Ok(series) = members::marks(address).await {
                message.set("None.");
                let newest = series.marks.into_iter().rev().take(MARKS);
                marks.set(
                    newest
                        .map(|mark| RoleChange {
                            at_ms: mark.time_ms,
                            text: mark.text,
                        })
                        .collect(),
                );
            } else {
                message.set("Your browser got no response from this node.");
            }
            pause(MARKS_EVERY_MS).await;
        }
    });
    view! {
        <div class="nodes-columns">
            <ChangeList heading="Changes since you opened this page" testid="node-changes" changes=observed empty="None." />
            <ChangeList heading="Leader and member changes, last 15 minutes" testid="node-marks" changes=marks empty=move || message.get() />
        </div>
    }
}

#[component]
fn ChangeList(
    heading: &'static str,
    testid: &'static str,
    #[prop(into)] changes: Signal<Vec<RoleChange>>,
    #[prop(into)] empty: Signal<String>,
) -> impl IntoView {
    let line = |change: RoleChange| view! { <li><Span text=change.text /><span class="hint"><Age moment_ms=change.at_ms /></span></li> };
    view! {
        <div class="nodes-list">
            <h3>{heading}</h3>
            <ol data-testid=testid>{move || changes.get().into_iter().map(line).collect_view()}</ol>
            <Line class="quiet" text=move || if changes.read().is_empty() { empty.get() } else { String::new() } />
        </div>
    }
}
