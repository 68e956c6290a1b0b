//! The Keys screen: the tree on the left, the selected key or folder on the right. On narrow
//! screens that pane replaces the tree.

mod create;
mod folder;
mod list;
mod multi;
mod path;
mod plan_form;
mod results;
mod search;
mod side;
mod state;
mod value;

use leptos::prelude::*;
use leptos_use_media_query::use_media_query;

pub(super) use value::start;

use crate::{
    browser::{after, focus},
    model::folder::names,
    parts::{Button, ViewState},
};
use state::Keys;

/// The widths at which the pane replaces the list.
const NARROW: &str = "(width < 900px)";

#[component]
pub(super) fn KeysPage() -> impl IntoView {
    let (space, creating) = (
        ViewState::from_context().param("space"),
        RwSignal::new(None),
    );
    move || match space.read().as_deref() {
        Some("multi") => view! { <multi::MultiKeys creating /> }.into_any(),
        _ => view! { <AgreedKeys creating /> }.into_any(),
    }
}

#[component]
fn AgreedKeys(creating: RwSignal<Option<String>>) -> impl IntoView {
    let keys = Keys::start(creating);
    let folder = Memo::new(move |_| keys.shown_folder());
    let side = view! { <search::Search keys /> <results::Results keys /> }.into_any();
    view! {
        <Frame creating side foot=multi::root(None) on_close=move || keys.focus()>
            {move || keys.selected.get().map(|key| view! { <value::ValuePane key /> })}
            {move || folder.get().map(|prefix| view! { <folder::FolderPane keys prefix /> })}
        </Frame>
        {move || creating.get().map(|name| view! { <create::CreateDialog keys name /> })}
    }
}

/// The two sides of the screen. `children` is the pane.
#[component]
fn Frame(
    /// See [`Keys::creating`].
    creating: RwSignal<Option<String>>,
    side: AnyView,
    /// Stands below `side` and the drafts.
    #[prop(optional)]
    foot: Option<AnyView>,
    /// Runs when the user goes back from the pane to the tree.
    #[prop(optional, into)]
    on_close: Option<Callback<()>>,
    children: Children,
) -> impl IntoView {
    let route = ViewState::from_context();
    let (key, folder, is_alone) = (
        route.param("key"),
        route.param("folder"),
        use_media_query(NARROW),
    );
    let selected = Memo::new(move |_| key.get().or_else(|| folder.get()));
    let is_in_folder = move || key.read().is_some() && folder.read().is_some();
    let close = move || {
        if is_in_folder() {
            return route.open("key", None);
        }
        route.go(
            &names::address_of(route.address.get_untracked(), None),
            false,
        );
        if let Some(on_close) = on_close {
            on_close.run(());
        }
    };
    follow_selection(selected, is_alone);
    let press = move |event: web_sys::KeyboardEvent| {
        let is_in_dialog = document()
            .query_selector("dialog[open]")
            .is_ok_and(|it| it.is_some());
        if event.key() == "Escape" && !event.default_prevented() && is_alone.get() && !is_in_dialog
        {
            close();
        }
    };
    // Otherwise the pane's breadcrumb is the heading.
    let needs_heading = Memo::new(move |_| is_alone.get() && selected.read().is_none());
    view! {
        <div class="keys" data-open=move || selected.read().is_some()>
            <div class="keys-left">
                {move || needs_heading.get().then(|| view! { <h1 class="off-screen" tabindex="-1">"Keys"</h1> })}
                {side}
                <side::Drafts creating />
                <div class="keys-foot">{foot}</div>
            </div>
            <div class="keys-right" tabindex="-1" on:keydown=press>
                <Button
                    class="keys-back icon-button"
                    testid="pane-close"
                    icon="arrow-left"
                    label=""
                    name=move || if is_in_folder() { "Back to the folder" } else { "Back to the list of keys" }
                    on_click=close
                />
                {children()}
            </div>
        </div>
    }
    .into_any()
}

/// Moves the focus into a new pane, if the control that had it is gone.
fn follow_selection(selected: Memo<Option<String>>, is_alone: Signal<bool>) {
    Effect::new(move |earlier: Option<()>| {
        if selected.read().is_none() {
            return;
        }
        let is_alone = is_alone.get();
        after(0, move || {
            if is_alone {
                focus(".keys-right:not(:has(textarea:focus)) .keys-back");
            } else if earlier.is_some()
                && document()
                    .active_element()
                    .is_none_or(|it| it.tag_name() == "BODY")
                && !focus(".keys-right [role=tab][aria-selected=true]")
            {
                focus(".keys-right");
            }
        });
    });
}
