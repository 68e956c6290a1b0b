//! A button that copies a text.

use leptos::prelude::{Get, RwSignal, Set};

use crate::dom::{El, after, button, copy};

/// How long the button shows the result, milliseconds.
const FEEDBACK_MS: u32 = 2_000;

/// A button that copies the current result of `text` and shows a confirmation.
pub(crate) fn copy_button(text: impl Fn() -> String + 'static) -> El {
    let caption = RwSignal::new("Copy".to_owned());
    button("")
        .class("quiet-button")
        .testid("copy")
        .attr("aria-live", "polite")
        .on_click(move || {
            let word = if copy(&text()) {
                "Copied"
            } else {
                "Not copied"
            };
            caption.set(word.to_owned());
            after(FEEDBACK_MS, move || caption.set("Copy".to_owned()));
        })
        .text_of(move || caption.get())
}
