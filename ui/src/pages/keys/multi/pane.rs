//! One multi-master key: its values side by side, and the writes that end a conflict.
//!
//! A write sends the context of the values that the user saw, so it never replaces another value.

use conclave_shared::api::{
    access::Permission,
    multi::{MultiKey, MultiValue},
};
use leptos::prelude::*;

use crate::{
    api::{Live, LiveResource, Login, multi},
    browser::{after, capture_tab, focus, indent_by_key},
    model::{
        connection::StreamStatus,
        failure::UserMessage,
        invisible,
        text::size,
        value::{
            indentation, line_ends,
            record::{KeyRecord, RecordStamps},
            secret,
            syntax::SyntaxLoss,
        },
    },
    pages::keys::value::{
        focus::keep_focus,
        forms::{FormDrafts, MultiDraft},
        if_readable,
        questions::{syntax_warning, warning},
        undo::{UndoableSave, multi_bytes},
    },
    parts::{Age, Button, Dialog, Line, LoadStatus, ProblemBox, SecretGate, toast},
};

/// The shortest pause between two reads, milliseconds.
const PAUSE_MS: u32 = 250;

/// The state of the pane.
#[derive(Clone, Copy)]
struct MultiEditor {
    key: StoredValue<String>,
    drafts: FormDrafts,
    shown: RwSignal<Option<MultiKey>>,
    /// A confirmation is open: of invalid syntax if there is a draft, else of the deletion.
    is_asking: RwSignal<bool>,
    is_busy: RwSignal<bool>,
    problem: RwSignal<UserMessage>,
    /// The reason why writes are disabled. They need no majority.
    refusal: Signal<Option<String>>,
    /// The same, or an empty reason during a write.
    off: Signal<Option<String>>,
}

#[component]
pub(super) fn MultiPane(key: String, hash: Memo<Option<String>>) -> impl IntoView {
    if_readable(key, move |key| pane(key, hash).into_any())
}

fn pane(key: &str, hash: Memo<Option<String>>) -> impl IntoView + use<> {
    let editor = MultiEditor::new(key);
    let has_draft = Memo::new(move |_| editor.draft().is_some());
    keep_focus("#value-key", Box::new(move || editor.shown.track()));
    // The values stay as they are while the user decides.
    let is_deciding = Memo::new(move |_| has_draft.get() || editor.is_asking.get());
    let loader = LiveResource::<()>::of(key.to_owned(), async move |key, _| {
        let found = multi::key(key).await?;
        if !is_deciding.get() {
            editor.shown.set(Some(found));
        }
        Ok(())
    })
    .with_pause(PAUSE_MS)
    .every(|_| super::CHECK_MS)
    .on_signal(move || drop((hash.get(), is_deciding.get())));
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
    let create = move || editor.edit("", "text/plain");
    view! {
        <section class="value" data-testid="multi-pane" aria-labelledby="value-key">
            <h2 class="value-key mono" id="value-key" tabindex="-1"><bdi>{invisible::visible(key)}</bdi></h2>
            <Line testid="multi-summary" role="status" text=summary />
            <Line class="hint" testid="why-off" text=move || editor.refusal.get().unwrap_or_default() />
            <ProblemBox text=editor.problem />
            <LoadStatus loaders=vec![*loader] />
            <div class="multi-values">{move || values.get().unwrap_or_default().into_iter().map(card).collect_view()}</div>
            <Show when=move || has_draft.get()>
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
                <MultiQuestion editor />
            </Show>
        </section>
    }
}

