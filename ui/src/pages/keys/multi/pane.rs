//! One multi-master key: its values side by side, and the writes that end a conflict.
//!
//! A write sends the context of the values that the user saw, so it never replaces another value.

use conclave_shared::api::{
    access::Permission,
    multi::{MultiKey, MultiValue},
};
use leptos::prelude::*;

use crate::{
    api::{Live, Login, multi},
    browser::{TaskScope, from_base64, spawn},
    model::{connection::StreamStatus, text::size, value::record},
    parts::{Age, Button, Dialog, Line, ProblemBox, toast},
};

/// The state of the pane.
#[derive(Clone, Copy)]
struct MultiEditor {
    key: StoredValue<String>,
    /// The scope of writes, which outlive their button.
    scope: TaskScope,
    shown: RwSignal<Option<MultiKey>>,
    /// The text being edited, and its content type.
    draft: RwSignal<Option<(String, String)>>,
    is_asking: RwSignal<bool>,
    is_busy: RwSignal<bool>,
    problem: RwSignal<String>,
    /// The reason why writes are disabled. They need no majority.
    off: Signal<Option<String>>,
}

#[component]
pub(super) fn MultiPane(key: String, hash: Memo<Option<String>>) -> impl IntoView {
    let (live, name, is_busy) = (
        Live::from_context(),
        StoredValue::new(key.clone()),
        RwSignal::new(false),
    );
    let refusal = move || {
        let is_read_only = live.status.get().is_some_and(|status| status.read_only);
        let is_off = is_read_only || live.connection.get() != StreamStatus::Live;
        let denied = Login::of_tab().lacks(Permission::Write(&name.read_value()));
        denied.or_else(|| live.writes_off.get().filter(|_| is_off))
    };
    let editor = MultiEditor {
        key: name,
        scope: TaskScope::current(),
        shown: RwSignal::new(None),
        draft: RwSignal::new(None),
        is_asking: RwSignal::new(false),
        is_busy,
        problem: RwSignal::default(),
        off: Signal::derive(move || refusal().or_else(|| is_busy.get().then(String::new))),
    };
    // The values stay as they are while the user decides.
    let is_deciding = Memo::new(move |_| editor.draft.read().is_some() || editor.is_asking.get());
    Effect::new(move || {
        hash.with(|_| ());
        if !is_deciding.get() {
            spawn(editor.read());
        }
    });
    let values = Memo::new(move |_| editor.shown.get().map(|shown| shown.values));
    let summary = move || match values.get().map(|values| values.len()) {
        None | Some(1) => String::new(),
        Some(0) => "This key does not exist.".to_owned(),
        Some(count) => format!(
            "Conflict: {count} values were written at the same time. Reads return the first."
        ),
    };
    let card = move |value| view! { <ValueCard editor value /> };
    let is_absent = move || values.get().is_some_and(|values| values.is_empty());
    let create = move || {
        editor
            .draft
            .set(Some((String::new(), "text/plain".to_owned())))
    };
    view! {
        <section class="value" data-testid="multi-pane" aria-labelledby="value-key">
            <h2 class="value-key mono" id="value-key"><bdi>{key}</bdi></h2>
            <Line testid="multi-summary" role="status" text=summary />
            <Line class="hint" testid="why-off" text=move || refusal().unwrap_or_default() />
            <ProblemBox text=editor.problem />
            <div class="multi-values">{move || values.get().unwrap_or_default().into_iter().map(card).collect_view()}</div>
            <Show when=move || editor.draft.read().is_some()>
                <DraftForm editor />
            </Show>
            <div class="value-actions" hidden=move || is_deciding.get()>
                <Button label="Create key" testid="multi-create" hidden=move || !is_absent() off=editor.off on_click=create />
                <Button
                    class="danger-button"
                    label="Delete…"
                    testid="multi-delete"
                    hidden=is_absent
                    off=editor.off
                    on_click=move || editor.is_asking.set(true)
                />
            </div>
            <Show when=move || editor.is_asking.get()>
                <DeleteQuestion editor />
            </Show>
        </section>
    }
}

