//! The Metrics screen: the serving node's recent metrics, as charts with a shared crosshair.

mod chart;
mod state;
mod table;

use leptos::prelude::*;
use web_sys::KeyboardEvent;

use crate::{
    api::Login,
    browser::{node_url, time_of, zone_of},
    model::{
        metrics::{
            catalogue::{Chart, GROUPS},
            plot::PlotFrame,
        },
        nodes::join::quoted,
    },
    parts::{Button, CopyButton, Line, LoadStatus, Title},
};
use state::MetricsScreen;

/// Number of samples that the crosshair moves per arrow key press while Shift is held.
const SHIFT_STEP_SAMPLES: u64 = 10;

#[component]
pub(super) fn MetricsPage() -> impl IntoView {
    let state = MetricsScreen::new();
    // A link cannot carry the token.
    let login = Login::of_tab();
    let polled = state.follow();
    let range = move |word: &'static str, value: Option<&'static str>, range_s: u64| {
        view! {
            <a
                class="button"
                data-testid=format!("range-{range_s}")
                aria-current=move || (state.range_s() == range_s).then_some("true")
                href=move || state.route.link("range", value)
            >
                {word}
            </a>
        }
    };
    let frame = Memo::new(move |_| {
        state.drawn.track();
        state.read(PlotFrame::of).unwrap_or_default()
    });
    let group = move |(title, charts): (&'static str, &'static [Chart])| {
        let panel = |chart| view! { <chart::ChartPanel state chart frame /> };
        view! { <h2>{title}</h2> <div class="metrics-grid">{charts.iter().map(panel).collect_view()}</div> }
    };
    view! {
        <div class="screen metrics">
            <Title text="Metrics">
                <div class="segments" role="group" aria-label="Range">
                    {range("5 minutes", None, 300)} {range("15 minutes", Some("15m"), 900)}
                </div>
            </Title>
            <LoadStatus state=move || polled.state() retry=move || polled.refetch() />
            <div class="metrics-moment">
                <Line testid="moment" text=move || moment(state) />
                <Button label="Resume charts" testid="resume" hidden=move || state.held.read().is_none() on_click=move || state.let_go() />
            </div>
            <div
                class="metrics-groups"
                data-testid="charts"
                role="group"
                tabindex="0"
                aria-label="Charts. Left and right move the crosshair, Enter pauses, Escape resumes."
                data-held=move || state.held.get()
                data-tick=move || state.tick.get().to_string()
                data-cursor=move || state.cursor.get().is_some()
                style=("--at", move || state.cursor_share())
                on:keydown=move |event| press(state, &event)
            >
                {GROUPS.map(group)}
            </div>
            <div class="toolbar quiet">
                "For a longer history, let Prometheus read"
                <a class="mono" rel="external" href=move || login.name().is_none().then(|| node_url("/metrics"))>"/metrics"</a>
                <CopyButton label="Copy curl" testid="copy-prometheus" text=move || format!("{} {}", login.curl(), quoted(&node_url("/metrics"))) />
            </div>
        </div>
    }
}

/// Says which node and which time the values in the legends refer to.
fn moment(state: MetricsScreen) -> String {
    state.tick.track();
    let (cursor, held, at) = (state.cursor.get(), state.held.get(), state.index());
    let message = state.read(|data| {
        let time = data.times.get(at).copied().unwrap_or_default();
        let (node, zone) = (&data.node, zone_of(time));
        if cursor.is_none() {
            return format!("Measured on {node}, once a second. Times in {zone}.");
        }
        let state = if held.is_some() { "Paused" } else { "Values" };
        let mut message = format!("{state} at {} {zone} on {node}", second_of(time));
        // A mark is described within 1% of the range, or at its nearest sample.
        let near_ms = (data.times.len() as u64 * 10).max(data.step_ms / 2);
        for mark in data
            .marks
            .iter()
            .filter(|mark| mark.time_ms.abs_diff(time) <= near_ms)
            .take(2)
        {
            message += &format!(" · {}", mark.text);
        }
        message
    });
    message.unwrap_or_default()
}

/// The time of day, to the second.
fn second_of(time_ms: u64) -> String {
    time_of(time_ms).get(11..19).unwrap_or_default().to_owned()
}

/// Handles the keys that move the crosshair and pause or resume the charts.
fn press(state: MetricsScreen, key: &KeyboardEvent) {
    let is_own = key.target() == key.current_target();
    let last = state.read(|data| data.times.len().saturating_sub(1) as u64);
    let Some(last) = last.filter(|_| is_own && !key.ctrl_key() && !key.meta_key()) else {
        return;
    };
    let step = if key.shift_key() {
        SHIFT_STEP_SAMPLES
    } else {
        1
    };
    let at = state.cursor.get_untracked().unwrap_or(last);
    let next = match key.key().as_str() {
        "ArrowLeft" => at.saturating_sub(step),
        "ArrowRight" => (at + step).min(last),
        "Home" => 0,
        "End" => last,
        "Enter" => {
            key.prevent_default();
            return state.hold();
        }
        "Escape" => return state.let_go(),
        _ => return,
    };
    key.prevent_default();
    state.cursor.set(Some(next));
    if state.held.get_untracked().is_some() {
        state.hold();
    }
}
