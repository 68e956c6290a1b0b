//! The value pane: one key's value, history and editor.
//!
//! `editors` and `forms` keep unsaved state, `reading` follows the key, `write` changes it, and
//! `undo` takes a save back. The components are `facts` (metadata and freshness), `bars` (notices),
//! `editor`, `menu`, `compare` (conflicts), `history` and `questions` (dialogs).

mod bars;
mod compare;
mod copying;
mod editor;
mod editors;
mod facts;
pub(super) mod focus;
pub(super) mod forms;
mod history;
mod menu;
pub(super) mod questions;
mod reading;
mod text_area;
pub(super) mod undo;
mod write;

use conclave_shared::api::access::Permission;
use leptos::prelude::*;
use web_sys::KeyboardEvent;

pub(in crate::pages) use editors::start;

use crate::{
    api::Login,
    model::{
        failure::UserMessage,
        value::{editing::KeyState, secret},
    },
    parts::{Line, ProblemBox, Tabs, ViewState},
};
use editors::KeyEditor;

const TABS: &[(&str, &str)] = &[("value-tab", "Value"), ("value-history", "History")];

#[component]
pub(super) fn ValuePane(key: String) -> impl IntoView {
    if_readable(key, pane)
}

/// A draft keeps the value in memory, also after a token has logged in that may not read it.
pub(super) fn if_readable(
    key: String,
    pane: impl Fn(&str) -> AnyView + Send + 'static,
) -> impl IntoView {
    let own = key.clone();
    let denied = Memo::new(move |_| Login::of_tab().lacks(Permission::Read(&own)));
    move || match denied.get() {
        Some(text) => {
            view! { <ProblemBox testid="value-denied" text=UserMessage::from(text) /> }.into_any()
        }
        None => untrack(|| pane(&key)),
    }
}

fn pane(key: &str) -> AnyView {
    let work = editors::open(key);
    work.question.set(None);
    focus::keep_focus(
        ".value [role=tab][aria-selected=true]",
        Box::new(move || work.state.track()),
    );
    let loader = reading::follow(work);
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
            if work.question.read_untracked().is_none() {
                write::save(work);
            }
        }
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
            <menu::KeyMenu work />
            <bars::Bars work loader />
            <Panels work state />
            {move || work.question.get().map(|question| questions::dialog(work, question))}
        </section>
    }
    .into_any()
}

/// The two tabs. The one that is left is only hidden, so it keeps its cursor or its loaded versions.
#[component]
fn Panels(work: KeyEditor, state: Memo<&'static str>) -> impl IntoView {
    let route = ViewState::from_context();
    let past = route.param("past");
    let is_history = move || past.read().is_some();
    let is_read = Memo::new(move |_| matches!(state.get(), "here" | "absent"));
    let has_history = Memo::new(move |had| had == Some(&true) || (is_history() && is_read.get()));
    let is_compared = Memo::new(move |_| work.state.read().compared.is_some());
    // A save from the History tab can end in a conflict, which must be seen.
    Effect::new(move |earlier: Option<()>| {
        if is_compared.get() && earlier.is_some() {
            route.set("past", "");
        }
    });
    let is_shown = RwSignal::new(false);
    let masked = Signal::from(Memo::new(move |_| {
        secret::masked_edit(&work.key(), &work.state.read())
    }));
    let body = move || {
        is_read.get().then(|| {
            if is_compared.get() {
                view! { <compare::Compare work masked is_shown /> }.into_any()
            } else {
                view! { <editor::Editor work masked is_shown /> }.into_any()
            }
        })
    };
    view! {
        <Tabs label="Key" tabs=TABS selected=move || usize::from(is_history()) on_select=move |at: usize| route.set("past", ["", "open"][at])>
            <Line class="quiet" text=move || if state.get() == "loading" { "Loading value…" } else { "" } />
            {move || (state.get() == "absent").then(|| view! { <facts::Absence work /> }.into_any())}
            <div class="tab-panel" hidden=is_history>
                {body}
                {move || (state.get() == "here").then(|| view! { <facts::Facts work /> }.into_any())}
                <facts::LevelSwitch work />
                <editor::NameQuestion />
            </div>
            <div class="tab-panel" hidden=move || !is_history()>
                {move || has_history.get().then(|| view! { <history::Versions work /> }.into_any())}
            </div>
        </Tabs>
    }
}
