//! Help with typing in a text area.

use std::ops::Range;

use leptos::prelude::{document, event_target};
use wasm_bindgen::JsCast;
use web_sys::{Event, HtmlDocument, HtmlTextAreaElement, KeyboardEvent};

use crate::model::value::indentation;

/// The attribute of a field in which Esc was the last key, so that Tab moves the focus.
const TAB_LEAVES: &str = "data-tab-leaves";

/// Handles `keydown`. Enter keeps the indentation. In a text of several lines, Tab indents and
/// Shift+Tab outdents, except directly after Esc (WCAG 2.1.2).
#[expect(
    clippy::needless_pass_by_value,
    reason = "the form of an event handler"
)]
pub(crate) fn indent_by_key(event: KeyboardEvent) {
    let (field, key) = (event_target::<HtmlTextAreaElement>(&event), event.key());
    let has_modifier = event.ctrl_key() || event.meta_key() || event.alt_key();
    if key == "Shift" || event.is_composing() || field.read_only() {
        return;
    }
    let follows_escape = field.has_attribute(TAB_LEAVES);
    capture_tab(&event);
    let takes_tab = || !follows_escape && indentation::takes_tab(&field.value());
    let is_handled = match key.as_str() {
        _ if has_modifier => false,
        "Enter" => !event.shift_key() && break_line(&field),
        // A dialog around the field stays open, until a second Esc.
        "Escape" => takes_tab() && field.set_attribute(TAB_LEAVES, "").is_ok(),
        "Tab" if takes_tab() => {
            change_indentation(&field, &event);
            true
        }
        _ => false,
    };
    if is_handled {
        event.prevent_default();
    }
}

/// Handles `blur` and `pointerdown`: an earlier Esc no longer lets Tab leave the field.
pub(crate) fn capture_tab(event: &Event) {
    drop(event_target::<HtmlTextAreaElement>(event).remove_attribute(TAB_LEAVES));
}

/// Begins a line with the indentation of the cursor's line. False if that is left to the browser.
fn break_line(field: &HtmlTextAreaElement) -> bool {
    let text = field.value();
    let blanks = indentation::at_cursor(&text, selection(field).start);
    !blanks.is_empty() && replace_selection(&format!("\n{blanks}"))
}

fn change_indentation(field: &HtmlTextAreaElement, event: &KeyboardEvent) {
    let edit = if event.shift_key() {
        indentation::outdent(&field.value(), selection(field))
    } else {
        indentation::indent(&field.value(), selection(field))
    };
    if let Some(edit) = edit {
        select(field, edit.replaced);
        replace_selection(&edit.text);
        select(field, edit.selected);
    }
}

fn selection(field: &HtmlTextAreaElement) -> Range<usize> {
    let start = field.selection_start().ok().flatten().unwrap_or(0);
    let end = field.selection_end().ok().flatten().unwrap_or(start);
    start as usize..end as usize
}

fn select(field: &HtmlTextAreaElement, range: Range<usize>) {
    drop(field.set_selection_range(range.start as u32, range.end as u32));
}

/// Types into the focused field. Unlike a new value for the field, this can be undone.
fn replace_selection(text: &str) -> bool {
    let command = if text.is_empty() {
        "delete"
    } else {
        "insertText"
    };
    let done = document()
        .unchecked_into::<HtmlDocument>()
        .exec_command_with_show_ui_and_value(command, false, text);
    done == Ok(true)
}
