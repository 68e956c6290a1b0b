//! The value pane's dialogs: confirmations, and the change of the TTL.

use std::sync::Arc;

use leptos::prelude::*;

use super::{editors::KeyEditor, showing::ValueView, write};
use crate::{
    model::{
        key_id,
        keys::name::ttl_seconds,
        text::{grouped, size},
        value::{record::KeyRecord, syntax::SyntaxLoss},
    },
    parts::{Button, Dialog, Fact, Field, Line},
};

/// What the pane asks. A write stays conditional on the revision at the time of the question,
/// which is `over` or that of the record.
#[derive(Debug, Clone)]
pub(super) enum PaneQuestion {
    Delete(Arc<KeyRecord>),
    InvalidSyntax { over: u64, fault: SyntaxLoss },
    Ttl(Arc<KeyRecord>),
}

pub(super) fn dialog(shown: ValueView, question: PaneQuestion) -> AnyView {
    let work = shown.work;
    let (label, class, body, run): (_, _, _, Arc<dyn Fn() + Send + Sync>) = match question {
        PaneQuestion::Ttl(record) => return ttl_dialog(work, record),
        PaneQuestion::Delete(record) => (
            "Delete key",
            "danger-button",
            deletion(&work.key(), &record),
            Arc::new(move || write::delete(work, Arc::clone(&record))),
        ),
        PaneQuestion::InvalidSyntax { over, fault } => (
            "Save anyway",
            "primary",
            syntax_warning(fault, untrack(|| shown.is_hidden())),
            Arc::new(move || write::save_unchecked(work, over)),
        ),
    };
    let close = move || work.question.set(None);
    let confirm = move || {
        close();
        work.signed(Arc::clone(&run));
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
    .into_any()
}

/// The text of a confirmation.
pub(in crate::pages::keys) fn warning(
    title: &'static str,
    text: String,
    note: &'static str,
) -> AnyView {
    view! { <h2>{title}</h2> <Line text /> <Line class="quiet" text=note /> }.into_any()
}

/// Of a value that is hidden, it gives only the fault's position: the message may quote the value.
pub(in crate::pages::keys) fn syntax_warning(fault: SyntaxLoss, is_hidden: bool) -> AnyView {
    let (title, text, note) = match fault {
        SyntaxLoss::Json(text) => (
            "This is not valid JSON",
            text,
            "Programs that read this key as JSON may break.",
        ),
        SyntaxLoss::Yaml(text) => (
            "This is not valid YAML",
            text,
            "Programs that read this key as YAML may break.",
        ),
        SyntaxLoss::Toml(text) => (
            "This is not valid TOML",
            text,
            "Programs that read this key as TOML may break.",
        ),
    };
    match text.split_once(':').filter(|_| is_hidden) {
        Some((position, _)) => warning(
            title,
            format!("{position}. Show the secret to see the fault."),
            note,
        ),
        None => warning(title, text, note),
    }
}

fn deletion(key: &str, record: &KeyRecord) -> AnyView {
    view! {
        <h2>"Delete this key?"</h2>
        <dl class="value-asked">
            <Fact label="Key" class="mono" value=key_id::label(key) />
            <Fact label="Revision" class="mono" value=grouped(record.revision) />
            <Fact label="Size" class="mono" value=size(record.bytes.len() as u64) />
        </dl>
        <Line class="quiet" text="If somebody changes it first, nothing is deleted. You can undo for 10 seconds." />
    }
    .into_any()
}

fn ttl_dialog(work: KeyEditor, record: Arc<KeyRecord>) -> AnyView {
    let [typed, problem]: [RwSignal<String>; 2] = Default::default();
    let (close, is_permanent) = (move || work.question.set(None), record.ttl_ms.is_none());
    let set = move |ttl_ms| {
        close();
        let record = Arc::clone(&record);
        work.signed(Arc::new(move || write::set_ttl(work, &record, ttl_ms)));
    };
    let remove = set.clone();
    let submit = move |event: web_sys::SubmitEvent| {
        event.prevent_default();
        match ttl_seconds(&typed.get_untracked()) {
            Ok(seconds) => set(Some(seconds * 1_000)),
            Err(why) => problem.set(why),
        }
    };
    let off = Signal::derive(move || work.write_off());
    view! {
        <Dialog label="Change TTL" on_close=close>
            <form novalidate on:submit=submit>
                <h2>"Change TTL"</h2>
                <Field
                    label="Expires after"
                    testid="ttl-field"
                    placeholder="such as 90s, 10m, 2h or 1d"
                    described_by="ttl-problem"
                    invalid=move || !problem.read().is_empty()
                    value=typed
                />
                <Line class="danger" id="ttl-problem" testid="ttl-problem" role="status" text=problem />
                <Line class="quiet" text="The time counts from now. The stored value stays, and gets a new revision." />
                <div class="dialog-actions">
                    <Button label="Cancel" on_click=close />
                    <Button label="Remove TTL" testid="ttl-remove" hidden=is_permanent writes=true off on_click=move || remove(None) />
                    <Button label="Set TTL" class="primary" testid="ttl-set" writes=true off />
                </div>
            </form>
        </Dialog>
    }
    .into_any()
}
