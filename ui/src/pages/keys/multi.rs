//! Multi-master keys: a flat list, and one key's concurrent values.
//!
//! These keys have no events. The page reads them again when the node reports another hash.

mod editor;
mod pane;

use conclave_shared::api::{access::Permission, multi::MultiKey};
use leptos::prelude::*;
use leptos_use_media_query::use_media_query;

use super::{
    Frame,
    path::{Breadcrumb, MULTI_ROOT, ROOT},
    side::{draft_dot, root_link},
};
use crate::{
    api::{Live, LiveResource, Login, multi},
    model::{
        access::ListedNames,
        address::{Address, Screen},
        invisible::visible,
        text::count,
    },
    parts::{
        Button, Check, DraftKind, Field, Line, LoadStatus, Name, Rows, Span, ViewState, href,
        link_to,
    },
};

/// Behind a load balancer, a read may reach a node that lacks the change which the hash has announced.
const CHECK_INTERVAL_MS: u32 = 10_000;

#[component]
pub(super) fn MultiKeys(creating: RwSignal<Option<String>>) -> impl IntoView {
    let (selected, hash) = (ViewState::from_context().param("key"), multi::hash());
    let is_narrow = use_media_query(super::NARROW);
    let pane = move || match selected.get() {
        Some(key) => view! { <pane::MultiPane key hash /> }.into_any(),
        None if is_narrow.get() => ().into_any(),
        None => introduction(),
    };
    let all = href(&Address::of(Screen::Keys));
    let side = vec![
        root_link("space-agreed", ROOT.into(), all.into(), None, ().into_any()),
        root(Some(Signal::derive(move || selected.read().is_none()))),
        view! { <MultiList hash /> }.into_any(),
    ];
    view! { <Frame creating side=side.into_any()>{pane}</Frame> }
}

/// The root of the multi-master keys, with the number of conflicts. See [`root_link`] for `is_current`.
pub(super) fn root(is_current: Option<Signal<bool>>) -> AnyView {
    let live = Live::from_context();
    let all = Memo::new(move |_| {
        live.status
            .get()
            .and_then(|it| Some(it.multi.as_ref()?.conflicts))
            .unwrap_or(0)
    });
    let reads_all = || Login::of_tab().allows(Permission::Read(""));
    // The node's count includes keys that a token for some prefixes cannot list.
    let hash = multi::hash();
    let own = LiveResource::<u64>::of(String::new(), async move |_, _| {
        let prefixes = Login::of_tab().read(|token| token.prefixes(ListedNames::Keys));
        let mut found = 0;
        for prefix in prefixes
            .filter(|_| all.get() > 0 && !reads_all())
            .unwrap_or_default()
        {
            found += multi::page(&prefix, "", true).await?.0.len() as u64;
        }
        Ok(found)
    })
    .on_signal(move || hash.with(|_| ()));
    let text = move || {
        let conflicts = if reads_all() {
            all.get()
        } else {
            own.look(|it| *it)
        };
        match conflicts {
            0 => String::new(),
            _ => count(conflicts, "conflict", "conflicts"),
        }
    };
    let conflicts = view! { <Span class="keys-count warn" text /> }.into_any();
    let target = link_to(Screen::Keys, "space", "multi");
    root_link(
        "space-multi",
        MULTI_ROOT.into(),
        target.into(),
        is_current,
        conflicts,
    )
}

fn introduction() -> AnyView {
    view! {
        <section class="pane">
            <header class="pane-head"><Breadcrumb id="" testid="folder-name" is_multi=true /></header>
            <Line
                class="pane-note quiet"
                text="Every node reads and writes these keys without a majority. Select a key to see its values, or type a name to create one."
            />
        </section>
    }
    .into_any()
}

#[component]
fn MultiList(hash: Memo<Option<String>>) -> impl IntoView {
    let route = ViewState::from_context();
    let [prefix, after, conflicts, selected] =
        ["prefix", "after", "conflicts", "key"].map(|name| route.param(name));
    let typed = route.field("prefix");
    let listed_prefix =
        move || Login::of_tab().listed_prefix(ListedNames::Keys, prefix.read().as_deref(), None);
    let subject = move || format!("{:?}", (listed_prefix(), after.get(), conflicts.get()));
    let page = LiveResource::new(Signal::derive(subject), async move |_, _| {
        let (after, only_conflicts) = (after.get().unwrap_or_default(), conflicts.read().is_some());
        let (keys, has_more) = multi::page(&listed_prefix(), &after, only_conflicts).await?;
        let line = |key: MultiKey| (key.key, key.values.len() as u64);
        Ok((keys.into_iter().map(line).collect::<Vec<_>>(), has_more))
    })
    .on_signal(move || hash.with(|_| ()))
    .every(|_| CHECK_INTERVAL_MS);
    let listed = move || page.get().as_deref().cloned();
    let last = move || {
        listed()
            .filter(|it| it.1)
            .and_then(|mut it| it.0.pop())
            .map(|it| it.0)
    };
    let state = move || page.state().or_empty(page.look(|it| it.0.is_empty()));
    let empty = move || {
        let further = if after.read().is_some() {
            "further "
        } else {
            ""
        };
        match (conflicts.read().is_some(), listed_prefix().as_str()) {
            (true, "") => format!("No {further}key has a conflict."),
            (true, start) => format!(
                "No {further}key that starts with {} has a conflict.",
                visible(start)
            ),
            (false, _) => format!("No {further}multi-master key matches."),
        }
    };
    view! {
        <div class="multi-side">
            <div class="toolbar multi-filters">
                <Field label="Starts with" testid="multi-prefix" kind="search" value=typed />
                <Check
                    label="Conflicts"
                    testid="multi-conflicts"
                    checked=move || conflicts.read().is_some()
                    on_change=move |is_on: bool| route.set("conflicts", if is_on { "true" } else { "" })
                />
            </div>
            <LoadStatus state empty retry=move || page.refetch() />
            <ul class="multi-list" aria-label="Multi-master keys">
                <Rows each=move || listed().unwrap_or_default().0 key=|line| line.0.clone() children=move |line| row(route, selected, line) />
            </ul>
            <div class="toolbar">
                <Button label="First keys" hidden=move || after.read().is_none() on_click=move || route.open("after", None) />
                <Button label="Next keys" testid="multi-next" hidden=move || last().is_none() on_click=move || route.open("after", last().as_deref()) />
                <Button
                    label="Open or create this key"
                    testid="multi-open"
                    hidden=move || typed.read().is_empty()
                    on_click=move || route.open("key", Some(&typed.get_untracked()))
                />
            </div>
        </div>
    }
}

fn row(route: ViewState, selected: Memo<Option<String>>, line: Memo<(String, u64)>) -> AnyView {
    let key = move || line.get().0;
    let values = move || match line.read().1 {
        0 | 1 => String::new(),
        values => count(values, "value", "values"),
    };
    view! {
        <li>
            <a
                class="mono"
                data-testid="multi-row"
                data-row=""
                data-noscroll
                data-key=key
                aria-current=move || (selected.get() == Some(key())).then_some("true")
                href=move || route.link("key", Some(&key()))
            >
                <Name text=move || visible(&key()) />
                <Span class="keys-count warn" text=values />
                {draft_dot(DraftKind::MultiKey, Box::new(move |id| id == key()))}
            </a>
        </li>
    }
    .into_any()
}
