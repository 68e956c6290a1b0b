//! One lock: who holds it, who waits for it in which order, and how its token is used.

use conclave_shared::{LockInfo, LockWaiter, api::access::Permission};
use leptos::prelude::*;

use super::{LocksScreen, table::Token};
use crate::{
    api::Login,
    browser::node_url,
    model::{
        invisible::visible,
        locks::words,
        text::{age, grouped},
    },
    parts::{Button, CopyButton, Fact, Icon, Line, Rows, Span, ViewState, WhyOff},
};

#[component]
pub(super) fn Queue(page: LocksScreen, name: String) -> impl IntoView {
    let (route, own) = (ViewState::from_context(), StoredValue::new(name.clone()));
    let lock = Memo::new(move |_| page.lock(&own.read_value()));
    let holder = move || lock.get().and_then(|lock| lock.holder);
    let token = move || holder().map(|holder| holder.token);
    let owner = move || match (holder(), lock.read().is_some()) {
        (Some(holder), _) => format!("{}, via {}", holder.owner, holder.node),
        (None, true) => "nobody".to_owned(),
        (None, false) => "loading…".to_owned(),
    };
    let command = move || {
        words::command(
            Login::of_tab().curl(),
            &node_url(""),
            &own.read_value(),
            token().unwrap_or(0),
        )
    };
    let denied = Signal::derive(move || Login::of_tab().lacks(Permission::Lock(&own.read_value())));
    view! {
        <section class="lk-queue" data-testid="lock-queue" data-lock=name.clone() aria-label=format!("The lock {name}")>
            <div class="lk-queue-head">
                <h2 class="mono">{visible(&name)}</h2>
                <a class="button icon-button" aria-label="Close lock details" data-noscroll href=move || route.link("lock", None)>
                    <Icon name="close" />
                </a>
            </div>
            <dl class="properties">
                <Fact label="Holder" testid="queue-holder" value=owner />
                <div><dt>"Token"</dt><dd class="mono" data-testid="queue-token"><Token token /></dd></div>
            </dl>
            <Waiters page lock />
            <Line class="hint" role="status" testid="lock-handed" text=hand_over(lock) />
            <Button
                class="danger-button"
                testid="lock-force"
                label="Force release…"
                hidden=move || token().is_none()
                writes=true
                off=denied
                on_click=move || page.force.set(Some(own.get_value()))
            />
            <WhyOff denied />
            <div class="lk-how" hidden=move || token().is_none()>
                <h3>"Use the token in your writes"</h3>
                <p class="quiet">
                    "A write that carries the token succeeds only while the lock is held with that token. "
                    "Writes without the token are not checked, and succeed even after the holder has lost the lock."
                </p>
                <div class="lk-snippet">
                    <pre class="mono" tabindex="0" data-testid="lock-snippet">{command}</pre>
                    <CopyButton label="Copy command" text=command />
                </div>
            </div>
        </section>
    }
}

#[component]
fn Waiters(page: LocksScreen, lock: Memo<Option<LockInfo>>) -> impl IntoView {
    let waiters = move || lock.get().map(|lock| lock.next).unwrap_or_default();
    let row = move |waiter: Memo<LockWaiter>| {
        let LockWaiter {
            session,
            owner,
            node,
            ..
        } = waiter.get();
        let position = move || waiter.read().position.to_string();
        let waited =
            move || age(waiter.read().waiting_ms + page.locks.read().passed(page.now.get()));
        view! {
            <li class="lk-waiter lk-step" data-testid="lock-waiter" data-session=session data-position=position>
                <Span class="mono lk-place" text=position />
                <Span class="lk-owner" text=format!("{owner}, {node}") />
                <Span class="mono quiet" text=waited />
            </li>
        }
    };
    view! {
        <div class="lk-line">
            <h3>"Queue"</h3>
            <ol hidden=move || waiters().is_empty()><Rows each=waiters key=|waiter| waiter.session.clone() children=row /></ol>
            <Line class="quiet" text=move || if waiters().is_empty() { "Queue is empty." } else { "" } />
        </div>
    }
}

/// Describes the latest change from one holder to the next, while the next one holds the lock.
fn hand_over(lock: Memo<Option<LockInfo>>) -> RwSignal<String> {
    let text = RwSignal::new(String::new());
    Effect::new(move |last: Option<Option<(u64, String)>>| {
        let last = last.flatten();
        let Some(LockInfo {
            name,
            holder: Some(holder),
            ..
        }) = lock.get()
        else {
            text.set(String::new());
            return last;
        };
        if let Some((_, from)) = last.filter(|(token, _)| *token != holder.token) {
            text.set(format!(
                "{name} passed from {from} to {}, token {}.",
                holder.owner,
                grouped(holder.token)
            ));
        }
        Some((holder.token, holder.owner))
    });
    text
}