#[component]
fn ValueCard(editor: MultiEditor, value: MultiValue) -> impl IntoView {
    let bytes = multi_bytes(&value);
    let MultiValue {
        value: text,
        content_type,
        written_ms,
        ..
    } = value;
    let facts = format!("{}, {content_type}, written ", size(bytes.len() as u64));
    let masked = Signal::stored(secret::masked(&editor.key.read_value(), &bytes));
    let content = (bytes, content_type.clone());
    let (is_binary, original) = (text.is_none(), text.clone().unwrap_or_default());
    let note = invisible::note(&original);
    let off = Signal::derive(move || {
        let draft = editor.draft().filter(MultiDraft::is_changed);
        editor
            .off
            .get()
            .or_else(|| draft.map(|_| "Save or discard your changes first.".to_owned()))
    });
    let is_only = move || {
        editor
            .shown
            .read()
            .as_ref()
            .is_some_and(|shown| shown.values.len() < 2)
    };
    view! {
        <div class="multi-value" data-testid="multi-value">
            <SecretGate masked>
                <pre class="value-hex" tabindex="0" role="group" aria-label="Value">{text.clone().unwrap_or("(binary)".to_owned())}</pre>
            </SecretGate>
            <p class="hint">{facts} <Age moment_ms=written_ms /> ". " {note}</p>
            <div class="value-actions">
                <Button label="Keep this" testid="multi-keep" hidden=is_only off on_click=move || editor.write(Some(content.clone())) />
                <Button label="Edit" testid="multi-edit" hidden=is_binary off on_click=move || editor.edit(&original, &content_type) />
            </div>
        </div>
    }
}

#[component]
fn DraftForm(editor: MultiEditor) -> impl IntoView {
    let save = move || {
        if editor.syntax_loss().is_some() {
            editor.is_asking.set(true);
        } else {
            editor.save();
        }
    };
    let typed = move |event: web_sys::Event| {
        let draft = untrack(|| editor.draft());
        let typed = event_target_value(&event);
        editor.keep(
            &editor.key.get_value(),
            draft.map(|draft| MultiDraft { typed, ..draft }),
        );
    };
    view! {
        <label class="field">
            <span class="label">"New value. It replaces the values above."</span>
            <textarea
                class="mono"
                data-testid="multi-editor"
                aria-describedby="multi-tab-hint"
                rows="8"
                spellcheck="false"
                autocapitalize="off"
                on:keydown=indent_by_key
                on:blur=move |event| capture_tab(&event)
                on:pointerdown=move |event| capture_tab(&event)
                readonly=move || editor.is_busy.get()
                prop:value=move || editor.draft().map(|draft| draft.typed).unwrap_or_default()
                on:input=typed
            ></textarea>
        </label>
        <Line class="hint" id="multi-tab-hint" testid="tab-hint" text=move || editor.draft().map_or("", |draft| indentation::hint(&draft.typed)) />
        <div class="value-actions">
            <Button class="primary" label="Save" testid="multi-save" off=editor.off on_click=save />
            <Button label="Discard changes" on_click=move || editor.keep(&editor.key.get_value(), None) />
        </div>
    }
}

#[component]
fn MultiQuestion(editor: MultiEditor) -> impl IntoView {
    let close = move || editor.is_asking.set(false);
    let (label, body) = if let Some(fault) = editor.syntax_loss() {
        ("Save anyway", syntax_warning(fault))
    } else {
        let text = "The values shown are deleted, and multi-master keys have no history.";
        (
            "Delete key",
            warning(
                "Delete this key?",
                text.to_owned(),
                "A value written meanwhile stays.",
            ),
        )
    };
    let is_save = untrack(|| editor.draft()).is_some();
    let confirm = move || {
        if is_save {
            editor.save()
        } else {
            editor.write(None)
        }
    };
    view! {
        <Dialog label="Please confirm" on_close=close>
            {body}
            <div class="dialog-actions">
                <Button label="Cancel" on_click=close />
                <Button class="danger-button" label testid="confirm" off=editor.off on_click=confirm />
            </div>
        </Dialog>
    }
}

