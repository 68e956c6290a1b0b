//! The one list below the search field: the tree of the keys that start with the text, or all matches
//! if some are outside that tree.

use conclave_shared::api::access::Permission;
use leptos::prelude::*;

use super::{
    list::KeyList,
    path::ROOT,
    side::root_link,
    state::{Keys, scope},
};
use crate::{
    api::{
        Health, Live, Login,
        plans::{PlanJob, Plans},
    },
    browser::{after, focus},
    model::{
        failure::UserMessage,
        folder::names,
        invisible::visible,
        keys::tree::Tree,
        load::LoadState,
        plan::counted,
        search::{KeyMatch, SearchGap},
        text::{count, grouped},
    },
    parts::{
        Button, EditorFocus, Icon, KeySearch, Line, LoadStatus, MatchText, MessageLine, Rows, Span,
        href,
    },
};

/// Maximum number of matches by the start of the name, by the rest of it, and by the value.
const MAX_MATCHES: usize = 100;

#[component]
pub(super) fn Results(keys: Keys) -> impl IntoView {
    let route = keys.route;
    let (prefix, only) = (route.param("prefix"), route.param("only"));
    let root = Memo::new(move |_| scope(&route.address.read()).0);
    // View closures read this before `matches`, which depends on it: see `ARCHITECTURE.md`.
    let has_tree = Memo::new(move |_| {
        !keys.look(Tree::is_empty) && Login::of_tab().allows(Permission::Read(&root.read()))
    });
    // A text that ends in `/` opens a folder. If there is none, `pods/` still finds `/registry/pods/a`.
    let is_prefix = move |text: &String| {
        has_tree.get()
            && ((text.ends_with('/') && *root.read() == *text)
                || only.read().as_ref() == Some(text))
    };
    let text = Memo::new(move |_| prefix.get().filter(|it| !is_prefix(it)).unwrap_or_default());
    let search = KeySearch::start(text, MAX_MATCHES, true);
    Effect::new(move |earlier: Option<()>| {
        keys.search_again.track();
        if earlier.is_some() {
            search.refetch();
        }
    });
    let matches = Memo::new(move |_| {
        let found = search.found().keys;
        let is_outside = |it: &KeyMatch| it.is_multi || !it.id.starts_with(&*root.read());
        if found.iter().any(is_outside) {
            found
        } else {
            Vec::new()
        }
    });
    let is_list = move || !matches.read().is_empty();
    let heading = Memo::new(
        move |_| match (matches.read().len() as u64, search.found()) {
            (0, _) if !search.is_done() && !has_tree.get() => UserMessage::from("Searching…"),
            (0, found) if found.gap == Some(SearchGap::MoreWithPrefix) => UserMessage::default(),
            (0, found) => found.note(),
            (total, found) => found.note().prefixed(&format!(
                "{} by name or value. ",
                count(total, "key matches", "keys match")
            )),
        },
    );
    focus_first_hit(keys, search, has_tree, matches);
    let is_stale = Health::from_context().is_stale;
    // The heading and the tree tell of loading and of failures.
    let nothing = Memo::new(move |_| {
        let is_nothing =
            !has_tree.get() && search.is_done() && !search.found().has_failed() && !is_list();
        LoadState::Current
            .or_old(is_nothing && is_stale.get())
            .or_empty(is_nothing)
    });
    view! {
        {move || prefix.read().is_none().then(|| top_row(keys, root))}
        <div class="keys-summary">
            <MessageLine testid="matches-count" role="status" text=heading />
            <LoadStatus state=nothing />
            <Show when=move || has_tree.get() && !is_list() && prefix.read().is_some()><Summary keys /></Show>
            <Button
                class="link-button"
                testid="search-prefix"
                label="Only names that start so"
                hidden=move || !has_tree.get() || !is_list()
                on_click=move || route.open("only", prefix.get_untracked().as_deref())
            />
        </div>
        <ul class="keys-matches" hidden=move || !is_list()>
            <Rows each=move || matches.get() key=|it| format!("{} {}", it.is_multi, it.id) children=move |key| line(keys, key) />
        </ul>
        <KeyList keys hidden=Signal::derive(move || !has_tree.get() || is_list()) />
        <Nothing keys root=Memo::new(move |_| (nothing.get() == LoadState::Empty).then(|| root.get())) />
    }
}

