//! The text field of a value, with line numbers and colours for JSON.
//!
//! The colours are a second layer behind a field whose own text is transparent. That layer has only
//! the lines that are visible.

use leptos::{html, prelude::*};

use super::editors::KeyEditor;
use crate::{
    browser::{capture_tab, indent_by_key},
    model::{
        key_id,
        value::{highlight::pieces, indentation, json::JsonError},
    },
    parts::{Line, aria},
};

/// Largest text that gets colours, bytes.
const COLOURED_BYTES: usize = 64 << 10;
/// Height of a line in pixels, as in the style sheet, and the lines that fill any screen.
const LINE_PX: usize = 20;
const LINES: usize = 150;

#[component]
pub(super) fn TextArea(
    work: KeyEditor,
    text: Memo<String>,
    is_json: Memo<bool>,
    /// The text is only the beginning of the value, and cannot be edited.
    is_part: Memo<bool>,
    fault: Memo<Option<JsonError>>,
) -> impl IntoView {
    let field = NodeRef::<html::Textarea>::new();
    // The scroll offset from the left and from the top, pixels.
    let scrolled = RwSignal::new((0, 0));
    let first = Memo::new(move |_| usize::try_from(scrolled.get().1).unwrap_or(0) / LINE_PX);
    let count = Memo::new(move |_| text.read().bytes().filter(|byte| *byte == b'\n').count() + 1);
    let numbers = move || {
        let visible = (first.get() + 1..=count.get()).take(LINES);
        visible.fold(String::new(), |all, line| all + &line.to_string() + "\n")
    };
    let is_coloured = Memo::new(move |_| is_json.get() && text.read().len() <= COLOURED_BYTES);
    let colours = move || {
        coloured(
            &text.read(),
            first.get(),
            if is_coloured.get() { LINES } else { 0 },
        )
    };
    Effect::new(move || {
        // Setting the same text again would move the cursor, and end an input method's composition.
        if let Some(field) = field.get().filter(|field| field.value() != *text.read()) {
            field.set_value(&text.read());
        }
    });
    let is_read_only = move || is_part.get() || work.is_read_only();
    let hint = move || {
        if is_read_only() {
            ""
        } else {
            indentation::hint(&text.read())
        }
    };
    view! {
        <div
            class="value-text"
            data-coloured=move || is_coloured.get()
            style=("--digits", move || count.get().to_string().len().to_string())
            style=("--lines", move || count.get().to_string())
            style=("--first", move || first.get().to_string())
            style=("--left", move || format!("{}px", scrolled.get().0))
            style=("--scrolled", move || format!("{}px", scrolled.get().1))
        >
            <div
                class="value-numbers"
                aria-hidden="true"
                data-fault=move || fault.read().is_some()
                style=("--fault", move || fault.get().map_or(0, |fault| fault.line).to_string())
            >
                <pre>{numbers}</pre>
            </div>
            <div class="value-colours" data-testid="value-colours" aria-hidden="true"><pre>{colours}</pre></div>
            <textarea
                node_ref=field
                class="value-field mono"
                data-testid="value-editor"
                aria-label=format!("Value of {}", key_id::label(&work.key()))
                aria-describedby="value-fault value-tab-hint"
                aria-invalid=move || aria(fault.read().is_some())
                spellcheck="false"
                autocapitalize="off"
                autocomplete="off"
                wrap="off"
                readonly=is_read_only
                on:scroll=move |_| scrolled.set(field.get_untracked().map_or((0, 0), |it| (it.scroll_left(), it.scroll_top())))
                on:keydown=indent_by_key
                on:blur=move |event| capture_tab(&event)
                on:pointerdown=move |event| capture_tab(&event)
                on:input=move |event| work.update(|state| state.typed(&event_target_value(&event)))
            ></textarea>
        </div>
        <Line class="hint" id="value-tab-hint" testid="tab-hint" text=hint />
    }
}

/// Colours `count` lines of a text, after the first `skipped`.
fn coloured(text: &str, skipped: usize, count: usize) -> impl IntoView + use<> {
    let lines = text.split_inclusive('\n').skip(skipped);
    let visible: String = lines.take(count).collect();
    let piece =
        |(class, text): (&'static str, &str)| view! { <span class=class>{text.to_owned()}</span> };
    pieces(&visible).into_iter().map(piece).collect_view()
}
