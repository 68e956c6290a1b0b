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
    browser::{after, focus},
    model::{
        connection::StreamStatus,
        failure::UserMessage,
        invisible,
        text::size,
        value::{
            indentation, line_ends,
            record::{KeyRecord, RecordStamps},
            secret,
            syntax::{self, SyntaxLoss, SyntaxRule},
        },
    },
    pages::keys::{
        path::Breadcrumb,
        value::{
            focus::keep_focus,
            foot::{TAB_HINT, UnsavedMark},
            forms::{FormDrafts, MultiDraft},
            if_readable,
            questions::{syntax_warning, warning},
            showing::SHOW_FIRST,
            takes_save_key,
            text_area::TextArea,
            undo::{UndoableSave, multi_bytes},
        },
    },
    parts::{
        Age, Button, CopyButton, Dialog, EditorFocus, Line, LoadStatus, Menu, ProblemBox,
        SecretSwitch, coloured, toast,
    },
};

/// The shortest pause between two reads, milliseconds.
const PAUSE_MS: u32 = 250;
const SAVE_FIRST: &str = "Save or discard your changes first.";

/// The state of the pane.
#[derive(Clone, Copy)]
struct MultiEditor {
    key: StoredValue<String>,
    drafts: FormDrafts,
    shown: RwSignal<Option<MultiKey>>,
    is_secret_shown: RwSignal<bool>,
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
    let is_loaded = move || editor.shown.read().is_some();
    EditorFocus::from_context().serve(key.to_owned(), Box::new(is_loaded));
    let is_changed = Memo::new(move |_| editor.draft().is_some_and(|it| it.is_changed()));
    let press = move |event: web_sys::KeyboardEvent| {
        if takes_save_key(&event)
            && editor.off.get_untracked().is_none()
            && !editor.is_asking.get_untracked()
        {
            editor.check_and_save();
        }
    };
    view! {
        <section class="pane value" data-testid="multi-pane" aria-labelledby="value-key" data-unsaved=move || is_changed.get() on:keydown=press>
            <header class="pane-head">
                <Breadcrumb id=key testid="value-key" is_multi=true />
                <UnsavedMark is_shown=is_changed />
                <div class="toolbar push"><MultiMenu editor /></div>
            </header>
            <div class="value-fill multi-body">
                <ProblemBox text=editor.problem />
                <LoadStatus loaders=vec![*loader] />
                <Values editor has_draft />
                <Line class="hint" testid="why-off" text=move || editor.refusal.get().unwrap_or_default() />
            </div>
            <footer class="pane-foot" hidden=move || !has_draft.get()>
                <Line class="value-status" text=move || editor.replaced() />
                <Line class="value-hint" id=TAB_HINT testid="tab-hint" text=move || editor.draft().map_or("", |draft| indentation::hint(&draft.typed)) />
                <div class="value-actions">
                    <Button class="primary" label="Save" testid="multi-save" off=editor.off on_click=move || editor.check_and_save() />
                    <Button class="quiet-button" label="Discard" testid="multi-discard" on_click=move || editor.keep(&editor.key.get_value(), None) />
                </div>
            </footer>
            <Show when=move || editor.is_asking.get()>
                <MultiQuestion editor />
            </Show>
        </section>
    }
}

#[component]
fn MultiMenu(editor: MultiEditor) -> impl IntoView {
    // Of several values, this is the one that reads return.
    let text = Signal::derive(move || match editor.draft() {
        Some(draft) => Some(line_ends::written(&draft.typed, &draft.original)),
        None => editor.shown.read().as_ref()?.values.first()?.value.clone(),
    });
    let has_text = Memo::new(move |_| editor.draft().is_some() || text.read().is_some());
    let off = move || {
        editor
            .off
            .get()
            .or_else(|| editor.draft().map(|_| SAVE_FIRST.to_owned()))
    };
    view! {
        <Menu label="More" testid="key-menu">
            {move || has_text.get().then(|| view! { <CopyButton label="Copy value" testid="copy-value" text=move || text.get().unwrap_or_default() /> }.into_any())}
            <CopyButton label="Copy link" testid="copy-link" text=|| window().location().href().unwrap_or_default() />
            <hr hidden=move || editor.count() == 0 />
            <Button class="danger" label="Delete key…" testid="multi-delete" hidden=move || editor.count() == 0 off on_click=move || editor.is_asking.set(true) />
        </Menu>
    }
    .into_any()
}

