//! Notices above the value: changes by others, write outcomes, and undo.

use leptos::prelude::*;

use super::{editors::KeyEditor, write};
use crate::{
    api::{Live, Loader},
    model::{
        load::LoadState,
        news::KeyEvent,
        text::{ago, grouped},
        value::editing::{EditState, KeyState, RemoteEdit, SaveState},
    },
    parts::{Button, Span, ViewState},
};

/// A notice, shown while `text` returns one. `ticking` follows the text and changes every second.
#[component]
fn Bar(
    tone: &'static str,
    testid: &'static str,
    #[prop(into)] text: Signal<Option<String>>,
    #[prop(optional, into)] ticking: Option<Signal<String>>,
    #[prop(optional)] children: Option<ChildrenFn>,
) -> impl IntoView {
    view! {
        <Show when=move || text.read().is_some()>
            <div class="value-bar" data-tone=tone data-testid=testid>
                <p>
                    <Span text=move || text.get().unwrap_or_default() />
                    {ticking.map(|text| view! { <Span ticks=true text /> })}
                </p>
                {children.as_ref().map(|children| children())}
            </div>
        </Show>
    }
}

#[component]
pub(super) fn Bars(work: KeyEditor, loader: Loader) -> impl IntoView {
    let level = ViewState::from_context().param("level");
    let of = move |text: fn(&EditState) -> Option<String>| {
        Signal::derive(move || text(&work.state.read()))
    };
    let writing = of(|state| match state.saving {
        SaveState::Sent => Some("Saving…".to_owned()),
        SaveState::Asking => Some("Checking whether this was saved…".to_owned()),
        SaveState::Retrying => {
            Some("Not saved yet: the cluster has no leader. Retrying…".to_owned())
        }
        _ => None,
    });
    let refused = of(|state| match &state.saving {
        SaveState::Refused(why) | SaveState::Unknown(why) => Some(why.clone()),
        _ => None,
    });
    let failed = of(|state| match &state.found {
        KeyState::Failed(why) => Some(format!("Could not load the value. {why}")),
        _ => None,
    });
    let outdated = move || {
        let has_result = work.state.read().has_result();
        let state = LoadState::of(has_result, loader.failure().as_ref()).or_old(loader.is_late());
        matches!(state, LoadState::Old(_)).then(|| state.note().to_string())
    };
    let unconfirmed = move || {
        let is_copy = work
            .state
            .read()
            .opened()
            .is_some_and(|record| record.copy_age.is_some());
        (is_copy && level.read().is_none())
            .then(|| "Unconfirmed local copy: no leader has answered.".to_owned())
    };
    let is_known = move || !matches!(work.state.read().saving, SaveState::Unknown(_));
    view! {
        <div class="value-bars">
            <div role="status">
                <Bar tone="plain" testid="value-writing" text=writing />
                <ChangeBars work />
                <Bar tone="warn" testid="value-copy" text=unconfirmed />
                <Bar tone="warn" testid="value-outdated" text=outdated>
                    <Button label="Try again" on_click=move || work.read() />
                </Bar>
                <UndoBars work />
            </div>
            <div role="alert">
                <Bar tone="danger" testid="value-refused" text=refused>
                    <Button label="Check the key" hidden=is_known on_click=move || write::look(work) />
                </Bar>
                <Bar tone="danger" testid="value-failed" text=failed>
                    <Button label="Try again" on_click=move || work.read() />
                </Bar>
            </div>
        </div>
    }
}

/// The notices that offer to undo a deletion, or the discarding of a draft.
#[component]
fn UndoBars(work: KeyEditor) -> impl IntoView {
    let now = Live::from_context().now;
    let of = move |text: fn(&EditState) -> Option<String>| {
        Signal::derive(move || text(&work.state.read()))
    };
    let left = move || {
        now.track();
        let until = work
            .state
            .read()
            .deleted
            .as_ref()
            .map_or(0, |deleted| deleted.until_ms);
        format!(
            "{} s.",
            until.saturating_sub(write::clock()).div_ceil(1_000)
        )
    };
    let deleted = of(|state| {
        state
            .deleted
            .as_ref()
            .map(|_| "Deleted. You can undo this for ".to_owned())
    });
    view! {
                <Bar tone="warn" testid="value-deleted" text=deleted ticking=left>
                    <Button label="Undo" testid="undo-delete" writes=true off=move || work.write_off() on_click=move || write::undo(work) />
                </Bar>
                <DiscardedDrafts
                    count=move || work.state.read().dropped.len()
                    is_busy=move || work.state.read().is_writing()
                    on_restore=move || work.update(EditState::fetch_back)
                    on_delete=move || work.update(|state| state.dropped.clear())
                />
    }
}

