//! A menu that folds controls away.

use leptos::{html, prelude::*};
use wasm_bindgen::JsCast;
use web_sys::{Element, Event, HtmlElement, KeyboardEvent};

use super::Icon;
use crate::browser::listen;

/// An `<hr />` separates groups of controls, and the class `danger` marks one that deletes.
/// It closes on Esc, on a click or the focus elsewhere, and when a control is used. A copy button
/// keeps it open, to show its result. Dialogs must be rendered outside the menu.
#[component]
pub(crate) fn Menu(label: &'static str, testid: &'static str, children: Children) -> impl IntoView {
    let frame = NodeRef::<html::Details>::new();
    let close = move |takes_focus: bool| {
        let menu = frame
            .try_get_untracked()?
            .filter(|it| it.has_attribute("open"))?;
        menu.remove_attribute("open").ok()?;
        let summary: HtmlElement = menu.first_element_child()?.unchecked_into();
        takes_focus.then(|| drop(summary.focus()))
    };
    let is_in = |event: &Event, selector: &str| {
        let target = event.target().and_then(|it| it.dyn_into::<Element>().ok());
        target.is_some_and(|it| it.closest(selector).is_ok_and(|it| it.is_some()))
    };
    // Copying moves the focus to a hidden text area for a moment.
    let elsewhere = move |event: Event| {
        if !is_in(&event, ".menu, textarea.off-screen") {
            close(false);
        }
    };
    for name in ["pointerdown", "focusin"] {
        listen(&document(), name, Box::new(elsewhere));
    }
    let press = move |event: KeyboardEvent| {
        if event.key() == "Escape" && close(true).is_some() {
            event.prevent_default();
        }
    };
    // This runs before the control's own handler, so that a dialog gives the focus back to the summary.
    let used = move |event: web_sys::MouseEvent| {
        if !is_in(&event, "[aria-live]") {
            close(true);
        }
    };
    view! {
        <details class="menu" node_ref=frame on:keydown=press>
            <summary class="button" data-testid=testid>{label} <Icon name="chevron-down" /></summary>
            // Safari does not focus a clicked button, and the focus must not leave the menu.
            <div class="menu-items" tabindex="-1" on:click:capture=used>{children()}</div>
        </details>
    }
    .into_any()
}
