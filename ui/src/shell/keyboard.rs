//! Global shortcuts. None changes data. Single-key shortcuts are ignored while typing, while a
//! dialog is open, or when switched off (WCAG 2.1.4).

use std::cell::Cell;

use leptos::prelude::*;
use wasm_bindgen::JsCast;
use web_sys::{Element, HtmlElement, KeyboardEvent};

use super::overlays::{Overlay, Overlays};
use crate::{
    browser::{focus, listen, monotonic_ms},
    model::address::{Address, Screen},
    parts::ViewState,
};

/// Longest time between `g` and the letter of a screen, milliseconds.
const SHORTCUT_TIMEOUT_MS: f64 = 1_500.0;
/// Selector for a screen's search field.
const SEARCH: &str = "main [data-search], main input[type=search]";
const FOCUSED_ROW: &str = "main [data-row]:focus";

/// The letter to press after `g` to open a screen.
pub(super) const fn letter(screen: Screen) -> &'static str {
    match screen {
        Screen::Overview => "o",
        Screen::Nodes => "n",
        Screen::Keys => "k",
        Screen::Locks => "l",
        Screen::Leases => "t",
        Screen::Events => "e",
        Screen::Lab => "c",
        Screen::Metrics => "m",
        Screen::Access => "a",
    }
}

/// Installs the global shortcut listener.
pub(super) fn listen_to_keys(layers: Overlays) {
    let route = ViewState::from_context();
    let pending = Cell::new(f64::NEG_INFINITY);
    let press = move |event: web_sys::Event| {
        let Some(event) = event.dyn_ref::<KeyboardEvent>() else {
            return;
        };
        if is_palette(event) {
            event.prevent_default();
            layers.open(Some(Overlay::Palette));
            return;
        }
        let is_single = !(event.ctrl_key() || event.meta_key() || event.alt_key());
        let is_on = layers.are_keys_on.get_untracked();
        if !is_single || !is_on || event.default_prevented() || is_busy(event) {
            return;
        }
        let is_second = monotonic_ms() - pending.replace(f64::NEG_INFINITY) < SHORTCUT_TIMEOUT_MS;
        let key = event.key();
        let is_done = match key.as_str() {
            key if is_second => go(route, key),
            "g" => {
                pending.set(monotonic_ms());
                true
            }
            "?" => {
                layers.open(Some(Overlay::Shortcuts));
                true
            }
            "/" => focus(SEARCH),
            "j" => step(1),
            "k" => step(-1),
            "ArrowDown" if found(FOCUSED_ROW).is_some() => step(1),
            "ArrowUp" if found(FOCUSED_ROW).is_some() => step(-1),
            _ => false,
        };
        if is_done {
            event.prevent_default();
        }
    };
    listen(&document(), "keydown", Box::new(press));
}

fn is_palette(event: &KeyboardEvent) -> bool {
    (event.ctrl_key() || event.meta_key())
        && !event.shift_key()
        && !event.alt_key()
        && event.key().eq_ignore_ascii_case("k")
}

/// Returns whether the user is typing or a dialog is open.
fn is_busy(event: &KeyboardEvent) -> bool {
    let target = event.target().and_then(|target| target.dyn_into().ok());
    let is_typing = target.is_some_and(|target: Element| {
        let field = "input, textarea, select, [contenteditable], [role=textbox]";
        target.closest(field).ok().flatten().is_some()
    });
    is_typing || found("dialog[open]").is_some()
}

fn go(route: ViewState, key: &str) -> bool {
    let screen = untrack(super::screens)
        .iter()
        .copied()
        .find(|screen| letter(*screen) == key);
    if let Some(screen) = screen {
        route.go(&Address::of(screen), false);
    }
    screen.is_some()
}

/// Moves the focus among a screen's rows, which have `data-row`.
fn step(by: i32) -> bool {
    let Ok(rows) = document().query_selector_all("main [data-row]") else {
        return false;
    };
    let focused = document().active_element();
    let rows: Vec<HtmlElement> = (0..rows.length())
        .filter_map(|at| rows.item(at)?.dyn_into().ok())
        .collect();
    let at = rows.iter().position(|row| {
        let focused = focused.as_ref().map(AsRef::as_ref);
        row.contains(focused)
    });
    let next = match at {
        Some(at) if by < 0 => at.checked_sub(1),
        Some(at) => Some(at + 1),
        None => Some(0),
    };
    let Some(row) = next.and_then(|next| rows.get(next)) else {
        return false;
    };
    // A failure to focus is harmless.
    drop(row.focus());
    true
}

fn found(selector: &str) -> Option<Element> {
    document().query_selector(selector).ok().flatten()
}
