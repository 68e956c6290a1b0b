//! The log ribbon: one row per member over the last log entries. New entries appear on the right,
//! where a lagging member shows a gap. It opens by itself when the logs differ.

use leptos::prelude::*;
use wasm_bindgen::JsCast;
use web_sys::{Element, MouseEvent};

use super::OverviewState;
use crate::{
    model::{
        address::{Address, Screen},
        member::MemberView,
        overview::{
            ribbon::{COLUMNS, column, extent, index, ticks},
            words,
        },
        seats::NodeRole,
        text::grouped,
    },
    parts::{Rows, Span, ViewState},
};

#[component]
pub(super) fn Ribbon(shared: OverviewState) -> impl IntoView {
    let topology = shared.topology;
    let pointed = RwSignal::new(None::<u64>);
    let differ = Memo::new(move |_| topology.read().logs_differ());
    // A tick at every 64th index, and a vertical line at the start of each term.
    let marks = move || {
        let topology = topology.read();
        let ticks = ticks(topology.head)
            .into_iter()
            .map(|at| ("ov-tick-mark", at, grouped(at)));
        let terms = topology
            .terms
            .iter()
            .map(|(at, term)| ("ov-rule", *at, format!("term {term}")));
        let mark = |(class, at, text): (&'static str, u64, String)| {
            let at = column(at, topology.head)?.to_string();
            Some(view! { <span class=class style=("--at", at)>{text}</span> })
        };
        ticks.chain(terms).filter_map(mark).collect_view()
    };
    view! {
        <details class="ov-log" data-testid="log-bars" open=move || differ.get()>
            <summary>{move || if differ.get() { "Logs" } else { "Logs: all equal" }}</summary>
            <div
                class="ov-ribbon"
                data-testid="ribbon"
                style=("--rows", move || topology.read().nodes.len().to_string())
            >
                <div class="ov-ribbon-head">
                    <Span class="ov-readout" testid="readout" text=move || readout(shared, pointed.get()) />
                </div>
                <div class="ov-rows">
                    <Rows each=move || topology.read().nodes.clone() key=|it| it.node.clone() let:member>
                        <RibbonRow shared member pointed />
                    </Rows>
                </div>
                <div class="ov-axis" aria-hidden="true"><div class="ov-axis-track">{marks}</div></div>
                <p class="ov-legend">
                    <span class="ov-legend-entry"><i class="ov-applied"></i>"applied"</span>
                    <span class="ov-legend-entry"><i class="ov-stored"></i>"stored, not committed"</span>
                    <span class="ov-legend-entry"><i class="ov-missing"></i>"missing"</span>
                    <span class="ov-legend-entry"><i class="ov-post"></i>"snapshot"</span>
                </p>
            </div>
        </details>
    }
}

#[component]
fn RibbonRow(
    shared: OverviewState,
    member: Memo<MemberView>,
    pointed: RwSignal<Option<u64>>,
) -> impl IntoView {
    let (route, node) = (ViewState::from_context(), member.get_untracked().node);
    let head = move || shared.topology.read().head;
    let extent = move || {
        member
            .read()
            .log
            .map(|log| extent(&log, head()))
            .unwrap_or_default()
    };
    let (stored, applied) = (
        move || extent().stored.to_string(),
        move || extent().applied.to_string(),
    );
    let at = move |event: &MouseEvent| {
        let track: Element = event.current_target()?.dyn_into().ok()?;
        let share = f64::from(event.offset_x()) / f64::from(track.client_width().max(1));
        index((share.clamp(0.0, 0.999) * COLUMNS as f64) as u64, head())
    };
    let open = move |event: MouseEvent| {
        if let Some(index) = at(&event) {
            let since = index.saturating_sub(1).to_string();
            route.go(
                &Address::of(Screen::Events).with("since", Some(&since)),
                false,
            );
        }
    };
    let end = move || match member.get() {
        MemberView { log: None, .. } => "unknown".to_owned(),
        MemberView {
            lag: Some(lag @ 1..),
            seat,
            ..
        } if seat != NodeRole::Leader => format!("−{}", grouped(lag)),
        MemberView { log: Some(log), .. } => grouped(log.applied),
    };
    view! {
        <div
            class="ov-row"
            data-testid="ribbon-row"
            data-node=node.clone()
            data-seat=move || member.read().seat.as_str()
            data-age=move || words::freshness(member.read().last_contact, shared.now.get())
            data-last=move || member.read().log.map(|log| log.last.to_string())
            data-stored=stored
            data-applied=applied
        >
            <span class="ov-row-name mono"><bdi>{node.clone()}</bdi></span>
            <div
                class="ov-track"
                style=("--applied", applied)
                style=("--stored", stored)
                style=("--known", move || head().min(COLUMNS).to_string())
                on:pointermove=move |event| pointed.set(at(&event))
                on:pointerleave=move |_| pointed.set(None)
                on:click=open
            >
                <i class="ov-missing"></i>
                <i class="ov-stored"></i>
                <i class="ov-applied"></i>
                <i
                    class="ov-post"
                    hidden=move || extent().post.is_none()
                    style=("--at", move || extent().post.unwrap_or_default().to_string())
                ></i>
            </div>
            <Span class="ov-row-end" text=end />
        </div>
    }
}

/// Describes the log entry under the pointer.
fn readout(shared: OverviewState, pointed: Option<u64>) -> String {
    let Some(index) = pointed else {
        return "The last 256 entries of each member".to_owned();
    };
    let (log, topology) = (shared.changes.log.read(), shared.topology.read());
    let row = log.rows.iter().rfind(|row| row.revision() == Some(index));
    let what = row.map(|row| format!(": {} {}", row.kind(), row.name()));
    let term = topology.terms.iter().rfind(|(first, _)| *first <= index);
    let term = term.map(|(_, term)| format!(", term {term}"));
    grouped(index) + &term.unwrap_or_default() + &what.unwrap_or_default()
}