/// The values, and below them the field of a draft. The field takes the place of a single value.
#[component]
fn Values(editor: MultiEditor, has_draft: Memo<bool>) -> impl IntoView {
    let values = Memo::new(move |_| editor.shown.get().map(|shown| shown.values));
    let summary = move || match values.read().as_ref().map(Vec::len) {
        None | Some(1) => String::new(),
        Some(0) => "This key does not exist.".to_owned(),
        Some(count) => format!(
            "Conflict: {count} values were written at the same time. Reads return the first."
        ),
    };
    let is_secret = move |bytes: &[u8]| secret::is_secret(&editor.key.read_value(), bytes);
    let old = editor.edited();
    let has_secret = Memo::new(move |_| {
        // A value that was read after a failed write may have replaced the one that is edited.
        let is_edited = old
            .read()
            .as_ref()
            .is_some_and(|it| !it.0.is_empty() && is_secret(it.0.as_bytes()));
        is_edited
            || values
                .read()
                .iter()
                .flatten()
                .any(|it| is_secret(&multi_bytes(it)))
    });
    let is_hidden = Memo::new(move |_| has_secret.get() && !editor.is_secret_shown.get());
    let is_editing = Memo::new(move |_| has_draft.get() && !is_hidden.get());
    let card = move |value| view! { <ValueCard editor value is_hidden /> };
    view! {
        <Line testid="multi-summary" role="status" text=summary />
        <Button
            label="Create key"
            testid="multi-create"
            hidden=move || has_draft.get() || !values.read().as_ref().is_some_and(Vec::is_empty)
            off=editor.off
            on_click=move || editor.edit("", "")
        />
        {move || has_secret.get().then(|| view! { <SecretSwitch is_shown=editor.is_secret_shown hint=SHOW_FIRST /> }.into_any())}
        <div class="multi-values" hidden=move || editor.count() == 0 || (is_editing.get() && editor.is_only_value_edited())>
            {move || values.get().unwrap_or_default().into_iter().map(card).collect_view()}
        </div>
        {move || is_editing.get().then(|| untrack(|| draft_field(editor)))}
    }
    .into_any()
}

#[component]
fn ValueCard(editor: MultiEditor, value: MultiValue, is_hidden: Memo<bool>) -> impl IntoView {
    let bytes = multi_bytes(&value);
    let MultiValue {
        value: text,
        content_type,
        written_ms,
        ..
    } = value;
    let facts = format!("{}, {content_type}, written ", size(bytes.len() as u64));
    let masked = secret::masked(&editor.key.read_value(), &bytes);
    let content = (bytes, content_type.clone());
    let (is_binary, original) = (text.is_none(), text.clone().unwrap_or_default());
    let format = SyntaxRule::of(
        &editor.key.read_value(),
        Some(&record(&original, &content_type)),
    )
    .format;
    let note = invisible::note(&original);
    let body = move || {
        let mask = masked.as_deref().filter(|_| is_hidden.get());
        let text = mask.or(text.as_deref()).unwrap_or("(binary)");
        coloured(text, format)
    };
    let off = Signal::derive(move || {
        let draft = editor.draft().filter(MultiDraft::is_changed);
        editor
            .off
            .get()
            .or_else(|| draft.map(|_| SAVE_FIRST.to_owned()))
    });
    let cannot_edit = move || {
        off.get()
            .or_else(|| is_hidden.get().then(|| SHOW_FIRST.to_owned()))
    };
    view! {
        <div class="multi-value" data-testid="multi-value">
            <pre class="value-hex" tabindex="0" role="group" aria-label="Value">{body}</pre>
            <div class="toolbar">
                <p class="hint">{facts} <Age moment_ms=written_ms /> ". " {note}</p>
                <Button label="Keep this" testid="multi-keep" hidden=move || { editor.count() < 2 } off on_click=move || editor.write(Some(content.clone())) />
                <Button label="Edit" testid="multi-edit" hidden=is_binary off=cannot_edit on_click=move || editor.edit(&original, &content_type) />
            </div>
        </div>
    }
    .into_any()
}

