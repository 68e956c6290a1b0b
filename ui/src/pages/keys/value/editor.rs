//! The value itself: as text that can be edited, or as bytes.

use conclave_shared::plan::PlanValue;
use leptos::prelude::*;

use super::{editors::KeyEditor, questions::PaneQuestion, text_area::TextArea, write};
use crate::{
    api::{Login, write::USER_NAME},
    browser::{store, stored},
    model::{
        address::VALUE_MODE,
        invisible, key_id,
        text::size,
        value::{
            binary,
            editing::{Draft, EditState},
            hex,
            json::{self, JsonError},
            kubernetes,
            record::{ValueKind, beginning},
        },
    },
    parts::{Button, CopyButton, Field, Line, SecretGate, ValueDiff, ViewState, WhyOff, toast},
};

/// Values larger than this many bytes are initially shown truncated.
const WHOLE_WITHIN: usize = 256 << 10;
/// Bytes shown of a truncated value.
const PART: usize = 64 << 10;

/// A value's display mode.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ValueMode {
    Json,
    Text,
    /// The fields of a Kubernetes object.
    Fields,
    Strings,
    Hex,
}

impl ValueMode {
    const ALL: [Self; 5] = [
        Self::Json,
        Self::Text,
        Self::Fields,
        Self::Strings,
        Self::Hex,
    ];

    const fn as_str(self) -> &'static str {
        match self {
            Self::Json => "json",
            Self::Text => "text",
            Self::Fields => "fields",
            Self::Strings => "strings",
            Self::Hex => "hex",
        }
    }

    const fn testid(self) -> &'static str {
        match self {
            Self::Json => "view-json",
            Self::Text => "view-text",
            Self::Fields => "view-fields",
            Self::Strings => "view-strings",
            Self::Hex => "view-hex",
        }
    }

    const fn word(self) -> &'static str {
        match self {
            Self::Json => "JSON",
            Self::Text => "Text",
            Self::Fields => "Fields",
            Self::Strings => "Strings",
            Self::Hex => "Hex",
        }
    }

    const fn is_editable(self) -> bool {
        matches!(self, Self::Json | Self::Text)
    }

    fn suits(self, state: &EditState) -> bool {
        let is_text = state.text().is_some();
        match self {
            Self::Json | Self::Text => is_text,
            Self::Fields => !is_text && shown_bytes(state).starts_with(kubernetes::MAGIC),
            Self::Strings => !is_text,
            Self::Hex => true,
        }
    }

    /// Returns the chosen mode if the value supports it, otherwise the value's default mode.
    fn of(state: &EditState, chosen: Option<&str>) -> Self {
        let chosen = Self::ALL
            .into_iter()
            .find(|look| chosen == Some(look.as_str()) && look.suits(state));
        if state.text().is_none() {
            let is_object = Self::Fields.suits(state);
            return chosen.unwrap_or(if is_object { Self::Fields } else { Self::Hex });
        }
        let is_json = state
            .opened()
            .is_some_and(|record| record.guess() == ValueKind::Json);
        chosen.unwrap_or(if is_json { Self::Json } else { Self::Text })
    }
}

