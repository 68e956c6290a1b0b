//! The Keys screen: the key list on the left, the selected key or folder on the right. On narrow
//! screens that pane replaces the list.

mod create;
mod folder;
mod head;
mod list;
mod multi;
mod path;
mod plan_form;
mod results;
mod state;
mod value;

use leptos::prelude::*;
use leptos_use_media_query::use_media_query;

pub(super) use value::start;

use crate::{
    browser::{after, focus, pause, spawn},
    model::{
        address::{Address, Screen},
        folder::names,
    },
    parts::{Button, ViewState},
};
use state::{Keys, scope};

/// The widths at which the pane replaces the list.
const NARROW: &str = "(width < 900px)";
/// The pane of a folder waits for the folder's first rows in at most this many steps of about two frames.
const ROW_CHECKS: u32 = 10;
const ROW_CHECK_MS: u32 = 32;

#[component]
pub(super) fn KeysPage() -> impl IntoView {
    let space = ViewState::from_context().param("space");
    move || match space.read().as_deref() {
        Some("multi") => multi::MultiKeys().into_any(),
        _ => AgreedKeys().into_any(),
    }
}

#[component]
fn AgreedKeys() -> impl IntoView {
    let keys = Keys::start();
    let shown = Memo::new(move |_| shown_folder(keys));
    let folder = drawn_folder(keys, shown);
    view! {
        <div class="screen keys" data-open=move || keys.selected.read().is_some() || keys.folder.read().is_some()>
            <head::Head keys />
            <div class="keys-panes">
                <div class="keys-left">
                    <head::Search keys />
                    <results::Results keys />
                </div>
                <Pane hint="Select a key to see its value, or a folder to see its keys and history." is_filled=move || shown.read().is_some() on_close=move || keys.focus()>
                    {move || keys.selected.get().map(|key| view! { <value::ValuePane key /> })}
                    {move || folder.get().map(|prefix| view! { <folder::FolderPane prefix /> })}
                </Pane>
            </div>
            {move || keys.creating.get().map(|name| view! { <create::CreateDialog keys name /> })}
        </div>
    }
}

/// Returns the selected folder. Without a selection or a search, the top folder is beside the list.
fn shown_folder(keys: Keys) -> Option<String> {
    let address = keys.route.address.get();
    let is_idle = address.get("key").is_none() && address.get("prefix").is_none();
    let top = (is_idle && !keys.is_narrow.get()).then(|| scope(&address).0);
    keys.folder.get().or(top)
}

/// Follows the shown folder once its first rows are painted. The pane and its requests would delay them.
fn drawn_folder(keys: Keys, shown: Memo<Option<String>>) -> RwSignal<Option<String>> {
    let drawn = RwSignal::new(None);
    let is_opening = move |folder: &str| untrack(|| keys.look(|tree| tree.is_opening(folder)));
    Effect::new(move || match shown.get() {
        Some(folder) if is_opening(&folder) => {
            drawn.set(None);
            spawn(async move {
                for _ in 0..ROW_CHECKS {
                    let has_rows = !is_opening(&folder);
                    pause(ROW_CHECK_MS).await;
                    if has_rows {
                        break;
                    }
                }
                drawn.set(Some(folder));
            });
        }
        folder => drawn.set(folder),
    });
    drawn
}

/// The choice between the two kinds of keys.
#[component]
fn Spaces(is_multi: bool) -> impl IntoView {
    let route = ViewState::from_context();
    let show = move |space| route.go(&Address::of(Screen::Keys).with("space", space), false);
    view! {
        <div class="segments" role="group" aria-label="Kind of keys">
            <Button label="Ordinary" testid="space-agreed" pressed=!is_multi on_click=move || show(None) />
            <Button label="Multi-master" testid="space-multi" pressed=is_multi on_click=move || show(Some("multi")) />
        </div>
    }
}

/// The right side: the selected key or folder, or a placeholder.
#[component]
fn Pane(
    #[prop(optional, into)] on_close: Option<Callback<()>>,
    #[prop(default = "Select a key to see its value.")] hint: &'static str,
    /// The pane has content, whether or not something is selected.
    #[prop(optional, into)]
    is_filled: Option<Signal<bool>>,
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
    Effect::new(move |earlier: Option<()>| {
        if selected.read().is_none() {
            return;
        }
        let is_alone = is_alone.get();
        after(0, move || {
            if is_alone {
                focus("[data-testid=pane-close]");
            } else if earlier.is_some()
                && document()
                    .active_element()
                    .is_none_or(|it| it.tag_name() == "BODY")
            {
                // The link that had the focus was part of the previous pane.
                if !focus(".keys-right [role=tab][aria-selected=true]") {
                    focus(".keys-right");
                }
            }
        });
    });
    let press = move |event: web_sys::KeyboardEvent| {
        let is_in_dialog = document()
            .query_selector("dialog[open]")
            .is_ok_and(|it| it.is_some());
        if event.key() == "Escape" && !event.default_prevented() && is_alone.get() && !is_in_dialog
        {
            close();
        }
    };
    view! {
        <div class="keys-right" tabindex="-1" on:keydown=press>
            <Button
                class="keys-back quiet-button"
                testid="pane-close"
                icon="arrow-left"
                label=move || if is_in_folder() { "Folder" } else { "All keys" }
                hidden=move || selected.read().is_none()
                on_click=close
            />
            <p class="keys-unselected hint" hidden=move || selected.read().is_some() || is_filled.is_some_and(|it| it.get())>
                {hint}
            </p>
            {children()}
        </div>
    }
}
