//! The search field above the tree.

use leptos::prelude::*;
use web_sys::KeyboardEvent;

use super::state::Keys;
use crate::{
    browser::after,
    parts::{Button, Icon},
};

/// Debounce delay for typing, in milliseconds.
const TYPING_DELAY_MS: u32 = 120;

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
        keys.entered.set(None);
        after(TYPING_DELAY_MS, move || {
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
                keys.entered.set(Some(text.get_untracked()));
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
                    on:focus=move |_| keys.entered.set(None)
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
    .into_any()
}
