//! An expanded row: its whole revision whatever the filter, and the way back.

use std::sync::Arc;

use conclave_shared::api::access::Permission;
use leptos::{html, prelude::*};
use leptos_use_element_size::use_element_size;

use super::Choice;
use crate::{
    api::{
        LiveResource, Login,
        plans::{PlanJob, Plans},
    },
    browser::time_of,
    model::{
        events::row::{EventRow, describe, verb_of},
        failure::UserMessage,
        invisible::visible,
        news::LiveEvent,
        plan::{ChangedKey, MAX_LISTED_KEYS, counted},
        text::{count, grouped},
    },
    parts::{Button, ChangeDiff, KeyChanges, Line, MessageLine, WhyOff},
};

#[component]
pub(super) fn Detail(choice: Choice, row: Arc<EventRow>) -> impl IntoView {
    let frame = NodeRef::<html::Div>::new();
    let height = use_element_size(frame).height;
    Effect::new(move || {
        height.track();
        if let Some(frame) = frame.get() {
            choice.detail_height.set(frame.offset_height().into());
        }
    });
    // A row that is scrolled back into the document must not move the list while it loads.
    let least = format!("{}px", choice.detail_height.get_untracked());
    let filtered = row.clone();
    let whole = LiveResource::of(String::new(), async move |_, _| {
        choice.feed.whole_revision(filtered.clone()).await
    });
    let body = move || match (whole.get(), whole.failure()) {
        (Some(whole), _) => {
            let note = match whole.events.len().saturating_sub(row.events.len()) as u64 {
                0 => String::new(),
                more => format!(
                    "This revision includes {} outside the filter.",
                    count(more, "change", "changes")
                ),
            };
            untrack(|| revision(&whole, note.into()))
        }
        (None, Some(why)) => untrack(|| {
            revision(
                &row,
                why.message()
                    .prefixed("The filter may hide changes of this revision. "),
            )
        }),
        (None, None) => view! { <Line class="waiting" text="Loading the revision…" /> }.into_any(),
    };
    view! {
        <div node_ref=frame class="ev-more" style=("--least", least) data-testid="event-detail" tabindex="0" role="group" aria-label="Details">
            {body}
        </div>
    }
}

/// Gives a row's revision, its exact time, and the way on which it came.
fn facts(row: &EventRow) -> String {
    let mut facts = Vec::from_iter(row.revision().map(|it| format!("Revision {}", grouped(it))));
    facts.push(time_of(row.time_ms));
    facts.extend(Some(row.by()).filter(|by| !by.is_empty()));
    facts.extend(match &row.events[0] {
        LiveEvent::Key(_, change) if !change.origin.is_empty() => {
            Some(format!("through {}", change.origin))
        }
        LiveEvent::Lock(change) => Some(format!(
            "session {} through {}",
            change.session, change.node
        )),
        LiveEvent::Leader(change) => Some(format!("term {}", grouped(change.term))),
        _ => None,
    });
    facts.join(", ")
}

/// Describes an event that is not of a key, in whole lines.
fn lines(event: &LiveEvent) -> String {
    let words = describe(event);
    match event {
        LiveEvent::Lock(change) => {
            let (verb, name) = (verb_of(event), visible(&change.lock));
            let line = format!("{verb}: {name}, client {}, {words}", change.owner);
            format!("{}\n", line.trim_end_matches([',', ' ']))
        }
        LiveEvent::Member(change) => {
            let mut text = format!("{words}. The members after this change:\n");
            for member in &change.members {
                let vote = if member.voter { "voter" } else { "no vote" };
                text += &format!("{} at {}, {vote}\n", member.node, member.http);
            }
            text
        }
        _ => words,
    }
}

fn revision(row: &EventRow, note: UserMessage) -> AnyView {
    let (mut rows, mut total, mut others) = (Vec::new(), 0, String::new());
    for event in &row.events {
        if matches!(event, LiveEvent::Key(..)) {
            total += 1;
            if rows.len() < MAX_LISTED_KEYS {
                rows.extend(ChangedKey::of_event(event));
            }
        } else {
            others += &lines(event);
        }
    }
    let button = row
        .revision()
        .filter(|_| total > 0)
        .map(|it| restore(it, &rows, total));
    let keys = match &rows[..] {
        [one] if row.events.len() == 1 => view! { <ChangeDiff row=one.clone() /> }.into_any(),
        _ => view! { <KeyChanges rows total /> }.into_any(),
    };
    view! {
        <div class="toolbar">{button} <Line class="hint" text=facts(row) /></div>
        <MessageLine class="strong" testid="event-note" text=note />
        {keys}
        {(!others.is_empty()).then(|| view! { <Line class="ev-list" text=others /> })}
    }
    .into_any()
}

/// The button that opens the preview of a revision's rollback.
fn restore(revision: u64, rows: &[ChangedKey], total: u64) -> AnyView {
    let keys: Vec<String> = rows.iter().map(|row| row.id.clone()).collect();
    // The preview leaves out the keys that the token may not write.
    let denied = Memo::new(move |_| {
        let login = Login::of_tab();
        let may_write_some = keys.iter().any(|key| login.allows(Permission::Write(key)));
        login.lacks(Permission::Write(keys.first().filter(|_| !may_write_some)?))
    });
    let plans = Plans::from_context();
    view! {
        <Button
            label=format!("Restore {} to before this…", counted(total))
            testid="event-restore"
            writes=true
            off=denied
            on_click=move || plans.open(PlanJob::revision(revision))
        />
        <WhyOff denied />
    }
    .into_any()
}
