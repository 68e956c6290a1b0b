//! Help with typing in a text area.

use leptos::prelude::{document, event_target};
use wasm_bindgen::JsCast;
use web_sys::{HtmlDocument, HtmlTextAreaElement, KeyboardEvent};

use crate::model::value::indentation;

/// Handles `keydown`: after Enter, the new line begins with the indentation of the line above.
#[expect(
    clippy::needless_pass_by_value,
    reason = "the form of an event handler"
)]
pub(crate) fn keep_indentation(event: KeyboardEvent) {
    let has_modifier = event.ctrl_key() || event.meta_key() || event.alt_key() || event.shift_key();
    if event.key() != "Enter" || has_modifier || event.is_composing() {
        return;
    }
    let field: HtmlTextAreaElement = event_target(&event);
    let (text, cursor) = (field.value(), field.selection_start().ok().flatten());
    let indentation = indentation::at_cursor(&text, cursor.unwrap_or(0) as usize);
    if indentation.is_empty() || field.read_only() {
        return;
    }
    // Unlike a new value for the field, this command can be undone.
    let inserted = document()
        .unchecked_into::<HtmlDocument>()
        .exec_command_with_show_ui_and_value("insertText", false, &format!("\n{indentation}"));
    if inserted == Ok(true) {
        event.prevent_default();
    }
}
