//! The foot of the pane: the last change, the expiry, and what can be done with a draft.

use leptos::prelude::*;

use super::{
    facts::{LastChange, expiry},
    showing::ValueView,
    write,
};
use crate::{
    api::Live,
    browser::{time_of, when},
    model::{
        address::Screen,
        key_id,
        text::with_readable_names,
        value::{editing::EditState, indentation},
    },
    parts::{Button, Line, Span, ViewState, link_to},
};

/// The id of the foot's hint about the Tab key.
pub(in crate::pages::keys) const TAB_HINT: &str = "value-tab-hint";

#[component]
pub(super) fn Foot(
    shown: ValueView,
    last: LastChange,
    is_editor_shown: Signal<bool>,
) -> impl IntoView {
    let (work, now) = (shown.work, Live::from_context().now);
    let changed = move || match last.get() {
        Some(Some((moment_ms, by))) => {
            with_readable_names(&format!("Changed {} by {by}", when(moment_ms, now.get())))
        }
        Some(None) => "Changed before the history starts: author and time unknown".to_owned(),
        None => String::new(),
    };
    let expires = move || match expiry(work, now.into()).as_str() {
        "" => String::new(),
        "Never" => "Never expires".to_owned(),
        end => format!("Expires {}", end.to_lowercase()),
    };
    let lease = move || work.state.read().opened()?.lease.clone();
    let level = ViewState::from_context().param("level");
    let hint = move || match work.state.read().text() {
        Some(text) if !work.is_read_only() && !shown.is_part.get() => indentation::hint(text),
        _ => "",
    };
    view! {
        <div class="value-status">
            <span class="cut" data-testid="value-author" title=move || Some(time_of(last.get()??.0))>{changed}</span>
            <span data-testid="value-ttl">
                {expires}
                <a data-testid="value-lease" hidden=move || lease().is_none() href=move || Some(link_to(Screen::Leases, "lease", &lease()?))>
                    {move || lease().unwrap_or_default()}
                </a>
            </span>
            <Span testid="value-level" text=move || level.get().map(|it| format!("Read level: {it}")).unwrap_or_default() />
        </div>
        <Line class="value-hint" id=TAB_HINT testid="tab-hint" text=hint />
        <Actions shown is_editor_shown />
    }
    .into_any()
}

#[component]
fn Actions(shown: ValueView, is_editor_shown: Signal<bool>) -> impl IntoView {
    let ValueView { work, is_diff, .. } = shown;
    let is_clean = Signal::derive(move || !shown.has_draft.get());
    view! {
        <div class="value-actions" hidden=move || !is_editor_shown.get()>
            <Button
                class="primary"
                testid="key-save"
                hidden=key_id::why_not_editable(&work.key()).is_some()
                label=move || if work.state.read().opened().is_none() { "Create key" } else { "Save" }
                writes=true
                off=move || work.write_off().or_else(|| is_clean.get().then(|| "No changes to save.".to_owned()))
                on_click=move || write::save(work)
            />
            <Button
                label=move || if is_diff.get() { "Back to editing" } else { "Show changes" }
                testid="value-changes"
                hidden=is_clean
                on_click=move || is_diff.set(!is_diff.get_untracked())
            />
            <Button class="quiet-button" label="Discard" testid="key-discard" hidden=is_clean on_click=move || work.update(EditState::discard) />
        </div>
    }
    .into_any()
}

/// The mark of a draft, beside the name of its key.
#[component]
pub(in crate::pages::keys) fn UnsavedMark(#[prop(into)] is_shown: Signal<bool>) -> impl IntoView {
    view! { <span class="value-unsaved" data-testid="value-unsaved" hidden=move || !is_shown.get()><span class="dot"></span>"Unsaved"</span> }
        .into_any()
}
