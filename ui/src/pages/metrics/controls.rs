//! Controls above the charts: range, data source and crosshair time.

use leptos::prelude::{Get, GetUntracked, Set, window};
use wasm_bindgen::JsCast;
use web_sys::{Event, KeyboardEvent};

use super::state::MetricsScreen;
use crate::{
    dom::{El, View, button, el, when},
    model::text::age,
    parts::{copy_button, time_of},
    route::link,
};

/// Number of samples that the crosshair moves per arrow key press while Shift is held.
const FAR: u64 = 10;

/// The time range selector.
pub(super) fn ranges(state: MetricsScreen) -> View {
    let choice = move |word: &'static str, value: Option<&'static str>, range_s: u64| {
        link(move || state.address("range", value))
            .class("button")
            .testid(&format!("range-{range_s}"))
            .attr_of("aria-current", move || {
                (state.range_s() == range_s).then(|| "true".to_owned())
            })
            .text(word)
    };
    el("div")
        .class("segments")
        .attr("role", "group")
        .attr("aria-label", "Range")
        .child(choice("5 minutes", None, 300))
        .child(choice("15 minutes", Some("15m"), 900))
        .into()
}

/// Names the measuring node and links to its Prometheus endpoint.
pub(super) fn sources(state: MetricsScreen) -> View {
    let node = move || {
        state.tick.get();
        let node = state.read(|data| data.node.clone());
        node.map_or_else(String::new, |node| {
            format!("Measured on {node}, once a second.")
        })
    };
    let address = || {
        let origin = window().location().origin().unwrap_or_default();
        format!("{origin}/metrics")
    };
    let prometheus = el("span")
        .class("metrics-prometheus")
        .text("Prometheus: ")
        .child(
            el("a")
                .class("mono")
                .attr("href", "/metrics")
                .text("/metrics"),
        )
        .child(
            copy_button(address)
                .testid("copy-prometheus")
                .attr("title", "Copy the address for Prometheus"),
        );
    el("div")
        .class("metrics-sources quiet")
        .child(el("span").text_of(node))
        .child(prometheus)
        .into()
}

/// Shows the time that the legend values refer to.
pub(super) fn moment(state: MetricsScreen) -> View {
    let release = when(
        move || state.held.get().is_some(),
        move || {
            button("Resume charts")
                .testid("resume")
                .on_click(move || state.let_go())
                .into()
        },
    );
    el("div")
        .class("metrics-moment")
        .child(el("p").testid("moment").text_of(move || words(state)))
        .child(release)
        .into()
}

fn words(state: MetricsScreen) -> String {
    state.tick.get();
    let (cursor, held) = (state.cursor.get(), state.held.get());
    let at = state.index();
    let message = state.read(|data| {
        let time = data.times.get(at).copied().unwrap_or_default();
        let clock = clock_of(time);
        if cursor.is_none() {
            return format!("Latest values, {clock}.");
        }
        let ago = age(data.now_ms.saturating_sub(time));
        let mut message = match held {
            Some(_) => format!("Paused at {clock}"),
            None => format!("Values at {clock}, {ago} ago"),
        };
        let near = |mark: &&conclave_shared::api::metrics::Mark| {
            mark.time_ms.abs_diff(time) <= near_ms(data.times.len())
        };
        for mark in data.marks.iter().filter(near).take(2) {
            message.push_str(" · ");
            message.push_str(&mark.text);
        }
        message
    });
    message.unwrap_or_else(|| "Loading metrics…".to_owned())
}

/// Maximum distance from the crosshair at which a mark is described: 1% of the range, milliseconds.
const fn near_ms(seconds: usize) -> u64 {
    seconds as u64 * 10
}

/// The time of day, to the second.
pub(super) fn clock_of(time_ms: u64) -> String {
    let text = time_of(time_ms);
    text.get(11..19).unwrap_or(&text).to_owned()
}

/// Handles the keys that move the crosshair and pause or resume the charts.
pub(super) fn press(state: MetricsScreen, event: &Event) {
    let Some(key) = event.dyn_ref::<KeyboardEvent>() else {
        return;
    };
    let is_own = key.target() == key.current_target();
    let last = state.read(|data| data.times.len().saturating_sub(1) as u64);
    let Some(last) = last.filter(|_| is_own && !key.ctrl_key() && !key.meta_key()) else {
        return;
    };
    let step = if key.shift_key() { FAR } else { 1 };
    let at = state.cursor.get_untracked().unwrap_or(last);
    let next = match key.key().as_str() {
        "ArrowLeft" => at.saturating_sub(step),
        "ArrowRight" => (at + step).min(last),
        "Home" => 0,
        "End" => last,
        "Enter" => {
            event.prevent_default();
            return state.hold();
        }
        "Escape" => return state.let_go(),
        _ => return,
    };
    event.prevent_default();
    state.cursor.set(Some(next));
    if state.held.get_untracked().is_some() {
        state.hold();
    }
}

/// A button that switches a chart between plot and table.
pub(super) fn table_button(state: MetricsScreen, id: &'static str) -> El {
    let is_table = move || is_table(state, id);
    button("Table")
        .class("quiet-button metrics-table-button")
        .testid("as-table")
        .attr_of("aria-pressed", move || Some(is_table().to_string()))
        .on_click(move || turn(state, id))
}

/// Returns whether a chart is shown as a table, tracked.
pub(super) fn is_table(state: MetricsScreen, id: &str) -> bool {
    let tables = state.tables.get().unwrap_or_default();
    tables.split(',').any(|table| table == id)
}

fn turn(state: MetricsScreen, id: &str) {
    let now = state.tables.get_untracked().unwrap_or_default();
    let mut tables: Vec<&str> = now.split(',').filter(|table| !table.is_empty()).collect();
    match tables.iter().position(|table| *table == id) {
        Some(at) => {
            tables.remove(at);
        }
        None => tables.push(id),
    }
    let tables = tables.join(",");
    state.say(
        "table",
        Some(tables.as_str()).filter(|tables| !tables.is_empty()),
    );
}