/// The notice of a key's discarded drafts.
#[component]
pub(in crate::pages::keys) fn DiscardedDrafts(
    #[prop(into)] count: Signal<usize>,
    #[prop(into)] is_busy: Signal<bool>,
    #[prop(into)] on_restore: Callback<()>,
    #[prop(into)] on_delete: Callback<()>,
) -> impl IntoView {
    let text = move || match count.get() {
        0 => None,
        1 => Some("A discarded draft is kept.".to_owned()),
        drafts => Some(format!(
            "{drafts} discarded drafts are kept. Restore goes through them, the newest first."
        )),
    };
    view! {
        <Bar tone="plain" testid="value-dropped" text>
            <Button label="Restore" testid="fetch-back" off=move || is_busy.get().then(String::new) on_click=on_restore />
            <Button label=move || if count.get() == 1 { "Delete draft" } else { "Delete drafts" } class="quiet-button" testid="draft-delete" on_click=on_delete />
        </Bar>
    }
    .into_any()
}

/// The notices of a change after the key was opened, with and without a draft.
#[component]
fn ChangeBars(work: KeyEditor) -> impl IntoView {
    let now = Live::from_context().now;
    // A comparison names its own change.
    let change = move || {
        let state = work.state.read();
        let compared = state.compared.as_ref().map_or(0, |it| it.revision);
        state.change.clone().filter(|it| it.revision > compared)
    };
    let has_draft = move || work.state.read().draft.is_some();
    let who = move || change().map(|change| describe(&change, work.restored.get()));
    let when = move || {
        let is_behind = work.state.read().is_behind();
        let end = if is_behind { " Loading it…" } else { "" };
        match change().map_or(0, |change| change.wall_time_ms) {
            0 => format!(".{end}"),
            moment => format!(" {}.{end}", ago(now.get().saturating_sub(moment))),
        }
    };
    let is_gone = move || change().is_some_and(|change| change.event != KeyEvent::Put);
    let refreshed = move || who().filter(|_| !has_draft() && work.state.read().deleted.is_none());
    view! {
        <Bar tone="warn" testid="value-changed" text=move || who().filter(|_| has_draft()) ticking=when>
            <Button
                label="Recreate key"
                testid="create-again"
                hidden=move || !is_gone()
                writes=true
                off=move || work.write_off()
                on_click=move || write::save_over(work, 0)
            />
            <Button label="Show diff" testid="show-difference" hidden=is_gone on_click=move || work.spawn(write::compare(work)) />
        </Bar>
        <Bar tone="plain" testid="value-refreshed" text=refreshed ticking=when>
            <Button label="Close" class="quiet-button" on_click=move || work.update(|state| state.change = None) />
        </Bar>
    }
}

/// Describes who changed the key: `deploy wrote revision 48,219`.
fn describe(change: &RemoteEdit, restored: u64) -> String {
    let revision = grouped(change.revision);
    match (change.event, change.origin.as_str()) {
        _ if change.revision == restored => format!("Restored as revision {revision}"),
        (KeyEvent::Put, "") => {
            format!("The key was changed after you opened it, at revision {revision}")
        }
        (KeyEvent::Put, who) => format!("{who} wrote revision {revision}"),
        (KeyEvent::Delete, "") => {
            format!("The key was deleted after you opened it, at revision {revision} or before")
        }
        (KeyEvent::Delete, who) => format!("{who} deleted the key at revision {revision}"),
        (KeyEvent::Expire, _) => format!("The key expired at revision {revision}"),
    }
}