/// Gives the focus to the first hit after Enter in the search field. Matches by value come late and
/// may replace the tree, so this goes on until the search has ended.
fn focus_first_hit(
    keys: Keys,
    search: KeySearch,
    has_tree: Memo<bool>,
    matches: Memo<Vec<KeyMatch>>,
) {
    Effect::new(move || {
        let Some(text) = keys.entered.get() else {
            return;
        };
        if keys.route.address.read().get("prefix").unwrap_or_default() != text {
            return;
        }
        let has_rows = has_tree.get() && keys.look(|tree| tree.top()?.count()).is_some();
        let is_done = search.is_done();
        if matches.read().is_empty() && !has_rows {
            return;
        }
        after(0, move || {
            let elsewhere = document().query_selector(":focus:not(#key-search, .keys-list *)");
            if matches!(elsewhere, Ok(None)) && !focus("[data-testid=key-match]") {
                keys.focus();
            }
            if is_done {
                keys.entered.set(None);
            }
        });
    });
}

/// The root of the tree. A token for some prefixes has one of them as its root.
fn top_row(keys: Keys, root: Memo<String>) -> AnyView {
    let label = move || match root.read().as_str() {
        "" => ROOT.to_owned(),
        other => visible(other),
    };
    let count = move || {
        keys.look(|tree| tree.top()?.count().map(grouped))
            .unwrap_or_default()
    };
    let target = move || {
        href(&names::address_of(
            keys.route.address.get(),
            Some(&root.read()),
        ))
    };
    let is_current = move || keys.shown_folder().is_some_and(|it| it == *root.read());
    let count = view! { <Span class="keys-count" testid="key-total" text=count /> }.into_any();
    root_link(
        "folder-top",
        Signal::derive(label),
        Signal::derive(target),
        Some(Signal::derive(is_current)),
        count,
    )
}

fn line(keys: Keys, key: Memo<KeyMatch>) -> impl IntoView {
    let focus = EditorFocus::from_context();
    let link = move || href(&key.read().address(keys.route.address.get()));
    let is_open =
        move || !key.read().is_multi && keys.selected.read().as_ref() == Some(&key.read().id);
    let text = move || view! { <MatchText label=key.read().label() excerpt=key.get().excerpt is_narrow=true /> };
    view! { <li><a class="mono" data-testid="key-match" data-row="" data-noscroll aria-current=move || is_open().then_some("true") href=link on:click=move |_| focus.request(&key.read_untracked().id)>{text}</a></li> }
}

/// Says how many keys start with the search text.
#[component]
fn Summary(keys: Keys) -> impl IntoView {
    let root = move || scope(&keys.route.address.read()).0;
    let plans = Plans::from_context();
    let count = move || keys.look(|tree| tree.top().and_then(|top| top.count()).unwrap_or(0));
    view! {
        <p data-testid="key-scope">
            <Span text="Keys starting with " />
            <bdi class="mono">{move || visible(&root())}</bdi>
            <Span text=move || keys.look(|tree| Some(format!(": {}. ", counted(tree.top()?.count()?)))).unwrap_or_default() />
            <Button
                class="link-button"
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

/// The empty state: what was searched, and the next step.
#[component]
fn Nothing(keys: Keys, root: Memo<Option<String>>) -> impl IntoView {
    let live = Live::from_context();
    let body = move |root: String| {
        let (is_all, name) = (root.is_empty(), root.clone());
        let explanation = move || match live.status.get() {
            _ if !Login::of_tab().allows(Permission::Read("")) => {
                "Only the keys that this token may read were searched.".to_owned()
            }
            Some(status) if !is_all => format!("{} has {}.", status.node, counted(status.keys)),
            _ => "Keys appear here when somebody writes them.".to_owned(),
        };
        let needed = root.clone();
        view! {
            <div class="empty" data-testid="keys-empty">
                <Icon name=if is_all { "keys" } else { "search" } />
                <h2>{if is_all { "No keys yet" } else { "No key found for " }} <bdi class="mono">{visible(&root)}</bdi></h2>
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
