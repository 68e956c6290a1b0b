//! One lock: who holds it, and who waits for it in which order.

use conclave_shared::{LockHolder, LockInfo, LockWaiter, api::access::Permission};
use leptos::prelude::*;

use super::LocksScreen;
use crate::{
    api::Login,
    browser::{after, focus},
    model::{
        invisible::visible,
        leases::time_left,
        locks::words::sharing,
        text::{ago, grouped},
    },
    parts::{Button, Fact, Icon, Line, LoadStatus, Name, Rows, Span, ViewState, WhyOff},
};

#[component]
pub(super) fn Queue(page: LocksScreen, name: String) -> impl IntoView {
    let (route, own) = (ViewState::from_context(), StoredValue::new(name.clone()));
    let lock = Memo::new(move |_| page.lock(&own.read_value()));
    let all = Memo::new(move |_| {
        lock.read()
            .as_ref()
            .map(|it| it.holders.clone())
            .unwrap_or_default()
    });
    let is_shared = move || all.read().len() > 1;
    let holder = move || all.read().first().cloned();
    let of = move |text: fn(LockHolder) -> String| {
        Signal::derive(move || holder().map(text).unwrap_or_default())
    };
    let owner = move || match (holder(), lock.read().is_some()) {
        (Some(holder), _) => holder.owner,
        (None, true) => "Nobody".to_owned(),
        (None, false) => String::new(),
    };
    let acquired = move || page.locks.read().held(&lock.get()?, page.now.get());
    let left = move || page.locks.read().left(&lock.get()?, page.now.get());
    // On a narrow screen the details are above a table that may be long.
    after(0, || {
        focus("#lock-heading");
    });
    let denied = Signal::derive(move || Login::of_tab().lacks(Permission::Lock(&own.read_value())));
    view! {
        <section class="card lk-detail" data-testid="lock-queue" data-lock=name.clone() aria-label=format!("The lock {name}")>
            <header>
                <h2 class="mono" id="lock-heading" tabindex="-1"><Name text=visible(&name) /></h2>
                <a class="button icon-button" aria-label="Close lock details" data-noscroll href=move || route.link("lock", None)>
                    <Icon name="close" />
                </a>
            </header>
            <Show when=is_shared><Holders page own all denied /></Show>
            <dl class="properties" hidden=is_shared>
                <Fact label="Holder" testid="queue-holder" value=owner />
                <Fact label="Fencing token" testid="queue-token" value=of(|it| it.token.to_string()) />
                <Fact label="Limit" value=of(|it| sharing(it.limit.unwrap_or(1))) />
                <Fact label="Acquired" value=move || acquired().map(ago).unwrap_or_default() />
                <Fact label="TTL left" testid="queue-left" value=move || left().map(time_left).unwrap_or_default() />
                <Fact label="Through node" testid="queue-node" value=of(|it| it.node) />
                <Fact label="Session" class="mono" testid="queue-session" value=of(|it| it.session) />
            </dl>
            <LoadStatus state=move || page.omitted.state() testid="lock-problem" />
            <Button
                class="danger-button"
                testid="lock-force"
                label="Force release…"
                hidden=move || all.read().len() != 1
                writes=true
                off=denied
                on_click=move || page.force.set(holder().map(|it| (own.get_value(), it)))
            />
            <WhyOff denied />
            <Line class="hint" role="status" testid="lock-handed" text=hand_over(lock) />
            <Waiters page lock />
        </section>
    }
    .into_any()
}

/// The holders of the lock `own`, if it has several.
#[component]
fn Holders(
    page: LocksScreen,
    own: StoredValue<String>,
    all: Memo<Vec<LockHolder>>,
    denied: Signal<Option<String>>,
) -> impl IntoView {
    let row = move |holder: Memo<LockHolder>| {
        let LockHolder {
            owner,
            token,
            session,
            node,
            limit,
            ..
        } = holder.get();
        let facts = move || {
            let passed_ms = page.locks.read().passed(page.now.get());
            let left = time_left(holder.read().ttl_ms.saturating_sub(passed_ms));
            format!(
                "Token {token}, limit {}, TTL left: {left}",
                grouped(limit.unwrap_or(1))
            )
        };
        let name = format!("Force release {owner}");
        view! {
            <li class="lk-sharer" data-testid="lock-holder" title=format!("Session {session} through {node}")>
                <Name of_client=true text=owner />
                <Button class="quiet-button danger" testid="holder-force" label="Force release…" name writes=true off=denied on_click=move || page.force.set(Some((own.get_value(), holder.get()))) />
                <Span class="hint" text=facts />
            </li>
        }
    };
    view! {
        <div>
            <h3>"Holders"</h3>
            <ol><Rows each=move || all.get() key=|it| it.session.clone() children=row /></ol>
        </div>
    }
    .into_any()
}

#[component]
fn Waiters(page: LocksScreen, lock: Memo<Option<LockInfo>>) -> impl IntoView {
    let waiters = move || lock.get().map(|lock| lock.next).unwrap_or_default();
    let row = move |waiter: Memo<LockWaiter>| {
        let LockWaiter {
            session,
            owner,
            node,
            limit,
            ..
        } = waiter.get();
        let position = move || waiter.read().position.to_string();
        let joined = move || {
            let passed_ms = page.locks.read().passed(page.now.get());
            let limit = if limit > 1 {
                format!("limit {}, ", grouped(limit))
            } else {
                String::new()
            };
            format!(
                "{limit}joined {}",
                ago(waiter.read().waiting_ms + passed_ms)
            )
        };
        view! {
            <li class="lk-waiter" data-testid="lock-waiter" data-session=session data-position=position title=format!("Through {node}")>
                <Span class="hint" text=position />
                <Name of_client=true text=owner />
                <Span class="hint push" text=joined />
            </li>
        }
    };
    view! {
        <div hidden=move || waiters().is_empty()>
            <h3>"Queue"</h3>
            <ol><Rows each=waiters key=|waiter| waiter.session.clone() children=row /></ol>
        </div>
    }
    .into_any()
}

/// Describes the latest change from one holder to the next, while the next one alone holds the lock.
fn hand_over(lock: Memo<Option<LockInfo>>) -> RwSignal<String> {
    let text = RwSignal::new(String::new());
    Effect::new(move |last: Option<Option<(u64, String)>>| {
        let last = last.flatten();
        let lock = lock.get();
        let all = lock.as_ref().map(|it| it.holders.as_slice());
        let all = all.unwrap_or_default();
        let (Some(LockInfo { name, .. }), [holder]) = (&lock, all) else {
            text.set(String::new());
            return all.last().map(|it| (it.token, it.owner.clone())).or(last);
        };
        // A holder that remains of several has not received the lock from them.
        if let Some((_, from)) = last.filter(|(token, _)| *token < holder.token) {
            text.set(format!(
                "{} passed from {from} to {}, token {}.",
                visible(name),
                holder.owner,
                holder.token
            ));
        }
        Some((holder.token, holder.owner.clone()))
    });
    text
}
