//! Multi-master keys: a flat list, and one key's concurrent values.
//!
//! These keys have no events. The page reads them again when the node reports another hash.

mod pane;

use conclave_shared::api::multi::MultiKey;
use leptos::prelude::*;

use super::{Pane, Spaces};
use crate::{
    api::{Live, Login, multi},
    browser::Loaded,
    model::{access::ListedNames, failure::UserMessage, invisible::visible, text::count},
    parts::{Button, Check, Field, Line, ProblemBox, Rows, Span, Title, ViewState},
};

#[component]
pub(super) fn MultiKeys() -> impl IntoView {
    let (live, route) = (Live::from_context(), ViewState::from_context());
    let selected = route.param("key");
    let hash = Memo::new(move |_| {
        live.status
            .get()
            .and_then(|it| Some(it.multi.clone()?.hash))
    });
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
    let page = Loaded::new(move || {
        hash.with(|_| ());
        let prefix =
            Login::of_tab().listed_prefix(ListedNames::Keys, prefix.read().as_deref(), None);
        let (after, only_conflicts) = (after.get().unwrap_or_default(), conflicts.read().is_some());
        async move {
            let (keys, has_more) = multi::page(&prefix, &after, only_conflicts)
                .await
                .map_err(|why| why.message())?;
            let line = |key: MultiKey| (key.key, key.values.len() as u64);
            Ok::<_, UserMessage>((keys.into_iter().map(line).collect::<Vec<_>>(), has_more))
        }
    });
    let listed = move || page.get().and_then(Result::ok);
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
            <ProblemBox text=move || page.get().and_then(Result::err).unwrap_or_default() retry=move || page.refetch() />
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
