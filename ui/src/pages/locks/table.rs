//! All locks that are held.

use conclave_shared::LockInfo;
use leptos::prelude::*;
use web_sys::{Element, MouseEvent};

use super::LocksScreen;
use crate::{
    api::Login,
    model::{
        access::ListedNames,
        invisible::visible,
        leases::expiry,
        load::LoadState,
        locks::words::{held_by, waiting},
        text::ago,
    },
    parts::{Icon, Line, LoadStatus, Name, Rows, Span, ViewState},
};

/// Shows the table or its empty state.
#[component]
pub(super) fn AllLocks(page: LocksScreen) -> impl IntoView {
    let is_empty = move || page.locks.read().all.is_empty();
    let has_etcd = move || page.etcd.look(|it| !it.queues.is_empty());
    let none = move || {
        let prefix = page.prefix.get().unwrap_or_default();
        let unseen = Login::of_tab().unseen_note(ListedNames::Locks, &prefix);
        match prefix.as_str() {
            "" => format!("No locks are held.{unseen}"),
            prefix => format!(
                "No locks with the prefix {} are held.{unseen}",
                visible(prefix)
            ),
        }
    };
    let state = Memo::new(move |_| page.polled.state().or_empty(is_empty()));
    let has_none = move || state.get().and(page.etcd.state()) == LoadState::Empty && !has_etcd();
    let cut = move || {
        if page.locks.read().is_cut {
            "Not all locks are shown: filter by prefix."
        } else {
            ""
        }
    };
    view! {
        <section class="lk-all" aria-label="All locks" hidden=move || state.get() == LoadState::Empty && has_etcd()>
            <LoadStatus state retry=move || page.polled.refetch() />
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
            <Show when=has_none>
                <div class="empty"><Icon name="unlock" /><Line text=none /></div>
            </Show>
            <Line class="hint" testid="locks-note" text=cut />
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
    let owner = move || held_by(&lock.read());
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
            <td class="lk-holder"><Name of_client=true text=owner /></td>
            <td class="lk-waits"><Span class="badge" testid="lock-waiting" text=move || waiting(lock.read().next.len()) /></td>
            <td class="lk-time"><Span text=move || acquired().map(ago).unwrap_or_default() /></td>
            <td class="lk-time"><Span testid="lock-expiry" text=move || left().map(expiry).unwrap_or_default() /></td>
            <td class="lk-token end"><Span text=move || lock.read().token.map(|it| it.to_string()).unwrap_or_default() /></td>
            <td class="lk-opens"><Icon name="chevron-right" /></td>
        </tr>
    }
    .into_any()
}
