//! The value pane: one key's value, history and editor.
//!
//! `editors` keeps unsaved state and `write` changes the key. The rest are components: `facts`
//! (metadata and freshness), `bars` (notices), `editor`, `compare` (conflicts) and `history`.

mod bars;
mod compare;
mod editor;
mod editors;
mod facts;
mod history;
mod text_area;
mod write;

use conclave_shared::ReadLevel;
use leptos::prelude::*;
use web_sys::KeyboardEvent;

pub(in crate::pages) use editors::start;

use crate::{
    api::Live,
    model::{
        key_id,
        text::{grouped, size},
        value::{editing::KeyState, json, record::ValueKind},
    },
    parts::{Button, Dialog, Fact, Line, ViewState},
};
use editors::KeyEditor;

/// What the pane asks the user to confirm.
#[derive(Clone, Copy, PartialEq, Eq)]
enum PaneQuestion {
    Delete,
    InvalidJson,
}

/// The pane's key and open confirmation dialog.
#[derive(Clone, Copy)]
struct PaneState {
    work: KeyEditor,
    question: RwSignal<Option<PaneQuestion>>,
    /// Set once the user has agreed to save invalid JSON.
    is_json_given_up: StoredValue<bool>,
}

#[component]
pub(super) fn ValuePane(key: String) -> impl IntoView {
    let work = editors::open(&key);
    let pane = PaneState {
        work,
        question: RwSignal::new(None),
        is_json_given_up: StoredValue::new(false),
    };
    let level = ViewState::from_context().param("level");
    Effect::new(move || {
        let chosen = ReadLevel::ALL
            .into_iter()
            .find(|it| level.read().as_deref() == Some(it.as_str()));
        work.level.set_value(chosen);
        work.read();
    });
    let state = Memo::new(move |_| match work.state.read().found {
        KeyState::Loading => "loading",
        KeyState::Present(_) => "here",
        KeyState::Absent(_) => "absent",
        KeyState::Failed(_) => "failed",
    });
    let press = move |event: KeyboardEvent| {
        let is_save =
            (event.ctrl_key() || event.meta_key()) && event.key().eq_ignore_ascii_case("s");
        if is_save && !event.alt_key() && !event.shift_key() {
            event.prevent_default();
            pane.save();
        }
    };
    let note = move || match &work.state.read().found {
        KeyState::Absent(revision) => absent_note(&work.key(), *revision),
        _ => String::new(),
    };
    let is_compared = Memo::new(move |_| work.state.read().compared.is_some());
    let body = move || match is_compared.get() {
        true => view! { <compare::Compare work /> }.into_any(),
        false => view! { <editor::Editor pane /> }.into_any(),
    };
    view! {
        <section
            class="value"
            data-testid="value-pane"
            aria-labelledby="value-key"
            data-state=move || state.get()
            data-unsaved=move || work.state.read().draft.is_some()
            on:keydown=press
        >
            <facts::Head work />
            <bars::Bars work />
            <Line class="quiet" text=move || if state.get() == "loading" { "Loading value…" } else { "" } />
            <Show when=move || state.get() == "here">
                <facts::Facts work />
            </Show>
            <Show when=move || state.get() == "absent">
                <Line class="quiet" testid="value-absent" text=note />
            </Show>
            <Show when=move || matches!(state.get(), "here" | "absent")>
                {body}
                <history::VersionHistory work />
            </Show>
            {move || pane.question.get().map(|question| view! { <Confirmation pane question /> })}
        </section>
    }
}

fn absent_note(key: &str, revision: u64) -> String {
    let advice = key_id::why_not_editable(key).map_or(" Enter a value to create it.", |_| "");
    format!(
        "This key does not exist at revision {}.{advice}",
        grouped(revision)
    )
}

#[component]
fn Confirmation(pane: PaneState, question: PaneQuestion) -> impl IntoView {
    let (work, close) = (pane.work, move || pane.question.set(None));
    let state = work.state.get_untracked();
    let confirm = move || {
        close();
        match question {
            PaneQuestion::Delete => write::delete(work),
            PaneQuestion::InvalidJson => {
                pane.is_json_given_up.set_value(true);
                write::save(work);
            }
        }
    };
    let (label, class, body) = match question {
        PaneQuestion::Delete => {
            let (revision, bytes) = state
                .opened()
                .map_or((0, 0), |it| (it.revision, it.bytes.len()));
            let body = view! {
                <h2>"Delete this key?"</h2>
                <dl class="value-asked">
                    <Fact label="Key" class="mono" value=key_id::label(&work.key()) />
                    <Fact label="Revision" class="mono" value=grouped(revision) />
                    <Fact label="Size" class="mono" value=size(bytes as u64) />
                </dl>
                <p class="quiet">"If somebody changes it first, nothing is deleted. You can undo for 10 seconds."</p>
            };
            ("Delete key", "danger-button", body.into_any())
        }
        PaneQuestion::InvalidJson => {
            let fault = state.text().and_then(|text| json::check(text).err());
            let body = view! {
                <h2>"This is not valid JSON"</h2>
                <Line text=fault.as_ref().map(editor::position).unwrap_or_default() />
                <p class="quiet">"This key held valid JSON. Programs that read it may break."</p>
            };
            ("Save as text", "primary", body.into_any())
        }
    };
    view! {
        <Dialog label="Please confirm" on_close=close>
            {body}
            <div class="dialog-actions">
                <Button label="Cancel" on_click=close />
                <Button label class testid="confirm" writes=true off=move || work.write_off() on_click=confirm />
            </div>
        </Dialog>
    }
}

impl PaneState {
    /// Saves the draft, asking first if it would replace valid JSON with invalid JSON.
    fn save(self) {
        if Live::from_context().writes_off.read_untracked().is_some()
            || untrack(|| self.work.is_read_only())
        {
            return;
        }
        let loses_json = self.work.state.with_untracked(|state| {
            let was_json = state
                .opened()
                .is_some_and(|record| record.guess() == ValueKind::Json);
            let is_json = state.text().is_none_or(|text| json::check(text).is_ok());
            was_json && !is_json && state.draft.is_some()
        });
        if loses_json && !self.is_json_given_up.get_value() {
            self.question.set(Some(PaneQuestion::InvalidJson));
        } else {
            write::save(self.work);
        }
    }
}
