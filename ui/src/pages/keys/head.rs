//! The key list's header and search field.

use conclave_shared::api::access::Permission;
use leptos::prelude::*;
use web_sys::KeyboardEvent;

use super::{
    Spaces,
    state::{Keys, scope},
};
use crate::{
    api::Login,
    browser::{after, focus},
    parts::{Button, Icon, Title, WhyOff},
};

/// Debounce delay for typing, in milliseconds.
const TYPED_MS: u32 = 120;

/// The title, the view switch and the "New key" button.
#[component]
pub(super) fn Head(keys: Keys) -> impl IntoView {
    let route = keys.route;
    let delimiter = move || scope(&route.address.read()).1;
    let show = move |view: Option<&str>| {
        let address = route.address.get_untracked();
        let delimiter = address.get("delimiter").filter(|text| !text.is_empty());
        route.go(
            &address
                .clone()
                .with("delimiter", delimiter)
                .with("view", view),
            true,
        );
    };
    let folders = move || match delimiter().as_str() {
        "" | "/" => "Folders".to_owned(),
        other => format!("Folders by {other}"),
    };
    let denied = Signal::derive(|| {
        Login::of_tab().lacks_any(|it| matches!(it, Permission::Write(_)), "write:PREFIX")
    });
    view! {
        <Title text="Keys">
            <div class="toolbar">
                <WhyOff denied />
                <Spaces is_multi=false />
                <div class="segments" role="group" aria-label="Show as">
                    <Button testid="view-tree" label=folders pressed=move || !delimiter().is_empty() on_click=move || show(None) />
                    <Button testid="view-flat" label="Flat" pressed=move || delimiter().is_empty() on_click=move || show(Some("flat")) />
                </div>
                <Button
                    class="primary"
                    testid="key-new"
                    label="New key"
                    writes=true
                    off=denied
                    on_click=move || keys.creating.set(Some(keys.new_name()))
                />
            </div>
        </Title>
    }
}

/// The search field.
#[component]
pub(super) fn Search(keys: Keys) -> impl IntoView {
    let prefix = keys.route.param("prefix");
    let (route, text) = (keys.route, RwSignal::new(String::new()));
    Effect::new(move || {
        let prefix = prefix.get().unwrap_or_default();
        // While the user types, the field updates the URL, not the reverse.
        if document()
            .active_element()
            .is_none_or(|element| element.id() != "key-search")
        {
            text.set(prefix);
        }
    });
    let look = move |typed: String| {
        route.set("prefix", &typed);
        text.set(typed);
    };
    let input = move |event| {
        let typed = event_target_value(&event);
        text.set(typed.clone());
        after(TYPED_MS, move || {
            if *text.read_untracked() == typed {
                route.set("prefix", &typed);
            }
        });
    };
    let press = move |event: KeyboardEvent| {
        match event.key().as_str() {
            "Escape" if !text.read_untracked().is_empty() => look(String::new()),
            "ArrowDown" | "Enter" => {
                if event.key() == "Enter" && prefix.get_untracked() == Some(text.get_untracked()) {
                    keys.search_again.notify();
                }
                look(text.get_untracked());
                if !focus("[data-testid=key-match]") {
                    keys.focus();
                }
            }
            _ => return,
        }
        event.prevent_default();
    };
    view! {
            <div class="search">
                <Icon name="search" />
                <input
                    type="text"
                    id="key-search"
                    class="mono"
                    data-testid="key-search"
                    data-search=""
                    aria-label="Search names and values"
                    placeholder="Search names and values"
                    autocomplete="off"
                    autocapitalize="off"
                    spellcheck="false"
                    maxlength="1024"
                    prop:value=move || text.get()
                    on:input=input
                    on:keydown=press
                />
                <Button
                    class="icon-button keys-clear"
                    testid="search-clear"
                    icon="close"
                    label=""
                    name="Clear the search"
                    hidden=move || text.read().is_empty()
                    on_click=move || look(String::new())
                />
            </div>
    }
}
