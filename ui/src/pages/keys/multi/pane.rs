//! One multi-master key: its values side by side, and the buttons that end a conflict.

use conclave_shared::{api::multi::MultiValue, plan::PlanValue};
use leptos::prelude::*;

use super::editor::{MultiEditor, record};
use crate::{
    api::{LiveResource, multi},
    model::{
        invisible,
        keys::name::name_doubt,
        text::size,
        value::{hex, indentation, line_ends, secret, syntax::SyntaxRule},
    },
    pages::keys::{
        path::Breadcrumb,
        value::{
            DiscardedDrafts,
            focus::keep_focus,
            foot::{TAB_HINT, UnsavedMark},
            forms::MultiDraft,
            if_readable,
            questions::{syntax_warning, warning},
            showing::SHOW_FIRST,
            takes_save_key,
            text_area::TextArea,
            undo::multi_bytes,
        },
    },
    parts::{
        Age, Button, CopyButton, Dialog, EditorFocus, Line, LoadStatus, Menu, ProblemBox,
        SecretSwitch, ValueDiff, coloured, hides_all_values,
    },
};

/// Bytes that are shown of a binary value.
const MAX_HEX_BYTES: usize = 256;
/// The shortest pause between two reads, milliseconds.
const MIN_PAUSE_MS: u32 = 250;
const SAVE_FIRST: &str = "Save or discard your changes first.";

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
    .with_pause(MIN_PAUSE_MS)
    .every(|_| super::CHECK_INTERVAL_MS)
    .on_signal(move || drop((hash.get(), is_deciding.get())));
    let has_secret = editor.has_secret();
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
            <DiscardedDrafts count=move || editor.discarded() is_busy=editor.is_busy on_restore=move || editor.fetch_back() on_delete=move || editor.delete_discarded() />
            <div class="value-fill multi-body">
                <ProblemBox text=editor.problem />
                <LoadStatus state=move || loader.state() retry=move || loader.refetch() />
                <Values editor has_draft has_secret />
                <Line class="hint" testid="why-off" text=move || editor.refusal.get().unwrap_or_default() />
            </div>
            <footer class="pane-foot" hidden=move || !has_draft.get()>
                <Line class="value-status" text=move || editor.replaced() />
                <Line class="value-hint" id=TAB_HINT testid="tab-hint" text=move || editor.draft().map_or("", |draft| indentation::hint(&draft.typed)) />
                <div class="value-actions" data-writes="">
                    <Button class="primary" label="Save" testid="multi-save" off=editor.off on_click=move || editor.check_and_save() />
                    <Button class="quiet-button" label="Discard" testid="multi-discard" on_click=move || editor.discard() />
                </div>
            </footer>
            <Show when=move || editor.is_asking.get()>
                <MultiQuestion editor has_secret />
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
fn Values(editor: MultiEditor, has_draft: Memo<bool>, has_secret: Memo<bool>) -> impl IntoView {
    let values = Memo::new(move |_| editor.shown.get().map(|shown| shown.values));
    let summary = move || match values.read().as_ref().map(Vec::len) {
        None | Some(1) => String::new(),
        Some(0) => {
            let doubt = name_doubt(&editor.key.read_value()).unwrap_or_default();
            format!("This key does not exist. {doubt}")
        }
        Some(count) => format!(
            "Conflict: {count} values were written at the same time. Reads return the first."
        ),
    };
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
        {move || values.get().filter(|_| !is_editing.get()).map(|it| differences(editor, &it))}
        {move || is_editing.get().then(|| untrack(|| draft_field(editor)))}
    }
    .into_any()
}

/// Shows how each further value of a conflict differs from the first.
fn differences(editor: MultiEditor, values: &[MultiValue]) -> Vec<AnyView> {
    let side = |at: usize| {
        Some(PlanValue {
            bytes: multi_bytes(&values[at]),
            content_type: values[at].content_type.clone(),
            ..PlanValue::default()
        })
    };
    let difference = |at: usize| {
        let (old, new) = (side(0), side(at));
        view! {
            <div class="value-page" data-testid="multi-difference">
                <h2>{format!("From value 1 to value {}", at + 1)}</h2>
                <ValueDiff id=editor.key.get_value() old new switch=editor.is_secret_shown />
            </div>
        }
        .into_any()
    };
    (1..values.len()).map(difference).collect()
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
    let hidden = secret::hidden(&bytes);
    let dump = hex::dump(&bytes[..MAX_HEX_BYTES.min(bytes.len())]);
    let content = (bytes, content_type.clone());
    let (is_binary, original) = (text.is_none(), text.clone().unwrap_or_default());
    let format = SyntaxRule::of(
        &editor.key.read_value(),
        Some(&record(&original, &content_type)),
    )
    .format;
    let note = invisible::note(&original);
    let body = move || {
        let mask = if hides_all_values() {
            Some(&hidden)
        } else {
            masked.as_ref()
        };
        match mask.filter(|_| is_hidden.get()).or(text.as_ref()) {
            Some(text) => coloured(text, format),
            None => coloured(&dump, None),
        }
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
            <div class="toolbar" data-writes="">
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

#[component]
fn MultiQuestion(editor: MultiEditor, has_secret: Memo<bool>) -> impl IntoView {
    let close = move || editor.is_asking.set(false);
    let (label, body) = if let Some(fault) = editor.syntax_loss() {
        let is_hidden = has_secret.get_untracked() && !editor.is_secret_shown.get_untracked();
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
            <div class="dialog-actions" data-writes="">
                <Button label="Cancel" on_click=close />
                <Button class="danger-button" label testid="confirm" off=editor.off on_click=confirm />
            </div>
        </Dialog>
    }
}
