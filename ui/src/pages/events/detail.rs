//! An expanded row: what has changed, and the way back. Events carry no values, so the old and the
//! new value are fetched when the row is expanded.

use std::{rc::Rc, sync::Arc};

use conclave_shared::api::{access::Permission, events::KeyChange};
use leptos::prelude::*;

use crate::{
    api::{Login, undo::undo, values},
    browser::{spawn_apart, time_of},
    model::{
        events::{
            row::{EventRow, describe},
            undo::{UndoStep, UndoTally},
        },
        failure::ApiError,
        key_id,
        keys::erase::counted,
        news::LiveEvent,
        text::{count, size},
        value::binary,
    },
    parts::{Button, Diff, Line, Toasts, WhyOff},
};

/// Maximum value size to diff, bytes. For larger values only the size is shown.
const LONGEST: usize = 64 << 10;
/// Maximum number of events listed for one revision.
const LISTED: usize = 100;

#[component]
pub(super) fn Detail(row: Arc<EventRow>) -> impl IntoView {
    let steps: Vec<UndoStep> = row.events.iter().filter_map(UndoStep::of).collect();
    let node = match &row.events[0] {
        LiveEvent::Key(_, change) if change.client.is_some() => {
            format!(", through {}", change.origin)
        }
        LiveEvent::Lock(change) => format!(", session {} through {}", change.session, change.node),
        _ => String::new(),
    };
    let by = Some(row.by())
        .filter(|by| !by.is_empty())
        .map(|by| format!(", {by}"));
    let facts = time_of(row.time_ms) + &by.unwrap_or_default() + &node;
    let body = match &row.events[..] {
        [LiveEvent::Key(_, change)] => view! { <ValueChange change=change.clone() /> }.into_any(),
        events => {
            let line = |event: &LiveEvent| {
                format!(
                    "{} {} {}\n",
                    event.kind(),
                    event.name().unwrap_or_default(),
                    describe(event)
                )
            };
            let mut text: String = events.iter().take(LISTED).map(line).collect();
            if events.len() > LISTED {
                text += &count(
                    (events.len() - LISTED) as u64,
                    "more change",
                    "more changes",
                );
            }
            view! { <pre class="ev-list">{text}</pre> }.into_any()
        }
    };
    view! {
        <div class="ev-more" data-testid="event-detail" tabindex="0" role="group" aria-label="Details">
            <Line class="hint" text=facts />
            {(!steps.is_empty()).then(|| view! { <Restore steps /> })}
            {body}
        </div>
    }
}

#[component]
fn ValueChange(change: KeyChange) -> impl IntoView {
    let texts = LocalResource::new(move || {
        let change = change.clone();
        async move {
            let key = key_id::of_change(&change);
            let before =
                text_at(&key, change.previous_revision.map(|_| change.revision - 1)).await?;
            let after = text_at(&key, change.bytes.map(|_| change.revision)).await?;
            Ok::<_, ApiError>((before, after))
        }
    });
    move || {
        match texts.get() {
        Some(Ok((old, new))) => view! { <Diff old new /> }.into_any(),
        Some(Err(why)) => view! { <Line class="quiet" text=format!("Could not load the old and new value. {why}") /> }.into_any(),
        None => view! { <Line class="waiting" text="Loading values…" /> }.into_any(),
    }
    }
}

/// Reads a key's value at a revision; empty without a revision. A Kubernetes object yields its
/// fields. Other binary values and oversized ones yield a placeholder.
async fn text_at(key: &str, revision: Option<u64>) -> Result<String, ApiError> {
    let Some(revision) = revision else {
        return Ok(String::new());
    };
    let record = values::earlier(key, revision).await?;
    let bytes = size(record.bytes.len() as u64);
    let text = record.text().map(str::to_owned);
    Ok(match text.or_else(|| binary::fields(&record.bytes)) {
        Some(text) if text.len() <= LONGEST => text,
        Some(_) => format!("({bytes}, too long to compare here)"),
        None => format!("(binary, {bytes})"),
    })
}

/// The button that undoes a revision. The undo goes on if the row is closed, and ends in a toast.
#[component]
fn Restore(steps: Vec<UndoStep>) -> impl IntoView {
    let (label, hint) = match steps.len() as u64 {
        1 => (
            "Restore the value before this".to_owned(),
            "A restored value has no TTL or lease.",
        ),
        keys => (
            format!("Restore the values of {} before this", counted(keys)),
            "The keys are restored one by one, without TTLs or leases. Keys that were written since are skipped.",
        ),
    };
    let (steps, progress) = (StoredValue::new(steps), RwSignal::new(None::<String>));
    let denied = Memo::new(move |_| {
        steps
            .read_value()
            .iter()
            .find_map(|step| Login::of_tab().lacks(Permission::Write(&step.key)))
    });
    let toasts = Toasts::from_context();
    let is_running = RwSignal::new(false);
    let run = move || {
        is_running.set(true);
        let steps = steps.get_value();
        spawn_apart(async move {
            let report = move |tally: &UndoTally| drop(progress.try_set(Some(tally.sentence())));
            toasts.show(undo(steps, Rc::new(report)).await.sentence(), None);
            is_running.try_set(false);
        });
    };
    view! {
        <div class="toolbar">
            <Button
                label
                testid="event-restore"
                writes=true
                off=move || denied.get().or_else(|| is_running.get().then(String::new))
                on_click=run
            />
            <Line class="hint" testid="restore-said" text=move || progress.get().unwrap_or(hint.to_owned()) />
            <WhyOff denied />
        </div>
    }
}
