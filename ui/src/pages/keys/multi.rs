//! Multi-master keys: a flat list, and one key's concurrent values.
//!
//! These keys have no events. The page reads them again when the node reports another hash.

mod pane;

use conclave_shared::api::multi::MultiKey;
use leptos::prelude::*;

use super::{Pane, Spaces};
use crate::{
    api::{LiveResource, Login, multi},
    model::{access::ListedNames, invisible::visible, text::count},
    parts::{Button, Check, Field, Line, LoadStatus, Rows, Span, Title, ViewState},
};

/// Behind a load balancer, a read may reach a node that lacks the change which the hash has announced.
const CHECK_MS: u32 = 10_000;

#[component]
pub(super) fn MultiKeys() -> impl IntoView {
    let (selected, hash) = (ViewState::from_context().param("key"), multi::hash());
    view! {
        <div class="screen keys" data-open=move || selected.read().is_some()>
            <Title text="Keys"><Spaces is_multi=true /></Title>
            <div class="keys-panes">
                <MultiList hash />
                <Pane>{move || selected.get().map(|key| view! { <pane::MultiPane key hash /> })}</Pane>
            </div>
        </div>
    }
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
    .every(|_| CHECK_MS);
    let listed = move || page.get().as_deref().cloned();
    let last = move || {
        listed()
            .filter(|it| it.1)
            .and_then(|mut it| it.0.pop())
            .map(|it| it.0)
    };
    let note = move || match listed() {
        Some((keys, _)) if keys.is_empty() && conflicts.read().is_some() => {
            "No key has a conflict."
        }
        Some((keys, _)) if keys.is_empty() => {
            "No multi-master key matches. Every node reads and writes these keys without a majority."
        }
        _ => "",
    };
    let row = move |line: Memo<(String, u64)>| {
        let key = move || line.get().0;
        let values = move || {
            Some(line.read().1)
                .filter(|it| *it > 1)
                .map(|it| count(it, "value", "values"))
        };
        view! {
            <li>
                <a
                    data-testid="multi-row"
                    data-row=""
                    data-noscroll
                    data-key=key
                    aria-current=move || (selected.get() == Some(key())).then_some("true")
                    href=move || route.link("key", Some(&key()))
                >
                    <Span class="mono cut" text=move || visible(&key()) />
                    <span class="badge" data-tone="warn" hidden=move || values().is_none()>{values}</span>
                </a>
            </li>
        }
    };
    view! {
        <div class="keys-left">
            <div class="toolbar multi-filters">
                <Field label="Starts with" testid="multi-prefix" kind="search" value=typed />
                <Check
                    label="Conflicts"
                    testid="multi-conflicts"
                    checked=move || conflicts.read().is_some()
                    on_change=move |is_on: bool| route.set("conflicts", if is_on { "true" } else { "" })
                />
            </div>
            <LoadStatus loaders=vec![*page] />
            <ul class="multi-list" aria-label="Multi-master keys">
                <Rows each=move || listed().unwrap_or_default().0 key=|line| line.0.clone() children=row />
            </ul>
            <Line class="quiet" testid="multi-empty" text=note />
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
