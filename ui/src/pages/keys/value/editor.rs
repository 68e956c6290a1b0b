//! The value itself: as text that can be edited, as bytes, or as the changes of its draft.

use std::sync::Arc;

use conclave_shared::plan::PlanValue;
use leptos::prelude::*;

use super::{
    foot::TAB_HINT,
    showing::{PART_BYTES, SHOW_FIRST, ValueView},
    text_area::TextArea,
};
use crate::{
    model::{
        invisible, key_id,
        text::size,
        value::{
            binary,
            draft::Draft,
            hex, kubernetes,
            mode::ValueMode,
            record::{KeyRecord, beginning},
        },
    },
    parts::{Button, Line, SecretGate, ValueDiff, WhyOff},
};

#[component]
pub(super) fn Editor(shown: ValueView) -> impl IntoView {
    let ValueView {
        work,
        is_diff,
        masked,
        ..
    } = shown;
    let file = move || match &work.state.read().draft {
        Some(Draft::File { name, content }) => {
            format!(
                "{name}, {}, replaces the value when you save.",
                size(content.bytes.len() as u64)
            )
        }
        _ => String::new(),
    };
    let is_editable = untrack(|| !work.is_read_only() && work.state.read().text().is_some());
    let hint = if is_editable {
        SHOW_FIRST
    } else {
        "Secrets are hidden."
    };
    let format = Signal::derive(move || shown.rule.get().format);
    let unsaved = move || {
        let state = is_diff.get().then(|| work.state.read())?;
        let diff = changes(work.key(), state.opened(), state.draft.as_ref()?, None);
        Some(view! { <div class="value-page">{diff}</div> })
    };
    view! {
        <Line testid="value-file" text=file />
        // The field is only hidden, so that it keeps its cursor and what Ctrl+Z takes back.
        <div class="value-fill" hidden=move || is_diff.get()>
            <SecretGate masked format hint is_shown=shown.is_secret_shown>{text_or_bytes(shown)}</SecretGate>
        </div>
        {unsaved}
        <WhyOff denied=move || work.denied() />
    }
    .into_any()
}

fn text_or_bytes(shown: ValueView) -> AnyView {
    let ValueView {
        work,
        rule,
        is_part,
        ..
    } = shown;
    let is_text = Memo::new(move |_| shown.mode.get() == ValueMode::Text);
    let text = Memo::new(move |_| shown.text());
    let body = move || {
        if !is_text.get() {
            return bytes(shown);
        }
        view! {
            <TextArea
                text
                rule
                label=format!("Value of {}", key_id::label(&work.key()))
                testid="value-editor"
                hint=TAB_HINT
                is_part
                is_read_only=Signal::derive(move || is_part.get() || work.is_read_only())
                on_input=move |typed: String| work.update(|state| state.typed(&typed))
            />
        }
        .into_any()
    };
    let length = move || size(work.state.read().shown_bytes().len() as u64);
    // While a merge is being edited, both of its texts stay in view.
    let unmerged = Memo::new(move |_| work.state.read().unmerged.clone());
    let sides = move || {
        let diff = changes(
            work.key(),
            work.opened().as_ref(),
            &unmerged.get()?,
            Some(shown.is_secret_shown),
        );
        Some(view! {
            <div class="value-sides" data-testid="merge-sides">
                <Line class="quiet" text="Lines with - are on the cluster, and lines with + were yours. Edit the merge below." />
                {diff}
            </div>
        })
    };
    view! {
        {sides}
        {body}
        <Line class="hint" testid="value-invisible" text=move || if is_part.get() { String::new() } else { invisible::note(&text.read()) } />
        <p hidden=move || !is_part.get()>
            {move || if is_text.get() { "Showing the first 64 KiB. To edit: " } else { "Showing only the beginning. " }}
            <Button testid="load-all" label=move || format!("Load all ({})", length()) on_click=move || shown.is_all.set(true) />
        </p>
    }
    .into_any()
}

/// The read-only views of a value's bytes.
fn bytes(
    ValueView {
        work,
        mode,
        is_part,
        ..
    }: ValueView,
) -> AnyView {
    let dump = move || {
        let state = work.state.read();
        let bytes = state.exact_bytes();
        let most = if is_part.get() {
            PART_BYTES
        } else {
            usize::MAX
        };
        let part = &bytes[..most.min(bytes.len())];
        let text = match mode.get() {
            // Only a whole message can be decoded.
            ValueMode::Fields => {
                kubernetes::fields(&bytes, None).map(|all| beginning(&all, most).to_owned())
            }
            ValueMode::Strings => Some(binary::strings(part)),
            _ => Some(hex::dump(part)),
        };
        match text {
            None => "The value is not valid protobuf.".to_owned(),
            Some(text) if text.is_empty() && !bytes.is_empty() => "Nothing readable.".to_owned(),
            Some(text) => text,
        }
    };
    let hint = move || match mode.get() {
        ValueMode::Fields => {
            "Protobuf stores no field names, so less common fields appear by number."
        }
        ValueMode::Hex if work.state.read().text().is_some() => {
            "To edit the value, choose “Show as text” in More."
        }
        _ => "",
    };
    view! {
        <pre
            class="value-hex mono"
            data-testid="value-hex"
            data-view=move || mode.get().as_str()
            tabindex="0"
            role="group"
            aria-label=move || format!("The value as {}", mode.get().as_str())
        >
            {dump}
        </pre>
        <Line class="hint" text=hint />
    }
    .into_any()
}

/// Shows how a draft differs from the opened value. `switch` is as in [`ValueDiff`].
fn changes(
    id: String,
    opened: Option<&Arc<KeyRecord>>,
    draft: &Draft,
    switch: Option<RwSignal<bool>>,
) -> AnyView {
    let new = Some(draft.bytes_and_type(&id, opened));
    let old = opened.map(|it| (it.bytes.clone(), it.content_type.clone()));
    let value = |(bytes, content_type)| PlanValue {
        bytes,
        content_type,
        ..PlanValue::default()
    };
    let (old, new) = (old.map(value), new.map(value));
    view! { <ValueDiff id old new nostrip:switch=switch /> }.into_any()
}
