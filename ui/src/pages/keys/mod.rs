//! The Keys screen: the key list on the left, the selected key's value on the right. On narrow
//! screens the value pane replaces the list.

mod create;
mod erase;
mod head;
mod list;
mod multi;
mod state;
mod value;

use leptos::prelude::*;
use leptos_use_media_query::use_media_query;

pub(super) use value::start;

use crate::{
    browser::{after, focus},
    model::address::{Address, Screen},
    parts::{Button, ViewState},
};
use state::Keys;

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
    view! {
        <div class="screen keys" data-open=move || keys.selected.read().is_some()>
            <head::Head keys />
            <div class="keys-panes">
                <div class="keys-left">
                    <head::Search keys />
                    <list::KeyList keys />
                    <head::Nothing keys />
                </div>
                <Pane on_close=move || keys.focus()>
                    {move || keys.selected.get().map(|key| view! { <value::ValuePane key /> })}
                </Pane>
            </div>
            {move || keys.creating.get().map(|name| view! { <create::CreateDialog keys name /> })}
            <erase::EraseDialog keys />
        </div>
    }
}

/// The choice between the two kinds of keys.
#[component]
fn Spaces(is_multi: bool) -> impl IntoView {
    let route = ViewState::from_context();
    let show = move |space| route.go(&Address::of(Screen::Keys).with("space", space), false);
    view! {
        <div class="segments" role="group" aria-label="Kind of keys">
            <Button label="Agreed" testid="space-agreed" pressed=!is_multi on_click=move || show(None) />
            <Button label="Multi-master" testid="space-multi" pressed=is_multi on_click=move || show(Some("multi")) />
        </div>
    }
}

/// The right side: the selected key, or a placeholder.
#[component]
fn Pane(
    #[prop(optional, into)] on_close: Option<Callback<()>>,
    children: Children,
) -> impl IntoView {
    let route = ViewState::from_context();
    let (selected, is_alone) = (route.param("key"), use_media_query("(width < 900px)"));
    let close = move || {
        route.open("key", None);
        if let Some(on_close) = on_close {
            on_close.run(());
        }
    };
    Effect::new(move || {
        if selected.read().is_some() && is_alone.get() {
            after(0, || {
                focus("[data-testid=pane-close]");
            });
        }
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
        <div class="keys-right" on:keydown=press>
            <Button
                class="keys-back quiet-button"
                testid="pane-close"
                icon="arrow-left"
                label="All keys"
                hidden=move || selected.read().is_none()
                on_click=close
            />
            <p class="keys-unselected hint" hidden=move || selected.read().is_some()>
                "Select a key to see its value."
            </p>
            {children()}
        </div>
    }
}