impl MultiEditor {
    fn new(key: &str) -> Self {
        let (live, name, is_busy) = (
            Live::from_context(),
            StoredValue::new(key.to_owned()),
            RwSignal::new(false),
        );
        let refusal = move || {
            let is_read_only = live.status.get().is_some_and(|status| status.read_only);
            let is_off = is_read_only || live.connection.get() != StreamStatus::Live;
            let denied = Login::of_tab().lacks(Permission::Write(&name.read_value()));
            denied.or_else(|| live.writes_off.get().filter(|_| is_off))
        };
        let editor = Self {
            key: name,
            drafts: expect_context(),
            shown: RwSignal::new(None),
            is_asking: RwSignal::new(false),
            is_busy,
            problem: RwSignal::default(),
            refusal: Signal::derive(refusal),
            off: Signal::derive(move || refusal().or_else(|| is_busy.get().then(String::new))),
        };
        editor.drafts.multi.write().retain(MultiDraft::is_changed);
        editor
            .shown
            .set(untrack(|| editor.draft()).map(|draft| draft.seen));
        editor
    }

    fn draft(self) -> Option<MultiDraft> {
        let (key, all) = (self.key.try_get_value()?, self.drafts.multi.read());
        all.iter().find(|draft| draft.seen.key == key).cloned()
    }

    /// Replaces or ends a key's draft, also after the pane was closed.
    fn keep(self, key: &str, draft: Option<MultiDraft>) {
        let mut all = self.drafts.multi.write();
        all.retain(|other| other.seen.key != key);
        all.extend(draft);
    }

    fn edit(self, original: &str, content_type: &str) {
        let draft = self.shown.get_untracked().map(|seen| MultiDraft {
            seen,
            original: original.to_owned(),
            content_type: content_type.to_owned(),
            typed: line_ends::shown(original),
        });
        self.keep(&self.key.get_value(), draft);
        after(0, || {
            focus("[data-testid=multi-editor]");
        });
    }

    fn syntax_loss(self) -> Option<SyntaxLoss> {
        let draft = untrack(|| self.draft())?;
        let old = KeyRecord::new(
            draft.original.into(),
            draft.content_type,
            RecordStamps::default(),
        );
        SyntaxLoss::of(&draft.seen.key, Some(&old), Some(&draft.typed))
    }

    fn save(self) {
        if let Some(draft) = untrack(|| self.draft()) {
            let text = line_ends::written(&draft.typed, &draft.original);
            self.write(Some((text.into_bytes(), draft.content_type)));
        }
    }

    /// Replaces the values shown by one value, or deletes them.
    fn write(self, content: Option<(Vec<u8>, String)>) {
        let Some(MultiKey {
            key,
            context,
            values,
        }) = self.shown.get_untracked()
        else {
            return;
        };
        self.is_busy.set(true);
        self.problem.set(UserMessage::default());
        let saved = content.as_ref().map(|(bytes, _)| bytes.clone());
        self.drafts.scope.spawn(async move {
            match multi::write(&key, context, content).await {
                Ok(context) => {
                    if let Some(saved) = saved {
                        let done = UndoableSave::Multi {
                            key: key.clone(),
                            context,
                            saved,
                            replaced: values,
                        };
                        done.offer("Saved.".into());
                    } else {
                        toast("Deleted.");
                    }
                    self.keep(&key, None);
                    self.is_asking.try_set(false);
                    // The next write needs the new context, so the controls stay off until it is read.
                    if let Ok(found) = multi::key(&key).await {
                        self.shown.try_set(Some(found));
                    }
                }
                Err(why) if self.problem.is_disposed() => {
                    toast(why.message().prefixed(&format!("Writing {key}: ")))
                }
                Err(why) if why.may_be_applied() => {
                    let advice = match multi::key(&key).await {
                        Ok(found) => {
                            self.shown.try_set(Some(found));
                            " The values below were read again: check whether yours is among them."
                        }
                        Err(_) => "",
                    };
                    self.problem.try_set(why.message().suffixed(advice));
                }
                Err(why) => self.problem.set(why.message()),
            }
            self.is_asking.try_set(false);
            self.is_busy.try_set(false);
        });
    }
}
