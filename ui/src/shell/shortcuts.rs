//! The list of shortcuts, and the switch that turns single keys off.

use leptos::prelude::*;

use super::{keyboard::letter, overlays::Overlays};
use crate::{
    model::address::Screen,
    parts::{Button, Check, Dialog},
};

#[component]
pub(super) fn Shortcuts(layers: Overlays) -> impl IntoView {
    let go = |&it: &Screen| (format!("g {}", letter(it)), format!("Go to {}", it.word()));
    let screens = untrack(super::screens).iter().map(go).collect();
    let others = [
        (palette_keys(), "Find a key or a command"),
        ("/", "Search this screen"),
        ("j", "Next row of a list"),
        ("k", "Previous row of a list"),
        (save_keys(), "Save the value that you edit"),
        ("?", "This list"),
        ("Esc", "Close a dialog or menu"),
    ];
    let others = others.map(|(keys, word)| (keys.to_owned(), word.to_owned()));
    let column = |rows: Vec<(String, String)>| {
        let row = |(keys, word): (String, String)| {
            view! { <div class="shortcut"><dt><KeyCaps keys /></dt><dd>{word}</dd></div> }
        };
        view! { <dl>{rows.into_iter().map(row).collect_view()}</dl> }
    };
    let close = move || layers.open(None);
    view! {
        <Dialog label="Keyboard shortcuts" on_close=close>
            <h2>"Keyboard shortcuts"</h2>
            <div class="shortcuts">{column(others.into())} {column(screens)}</div>
            <p class="hint">
                "Only the shortcut for saving changes data. Single keys do nothing while you type."
            </p>
            <div class="shortcuts-foot">
                <Check
                    label="Enable single-key shortcuts"
                    testid="shortcuts-on"
                    checked=layers.are_keys_on
                    on_change=move |is_on: bool| layers.turn_keys(is_on)
                />
                <Button label="Close the list" on_click=close />
            </div>
        </Dialog>
    }
}

/// Renders each word of `keys` as a keycap.
#[component]
pub(super) fn KeyCaps(keys: String) -> impl IntoView {
    let caps = keys
        .split_whitespace()
        .map(|key| view! { <kbd>{key.to_owned()}</kbd> });
    view! { <span class="keys-hint">{caps.collect_view()}</span> }
}

/// Returns the palette shortcut's label for this platform.
pub(super) fn palette_keys() -> &'static str {
    if is_mac() { "Cmd K" } else { "Ctrl K" }
}

fn save_keys() -> &'static str {
    if is_mac() { "Cmd S" } else { "Ctrl S" }
}

fn is_mac() -> bool {
    let agent = window().navigator().user_agent();
    agent.is_ok_and(|agent| agent.contains("Mac"))
}
