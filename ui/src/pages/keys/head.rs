//! The key list's header, search and empty state.

use conclave_shared::api::access::Permission;
use leptos::prelude::*;
use web_sys::KeyboardEvent;

use super::{
    Spaces,
    state::{Keys, scope},
};
use crate::{
    api::{
        Live, Login,
        plans::{PlanJob, Plans},
    },
    browser::{after, focus},
    model::{folder::names, invisible::visible, keys::tree::Tree, plan::counted, text::grouped},
    parts::{Button, Icon, KeyMatches, Line, Span, Title, WhyOff},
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
                    on_click=move || keys.creating.set(Some(scope(&route.address.get_untracked()).0))
                />
            </div>
        </Title>
    }
}

/// The search field and what it has found. The list shows the keys that start with its text.
#[component]
pub(super) fn Search(keys: Keys) -> impl IntoView {
    let prefix = keys.route.param("prefix");
    view! {
        <div class="keys-search">
            <SearchField keys prefix />
            <Matches keys prefix />
            <div class="keys-summary">
                <Summary keys />
                <Button
                    class="link-button"
                    testid="folder-top"
                    label="Space and history"
                    on_click=move || keys.show_folder(names::folder_of(&scope(&keys.route.address.get_untracked()).0), None)
                />
            </div>
        </div>
    }
}

#[component]
fn SearchField(keys: Keys, prefix: Memo<Option<String>>) -> impl IntoView {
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
                look(text.get_untracked());
                if !untrack(|| keys.look(Tree::is_empty)) || !focus("[data-testid=key-match]") {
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

/// The keys that contain the search text, but do not start with it.
#[component]
fn Matches(keys: Keys, prefix: Memo<Option<String>>) -> impl IntoView {
    // A text that ends in `/` opens a folder. If there is none, `pods/` still finds `/registry/pods/a`.
    let text = Memo::new(move |_| {
        prefix
            .get()
            .filter(|it| !it.ends_with('/') || keys.look(Tree::is_empty))
            .unwrap_or_default()
    });
    view! { <KeyMatches text /> }
}

/// Summarizes the listing and its loading progress.
#[component]
fn Summary(keys: Keys) -> impl IntoView {
    let root = move || scope(&keys.route.address.read()).0;
    let plans = Plans::from_context();
    let around = move |word: &'static str| move || if root().is_empty() { "" } else { word };
    let count = move || keys.look(|tree| tree.top().and_then(|top| top.count()).unwrap_or(0));
    view! {
        <p class="keys-scope" data-testid="key-scope">
            <Span text=around("Searching keys starting with ") />
            <bdi class="mono">{move || visible(&root())}</bdi>
            <Span text=move || format!("{}{}{}", around(": ")(), keys.look(loaded), around(". ")()) />
            <Button
                class="link-button keys-erase"
                testid="prefix-delete"
                label="Delete these keys"
                writes=true
                off=move || Login::of_tab().lacks(Permission::Write(&root()))
                hidden=move || root().is_empty() || count() == 0
                on_click=move || plans.open(PlanJob::delete(&untrack(root)))
            />
        </p>
    }
}

/// Describes the loading progress of the open folders.
fn loaded(tree: &Tree) -> String {
    if !Login::of_tab().allows(Permission::Read(tree.root())) {
        return "not allowed with this token".to_owned();
    }
    let Some(count) = tree.top().and_then(|top| top.count()) else {
        return "loading keys".to_owned();
    };
    let Some(level) = tree.unfinished() else {
        return counted(count);
    };
    let Some(all) = level.count() else {
        return format!("{}; loading {}", counted(count), level.prefix());
    };
    let loaded = format!("{} of {} loaded", grouped(level.loaded()), grouped(all));
    if level.prefix() == tree.root() {
        loaded
    } else {
        format!("{}; in {}: {loaded}", counted(count), level.prefix())
    }
}

/// The empty state: what was searched, and the next step.
#[component]
pub(super) fn Nothing(keys: Keys) -> impl IntoView {
    let live = Live::from_context();
    let root =
        Memo::new(move |_| keys.look(|tree| tree.is_empty().then(|| tree.root().to_owned())));
    let body = move |root: String| {
        let (is_all, name) = (root.is_empty(), root.clone());
        let explanation = move || match live.status.get() {
            Some(status) if !is_all => format!(
                "No match among {} ({}, revision {}).",
                counted(status.keys),
                status.node,
                grouped(status.revision)
            ),
            _ => "Keys appear here when somebody writes them.".to_owned(),
        };
        let needed = root.clone();
        view! {
            <div class="empty" data-testid="keys-empty">
                <Icon name=if is_all { "keys" } else { "search" } />
                <h2>{if is_all { "No keys yet" } else { "No key starts with " }} <bdi class="mono">{visible(&root)}</bdi></h2>
                <Line text=explanation />
                <div class="toolbar">
                    <Button label="Clear the search" hidden=is_all on_click=move || keys.route.set("prefix", "") />
                    <Button
                        label="Create a key"
                        testid="empty-create"
                        writes=true
                        off=move || Login::of_tab().lacks(Permission::Write(&needed))
                        on_click=move || keys.creating.set(Some(name.clone()))
                    />
                </div>
            </div>
        }
    };
    view! { <div role="status">{move || root.get().map(body)}</div> }
}
