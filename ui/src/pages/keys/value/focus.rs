//! Keeps the keyboard's focus in a pane when the focused control is removed, hidden or disabled.

use leptos::prelude::*;
use wasm_bindgen::JsCast;
use web_sys::HtmlElement;

use crate::browser::{after, focus, listen};

/// Moves a lost focus to `fallback`. Looks after each click, and when a signal changes that `track`
/// reads.
pub(in crate::pages::keys) fn keep_focus(fallback: &'static str, track: Box<dyn Fn()>) {
    let (last, clicked) = (StoredValue::new_local(None::<HtmlElement>), Trigger::new());
    let note = move |_| {
        let inside = document().query_selector(".value :focus").ok().flatten();
        last.set_value(inside.map(JsCast::unchecked_into));
    };
    listen(&document(), "focusin", Box::new(note));
    listen(&document(), "click", Box::new(move |_| clicked.notify()));
    Effect::new(move || {
        track();
        clicked.track();
        after(0, move || {
            let is_lost = |it: HtmlElement| it.offset_width() == 0 || it.has_attribute("disabled");
            if last.get_value().is_some_and(is_lost) {
                focus(fallback);
            }
        });
    });
}