/// Shows the value and its actions.
#[component]
pub(super) fn Editor(
    work: KeyEditor,
    masked: Signal<Option<String>>,
    is_shown: RwSignal<bool>,
) -> impl IntoView {
    let chosen = ViewState::from_context().param(VALUE_MODE);
    let mode = Memo::new(move |_| ValueMode::of(&work.state.read(), chosen.read().as_deref()));
    let [is_all, is_formatted, is_diff]: [RwSignal<bool>; 3] = Default::default();
    let length = move || shown_bytes(&work.state.read()).len();
    let is_part = Memo::new(move |_| !is_all.get() && length() > WHOLE_WITHIN);
    let is_json = Memo::new(move |_| mode.get() == ValueMode::Json);
    let fault = Memo::new(move |_| {
        let state = work.state.read();
        json::check(
            state
                .text()
                .filter(|text| is_json.get() && !text.is_empty())?,
        )
        .err()
    });
    let text = Memo::new(move |_| {
        let state = work.state.read();
        let text = state.text().unwrap_or_default();
        match (
            is_part.get(),
            is_formatted.get() && is_json.get() && state.draft.is_none(),
        ) {
            (true, _) => beginning(text, PART).to_owned(),
            (false, true) => json::format(text).unwrap_or_else(|_| text.to_owned()),
            (false, false) => text.to_owned(),
        }
    });
    let file = move || match &work.state.read().draft {
        Some(Draft::File { name, content }) => {
            format!(
                "{name}, {}, replaces the value when you save.",
                size(content.bytes.len() as u64)
            )
        }
        _ => String::new(),
    };
    view! {
        <div class="value-editor-frame" data-diff=move || is_diff.get()>
            <Line testid="value-file" text=file />
            <SecretGate masked is_shown>
                <div class="toolbar">
                    <ModeSwitch work mode />
                    <FormatButton work is_json is_formatted />
                </div>
                <Show when=move || mode.get().is_editable() fallback=move || view! { <ByteView work mode is_part /> }>
                    <TextArea work text is_json is_part fault />
                </Show>
                <Line class="hint" testid="value-invisible" text=move || if is_part.get() { String::new() } else { invisible::note(&text.read()) } />
                <p class="value-part" hidden=move || !is_part.get()>
                    {move || if mode.get().is_editable() { "Showing the first 64 KiB. To edit: " } else { "Showing only the beginning. " }}
                    <Button testid="load-all" label=move || format!("Load all ({})", size(length() as u64)) on_click=move || is_all.set(true) />
                </p>
            </SecretGate>
            {move || is_diff.get().then(|| changes(work.key(), &work.state.read())).flatten()}
            <Line class="value-fault" id="value-fault" testid="value-fault" role="status" text=move || fault.read().as_ref().map(JsonError::sentence).unwrap_or_default() />
            <Actions work is_diff />
            <WhyOff denied=move || work.denied() />
        </div>
    }
}

#[component]
fn ModeSwitch(work: KeyEditor, mode: Memo<ValueMode>) -> impl IntoView {
    let route = ViewState::from_context();
    let choice = move |this: ValueMode| {
        let off =
            move || (!this.suits(&work.state.read())).then(|| "The value is not text.".to_owned());
        let hidden = move || !this.is_editable() && off().is_some();
        view! {
            <Button label=this.word() testid=this.testid() pressed=move || mode.get() == this off hidden on_click=move || route.set(VALUE_MODE, this.as_str()) />
        }
    };
    view! { <div class="segments" role="group" aria-label="View">{ValueMode::ALL.map(choice)}</div> }
}

