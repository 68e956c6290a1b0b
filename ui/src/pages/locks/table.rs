//! All locks that are held.

use conclave_shared::LockInfo;
use leptos::prelude::*;
use web_sys::{Element, MouseEvent};

use super::LocksScreen;
use crate::{
    model::{
        failure::{ApiError, UserMessage},
        invisible::visible,
        text::{age, grouped},
    },
    parts::{Icon, Line, MessageLine, Rows, Span, TimeLeft, ViewState},
};

/// Shows the table or its empty state.
#[component]
pub(super) fn AllLocks(page: LocksScreen) -> impl IntoView {
    let is_empty = move || page.locks.read().all.is_empty();
    let none = move || match page.prefix.get() {
        Some(prefix) => format!("No locks with the prefix {prefix} are held."),
        None => "No locks are held. Acquire one below, or with POST /api/locks/{name}.".to_owned(),
    };
    let note = move || {
        let locks = page.locks.read();
        let cut = if locks.is_cut {
            "Not all locks are shown: filter by prefix. "
        } else {
            ""
        };
        let is_denied = matches!(page.polled.failure(), Some(ApiError::NotAllowed(_)));
        match page.polled.problem() {
            Some(why) if locks.revision == 0 || is_denied => why,
            Some(why) => why.prefixed(&format!(
                "{cut}Updated {} ago. ",
                age(locks.passed(page.now.get()))
            )),
            None => UserMessage::from(cut),
        }
    };
    view! {
        <section class="lk-all" aria-label="All locks">
            <div class="scroll" tabindex="0" role="region" aria-label="Table of locks" hidden=is_empty>
                <table class="table lk-table">
                    <thead>
                        <tr>
                            <th scope="col">"Lock"</th>
                            <th scope="col">"Holder"</th>
                            <th scope="col" class="number">"Token"</th>
                            <th scope="col" class="number">"Held for"</th>
                            <th scope="col">"TTL left"</th>
                            <th scope="col" class="number">"Waiting"</th>
                        </tr>
                    </thead>
                    <tbody>
                        <Rows each=move || page.locks.read().all.clone() key=|lock| lock.name.clone() let:lock>
                            <LockLine page lock />
                        </Rows>
                    </tbody>
                </table>
            </div>
            <Show when=move || is_empty() && page.polled.has_data() && page.polled.failure().is_none() && page.etcd.get().is_none_or(|it| it.queues.is_empty())>
                <div class="empty"><Icon name="unlock" /><Line text=none /></div>
            </Show>
            <MessageLine class="hint" testid="locks-note" text=note />
        </section>
    }
}

#[component]
fn LockLine(page: LocksScreen, lock: Memo<LockInfo>) -> impl IntoView {
    let (route, name) = (ViewState::from_context(), move || lock.read().name.clone());
    let open = move |event: MouseEvent| {
        if event_target::<Element>(&event)
            .closest("a")
            .is_ok_and(|link| link.is_none())
        {
            route.open("lock", Some(&name()));
        }
    };
    let left = move || match page.locks.read().left(&lock.read(), page.now.get()) {
        Some((0, _)) => ("due".to_owned(), 0),
        Some((ms, percent)) => (age(ms), percent),
        None => (String::new(), 0),
    };
    // A new holder is a new element, which replays the animation.
    let holders = move || {
        lock.get()
            .holder
            .map(|it| [it.session, it.owner, it.node])
            .into_iter()
            .collect::<Vec<_>>()
    };
    let holder = |holder: Memo<[String; 3]>| {
        let [session, owner, node] = holder.get();
        view! {
            <span class="lk-who lk-step">
                <Span class="lk-owner" text=owner />
                <span class="quiet lk-session">"session " <Span class="mono" text=session /> {format!(", {node}")}</span>
            </span>
        }
    };
    view! {
        <tr
            data-testid="lock-row"
            data-lock=name
            data-token=move || lock.read().token.map(|token| token.to_string())
            data-selected=move || (page.selected.get() == Some(name())).then_some("true")
            on:click=open
        >
            <th scope="row" class="mono lk-name">
                <a data-noscroll href=move || route.link("lock", Some(&name()))>{move || visible(&name())}</a>
            </th>
            <td class="lk-holder"><Rows each=holders key=|holder| holder[0].clone() children=holder /></td>
            <td class="number lk-token" data-label="Token"><Token token=move || lock.read().token /></td>
            <td class="number lk-held" data-label="Held for">
                {move || page.locks.read().held(&lock.read(), page.now.get()).map(age).unwrap_or_default()}
            </td>
            <td class="lk-ttl"><TimeLeft left /></td>
            <td class="number lk-waits" data-label="Waiting">{move || grouped(lock.read().next.len() as u64)}</td>
        </tr>
    }
}

/// A fencing token. A new one is a new element, which replays the animation.
#[component]
pub(super) fn Token(#[prop(into)] token: Signal<Option<u64>>) -> impl IntoView {
    let text = move || vec![token.get().map_or_else(|| "none".to_owned(), grouped)];
    view! { <Rows each=text key=String::clone let:text><Span class="lk-step" text /></Rows> }
}