fn draft_field(editor: MultiEditor) -> AnyView {
    let typed = move |typed: String| {
        let draft = untrack(|| editor.draft());
        editor.keep(
            &editor.key.get_value(),
            draft.map(|draft| MultiDraft { typed, ..draft }),
        );
    };
    let text = Memo::new(move |_| editor.draft().map(|draft| draft.typed).unwrap_or_default());
    let old = editor.edited();
    let rule = Memo::new(move |_| {
        let old = old.read().as_ref().map(|(text, kind)| record(text, kind));
        SyntaxRule::of(&editor.key.read_value(), old.as_ref())
    });
    view! { <TextArea text rule label="New value".to_owned() testid="multi-editor" hint=TAB_HINT is_read_only=editor.is_busy on_input=typed /> }
        .into_any()
}

fn record(text: &str, content_type: &str) -> KeyRecord {
    KeyRecord::new(
        text.into(),
        content_type.to_owned(),
        RecordStamps::default(),
    )
}

#[component]
fn MultiQuestion(editor: MultiEditor) -> impl IntoView {
    let close = move || editor.is_asking.set(false);
    let (label, body) = if let Some(fault) = editor.syntax_loss() {
        let is_secret = |it: MultiDraft| {
            !it.original.is_empty() && secret::is_secret(&it.seen.key, it.original.as_bytes())
        };
        let is_hidden =
            untrack(|| !editor.is_secret_shown.get() && editor.draft().is_some_and(is_secret));
        ("Save anyway", syntax_warning(fault, is_hidden))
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
            is_secret_shown: RwSignal::new(false),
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

    /// Follows the text and the content type that the draft began with, but not each keystroke.
    fn edited(self) -> Memo<Option<(String, String)>> {
        Memo::new(move |_| self.draft().map(|it| (it.original, it.content_type)))
    }

    /// Returns the number of values that are shown.
    fn count(self) -> usize {
        self.shown.read().as_ref().map_or(0, |it| it.values.len())
    }

    fn is_only_value_edited(self) -> bool {
        let is_seen = |draft: MultiDraft| Some(draft.seen) == self.shown.get();
        self.count() == 1 && self.draft().is_some_and(is_seen)
    }

    /// Says what a save replaces, if that is more than one value.
    fn replaced(self) -> String {
        match self.count() {
            0 | 1 => String::new(),
            count => format!("Saving replaces the {count} values above."),
        }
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
        let old = record(&draft.original, &draft.content_type);
        SyntaxLoss::of(&draft.seen.key, Some(&old), Some(&draft.typed))
    }

    /// Saves the draft, but asks first if it would break JSON or YAML.
    fn check_and_save(self) {
        if self.syntax_loss().is_some() {
            self.is_asking.set(true);
        } else {
            self.save();
        }
    }

    fn save(self) {
        if let Some(draft) = untrack(|| self.draft()) {
            let text = line_ends::written(&draft.typed, &draft.original);
            let content_type = match draft.content_type.as_str() {
                "" => syntax::content_type(&draft.seen.key, &text).to_owned(),
                _ => draft.content_type,
            };
            self.write(Some((text.into_bytes(), content_type)));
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