/// The read-only views of a value's bytes.
#[component]
fn ByteView(work: KeyEditor, mode: Memo<ValueMode>, is_part: Memo<bool>) -> impl IntoView {
    let dump = move || {
        let state = work.state.read();
        let draft = state.draft.as_ref().map(|it| it.content(state.opened()).0);
        let bytes = draft.as_deref().unwrap_or_else(|| shown_bytes(&state));
        let most = if is_part.get() { PART } else { usize::MAX };
        let part = &bytes[..most.min(bytes.len())];
        let text = match mode.get() {
            // Only a whole message can be decoded.
            ValueMode::Fields => {
                kubernetes::fields(bytes, None).map(|all| beginning(&all, most).to_owned())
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
        _ => "",
    };
    view! {
        <pre
            class="value-hex mono"
            data-testid="value-hex"
            data-view=move || mode.get().as_str()
            tabindex="0"
            role="group"
            aria-label=move || format!("{} view of the value", mode.get().word())
        >
            {dump}
        </pre>
        <Line class="hint" text=hint />
    }
}

/// Shows what a save would change.
fn changes(id: String, state: &EditState) -> Option<AnyView> {
    let new = Some(state.draft.as_ref()?.content(state.opened()));
    let old = state
        .opened()
        .map(|it| (it.bytes.clone(), it.content_type.clone()));
    let value = |(bytes, content_type)| PlanValue {
        bytes,
        content_type,
        ..PlanValue::default()
    };
    let (old, new) = (old.map(value), new.map(value));
    Some(view! { <ValueDiff id old new /> }.into_any())
}

/// Returns the bytes of the draft, or else of the opened value.
fn shown_bytes(state: &EditState) -> &[u8] {
    match (&state.draft, state.opened()) {
        (Some(Draft::Text(text)), _) => text.as_bytes(),
        (Some(Draft::File { content, .. }), _) => &content.bytes,
        (None, Some(record)) => &record.bytes,
        (None, None) => &[],
    }
}

/// Formats a draft. Without a draft, it only changes the view.
#[component]
fn FormatButton(
    work: KeyEditor,
    is_json: Memo<bool>,
    is_formatted: RwSignal<bool>,
) -> impl IntoView {
    let has_draft = move || work.state.read().draft.is_some();
    let format = move || match work
        .state
        .with_untracked(|state| state.text().map(json::format))
    {
        Some(Err(fault)) => toast(format!("Not formatted. {}", fault.sentence())),
        Some(Ok(text)) if untrack(has_draft) => work.update(|state| state.typed(&text)),
        _ => is_formatted.set(!is_formatted.get_untracked()),
    };
    view! {
        <Button
            label="Format"
            testid="value-format"
            hidden=move || !is_json.get()
            pressed=move || is_formatted.get() && !has_draft()
            on_click=format
        />
    }
}

#[component]
fn Actions(work: KeyEditor, is_diff: RwSignal<bool>) -> impl IntoView {
    let is_clean = move || work.state.read().draft.is_none();
    Effect::new(move || {
        if is_clean() {
            is_diff.set(false);
        }
    });
    let is_absent = move || work.state.read().opened().is_none();
    let text_record = move || {
        work.state
            .read()
            .opened()
            .filter(|it| it.text().is_some())
            .cloned()
    };
    view! {
        <div class="value-actions">
            <Button
                class="primary"
                testid="key-save"
                hidden=move || key_id::why_not_editable(&work.key()).is_some()
                label=move || if is_absent() { "Create key" } else { "Save" }
                writes=true
                off=move || work.write_off().or_else(|| is_clean().then(|| "No changes to save.".to_owned()))
                on_click=move || write::save(work)
            />
            <Button
                label=move || if is_diff.get() { "Back to editing" } else { "Show changes" }
                testid="value-changes"
                hidden=is_clean
                on_click=move || is_diff.set(!is_diff.get_untracked())
            />
            <Button label="Discard changes" testid="key-discard" hidden=is_clean on_click=move || work.update(EditState::discard) />
            <Show when=move || text_record().is_some()>
                <CopyButton
                    label="Copy value"
                    testid="copy-value"
                    text=move || text_record().map(|it| String::from_utf8_lossy(&it.bytes).into_owned()).unwrap_or_default()
                />
            </Show>
            <Button
                class="danger-button"
                label="Delete…"
                testid="key-delete"
                hidden=is_absent
                writes=true
                off=move || work.write_off()
                on_click=move || work.ask(PaneQuestion::Delete)
            />
        </div>
    }
}

/// Asks once for the name under which changes appear. On a secured cluster, the token has a name.
#[component]
pub(super) fn NameQuestion() -> impl IntoView {
    let (name, is_asked) = (
        RwSignal::new(String::new()),
        RwSignal::new(stored(USER_NAME).is_none()),
    );
    let answer = move |name: &str| {
        store(USER_NAME, name);
        is_asked.set(false);
    };
    let submit = move |event: web_sys::SubmitEvent| {
        event.prevent_default();
        answer(name.get_untracked().trim());
    };
    view! {
        <Show when=move || is_asked.get() && Login::of_tab().name().is_none()>
            <form class="value-name" on:submit=submit>
                <Field label="Your name, shown beside your changes" testid="user-name" value=name />
                <Button label="Remember name" testid="user-name-save" />
                <Button label="Skip" class="quiet-button" on_click=move || answer("") />
            </form>
        </Show>
    }
}