#[component]
fn ValueCard(editor: MultiEditor, value: MultiValue) -> impl IntoView {
    let MultiValue {
        value: text,
        value_base64,
        content_type,
        written_ms,
    } = value;
    let bytes = match (&text, value_base64) {
        (Some(text), _) => text.clone().into_bytes(),
        (None, base64) => from_base64(&base64.unwrap_or_default()),
    };
    let facts = format!("{}, {content_type}, written ", size(bytes.len() as u64));
    let content = (bytes, content_type.clone());
    let draft = text.clone().map(|text| (text, content_type));
    let is_binary = draft.is_none();
    let is_only = move || {
        editor
            .shown
            .read()
            .as_ref()
            .is_some_and(|shown| shown.values.len() < 2)
    };
    view! {
        <div class="multi-value" data-testid="multi-value">
            <pre class="value-hex" tabindex="0" role="group" aria-label="Value">{text.unwrap_or("(binary)".to_owned())}</pre>
            <p class="hint">{facts} <Age moment_ms=written_ms /></p>
            <div class="value-actions">
                <Button label="Keep this" testid="multi-keep" hidden=is_only off=editor.off on_click=move || editor.write(Some(content.clone())) />
                <Button label="Edit" testid="multi-edit" hidden=is_binary off=editor.off on_click=move || editor.draft.set(draft.clone()) />
            </div>
        </div>
    }
}

#[component]
fn DraftForm(editor: MultiEditor) -> impl IntoView {
    let (text, content_type) = editor.draft.get_untracked().unwrap_or_default();
    let ends = record::ends(&text);
    let typed = RwSignal::new(text);
    let save = move || {
        let text = record::written(&typed.get_untracked().replace("\r\n", "\n"), ends);
        editor.write(Some((text.into_bytes(), content_type.clone())));
    };
    view! {
        <label class="field">
            <span class="label">"New value. It replaces the values above."</span>
            <textarea
                class="mono"
                data-testid="multi-editor"
                rows="8"
                spellcheck="false"
                prop:value=move || typed.get()
                on:input=move |event| typed.set(event_target_value(&event))
            ></textarea>
        </label>
        <div class="value-actions">
            <Button class="primary" label="Save" testid="multi-save" off=editor.off on_click=save />
            <Button label="Discard changes" on_click=move || editor.draft.set(None) />
        </div>
    }
}

#[component]
fn DeleteQuestion(editor: MultiEditor) -> impl IntoView {
    let close = move || editor.is_asking.set(false);
    view! {
        <Dialog label="Please confirm" on_close=close>
            <h2>"Delete this key?"</h2>
            <p>"The values shown are deleted, and multi-master keys have no history. A value written meanwhile stays."</p>
            <div class="dialog-actions">
                <Button label="Cancel" on_click=close />
                <Button class="danger-button" label="Delete key" testid="confirm" off=editor.off on_click=move || editor.write(None) />
            </div>
        </Dialog>
    }
}

impl MultiEditor {
    async fn read(self) {
        match multi::key(&self.key.get_value()).await {
            Ok(found) => self.shown.set(Some(found)),
            Err(why) => self.problem.set(why.sentence()),
        }
    }

    /// Replaces the values shown by one value, or deletes them.
    fn write(self, content: Option<(Vec<u8>, String)>) {
        let Some(MultiKey { key, context, .. }) = self.shown.get_untracked() else {
            return;
        };
        self.is_busy.set(true);
        self.problem.set(String::new());
        let done = if content.is_some() {
            "Saved."
        } else {
            "Deleted."
        };
        self.scope.spawn(async move {
            match multi::write(&key, context, content).await {
                Ok(()) => {
                    toast(done);
                    self.draft.set(None);
                }
                Err(why) if why.may_be_applied() => {
                    self.problem.set(format!(
                        "{why} The values below were read again: check whether yours is among them."
                    ));
                }
                Err(why) => self.problem.set(why.sentence()),
            }
            self.is_asking.set(false);
            self.read().await;
            self.is_busy.set(false);
        });
    }
}
