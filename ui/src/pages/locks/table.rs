//! All locks that are held.

use conclave_shared::LockInfo;
use leptos::prelude::*;
use web_sys::{Element, MouseEvent};

use super::LocksScreen;
use crate::{
    model::{
        failure::{ApiError, UserMessage},
        invisible::visible,
        leases::expiry,
        locks::words::waiting,
        text::{ago, grouped},
    },
    parts::{Icon, Line, MessageLine, Name, Rows, Span, ViewState},
};

/// Shows the table or its empty state.
#[component]
pub(super) fn AllLocks(page: LocksScreen) -> impl IntoView {
    let is_empty = move || page.locks.read().all.is_empty();
    let has_etcd = move || page.etcd.look(|it| !it.queues.is_empty());
    let none = move || match page.prefix.get() {
        Some(prefix) => format!("No locks with the prefix {prefix} are held."),
        None => "No locks are held.".to_owned(),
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
                "{cut}Updated {}. ",
                ago(locks.passed(page.now.get()))
            )),
            None => UserMessage::from(cut),
        }
    };
    view! {
        <section class="lk-all" aria-label="All locks" hidden=move || is_empty() && has_etcd() && note().is_empty()>
            <div class="scroll" tabindex="0" role="region" aria-label="Table of locks" hidden=is_empty>
                <table class="table lk-table">
                    <thead>
                        <tr>
                            <th scope="col">"Lock"</th>
                            <th scope="col" class="lk-holder">"Holder"</th>
                            <th scope="col" class="lk-waits">"Queue"</th>
                            <th scope="col" class="lk-time">"Acquired"</th>
                            <th scope="col" class="lk-time">"Expires"</th>
                            <th scope="col" class="lk-token end">"Fencing token"</th>
                            <td class="lk-opens"></td>
                        </tr>
                    </thead>
                    <tbody>
                        <Rows each=move || page.locks.read().all.clone() key=|lock| lock.name.clone() let:lock>
                            <LockLine page lock />
                        </Rows>
                    </tbody>
                </table>
            </div>
            <Show when=move || is_empty() && page.polled.has_data() && page.polled.failure().is_none() && !has_etcd()>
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
    let acquired = move || page.locks.read().held(&lock.read(), page.now.get());
    let left = move || page.locks.read().left(&lock.read(), page.now.get());
    let owner = move || lock.get().holder.map(|it| it.owner).unwrap_or_default();
    view! {
        <tr
            data-testid="lock-row"
            data-lock=name
            data-token=move || lock.read().token.map(|token| token.to_string())
            data-selected=move || (page.selected.get() == Some(name())).then_some("true")
            on:click=open
        >
            <th scope="row" class="mono lk-name">
                <a class="plain" data-row="" data-noscroll href=move || route.link("lock", Some(&name()))><Name text=move || visible(&name()) /></a>
            </th>
            <td class="lk-holder"><Name text=owner /></td>
            <td class="lk-waits"><Span class="badge" testid="lock-waiting" text=move || waiting(lock.read().next.len()) /></td>
            <td class="lk-time"><Span text=move || acquired().map(ago).unwrap_or_default() /></td>
            <td class="lk-time"><Span testid="lock-expiry" text=move || left().map(expiry).unwrap_or_default() /></td>
            <td class="lk-token end"><Span text=move || lock.read().token.map(grouped).unwrap_or_default() /></td>
            <td class="lk-opens"><Icon name="chevron-right" /></td>
        </tr>
    }
    .into_any()
}
