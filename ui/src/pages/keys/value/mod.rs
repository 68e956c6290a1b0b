//! The value pane: one key's value, history and details.
//!
//! `editors` and `forms` keep unsaved state, `showing` how the value is shown, `reading` follows the
//! key, `write` changes it, and `undo` takes a save back. The components are `bars` (notices),
//! `editor` with its `text_area`, `foot`, `menu`, `facts` (details), `compare` (conflicts), `history`
//! and `questions` (dialogs).

mod bars;
mod compare;
mod copying;
mod editor;
mod editors;
mod facts;
pub(super) mod focus;
pub(super) mod foot;
pub(super) mod forms;
mod history;
mod menu;
pub(super) mod questions;
mod reading;
pub(super) mod showing;
pub(super) mod text_area;
pub(super) mod undo;
mod write;

use conclave_shared::api::access::Permission;
use leptos::prelude::*;
use web_sys::KeyboardEvent;

pub(super) use bars::DiscardedDrafts;
pub(in crate::pages) use editors::start;

use crate::{
    api::{Loader, Login},
    model::{
        failure::UserMessage,
        key_id,
        value::{editing::KeyState, kubernetes},
    },
    pages::keys::path::Breadcrumb,
    parts::{EditorFocus, Line, ProblemBox, Tabs, ViewState},
};
use showing::ValueView;

const TABS: &[(&str, &str)] = &[
    ("value-tab", "Value"),
    ("value-history", "History"),
    ("value-details", "Details"),
];
/// The value of the parameter `past` that opens each tab.
const TAB_PARAMS: [&str; 3] = ["", "open", "details"];
const VALUE_TAB: usize = 0;
const HISTORY_TAB: usize = 1;
const DETAILS_TAB: usize = 2;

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

/// Returns whether a key press is Ctrl+S, and then keeps it from the browser.
pub(super) fn takes_save_key(event: &KeyboardEvent) -> bool {
    let is_s = (event.ctrl_key() || event.meta_key()) && event.key().eq_ignore_ascii_case("s");
    let is_save = is_s && !event.alt_key() && !event.shift_key();
    if is_save {
        event.prevent_default();
    }
    is_save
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
        if takes_save_key(&event) && work.question.read_untracked().is_none() {
            write::save(work);
        }
    };
    let shown = ValueView::new(work);
    view! {
        <section
            class="pane value"
            data-testid="value-pane"
            aria-labelledby="value-key"
            data-state=move || state.get()
            data-unsaved=move || shown.has_draft.get()
            on:keydown=press
        >
            <header class="pane-head">
                <Breadcrumb id=key testid="value-key" />
                <foot::UnsavedMark is_shown=shown.has_draft />
                <div class="toolbar push"><menu::KeyMenu shown /></div>
            </header>
            <Panels shown state loader />
            {move || work.question.get().map(|question| questions::dialog(shown, question))}
        </section>
    }
    .into_any()
}

/// The tabs and the foot. A tab that is left is only hidden, so it keeps its cursor or its loaded
/// versions.
#[component]
fn Panels(shown: ValueView, state: Memo<&'static str>, loader: Loader) -> impl IntoView {
    let (work, route) = (shown.work, ViewState::from_context());
    let past = route.param("past");
    let tab = Memo::new(move |_| match past.read().as_deref() {
        None => VALUE_TAB,
        Some("details") => DETAILS_TAB,
        Some(_) => HISTORY_TAB,
    });
    let is_read = Memo::new(move |_| matches!(state.get(), "here" | "absent"));
    let has_history =
        Memo::new(move |had| had == Some(&true) || (tab.get() == HISTORY_TAB && is_read.get()));
    let is_compared = Memo::new(move |_| work.state.read().compared.is_some());
    // A save from another tab can end in a conflict, which must be seen.
    Effect::new(move |earlier: Option<()>| {
        if is_compared.get() && earlier.is_some() {
            route.set("past", "");
        }
    });
    let reveal = move || {
        route.set("past", "");
        shown.is_diff.set(false);
        state.get() != "loading"
    };
    EditorFocus::from_context().serve(work.key(), Box::new(reveal));
    let body = move || {
        is_read.get().then(|| match is_compared.get() {
            true => view! { <compare::Compare work masked=shown.masked is_shown=shown.is_secret_shown /> }.into_any(),
            false => view! { <editor::Editor shown /> }.into_any(),
        })
    };
    let object = move || kubernetes::title(&work.state.read().opened()?.bytes);
    let last = facts::last_change(work);
    view! {
        <Tabs label="Key" tabs=TABS selected=tab on_select=move |at: usize| route.set("past", TAB_PARAMS[at])>
            <bars::Bars work loader />
            <Line testid="value-object" text=move || object().unwrap_or_default() />
            <Line class="quiet" testid="value-key-note" text=key_id::why_not_editable(&work.key()).unwrap_or_default() />
            <Line class="waiting" text=move || if state.get() == "loading" { "Loading value…" } else { "" } />
            {move || (state.get() == "absent").then(|| view! { <facts::Absence work /> }.into_any())}
            <div class="value-fill" hidden=move || tab.get() != VALUE_TAB>{body}</div>
            <div class="value-page" hidden=move || tab.get() != HISTORY_TAB>
                {move || has_history.get().then(|| view! { <history::Versions work /> }.into_any())}
            </div>
            <div class="value-page" hidden=move || tab.get() != DETAILS_TAB><facts::Details shown last /></div>
        </Tabs>
        <footer class="pane-foot" hidden=move || tab.get() == DETAILS_TAB || is_compared.get()>
            <foot::Foot shown last is_editor_shown=Signal::derive(move || is_read.get() && tab.get() == VALUE_TAB) />
        </footer>
    }
    .into_any()
}
