//! One lock: who holds it, who waits for it in which order, and how its token is used.

use conclave_shared::{LockInfo, LockWaiter};
use leptos::prelude::{Get, GetUntracked, Memo, RwSignal, Set, With, window};

use super::LocksScreen;
use crate::{
    api::Login,
    dom::{El, View, button, copy, each, effect, el, icon, switch},
    model::{
        address::{Address, Screen},
        locks::words,
        text::{age, grouped},
    },
    parts::{toast, writing_button},
    route::link,
};

/// Shows the lock of this name.
pub(super) fn queue(page: LocksScreen, name: String) -> View {
    let lock = {
        let name = name.clone();
        Memo::new(move |_| page.lock(&name))
    };
    let close = link(|| Address::of(Screen::Locks))
        .class("button icon-button")
        .attr("aria-label", "Close lock details")
        .child(icon("close"));
    let force = {
        let name = name.clone();
        move || page.force.set(Some(name.clone()))
    };
    let is_held = move || lock.with(|lock| lock.as_ref().is_some_and(|l| l.holder.is_some()));
    el("section")
        .class("lk-queue")
        .testid("lock-queue")
        .attr("data-lock", &name)
        .attr("aria-label", &format!("The lock {name}"))
        .child(
            el("div")
                .class("lk-queue-head")
                .child(el("h2").class("mono").text(&name))
                .child(close),
        )
        .child(state(page, lock))
        .child(line(page, lock))
        .child(handed(name.clone(), lock))
        .child(
            writing_button("Force release…")
                .class("danger-button")
                .testid("lock-force")
                .shown_if(is_held)
                .on_click(force),
        )
        .child(how_to(name, lock))
        .into()
}

fn state(page: LocksScreen, lock: Memo<Option<LockInfo>>) -> El {
    let token = move || lock.with(|lock| lock.as_ref().and_then(|lock| lock.token));
    let holder = move || {
        lock.with(|lock| match lock.as_ref().map(|lock| &lock.holder) {
            Some(Some(holder)) => format!("{}, via {}", holder.owner, holder.node),
            Some(None) => "nobody".to_owned(),
            None => "loading…".to_owned(),
        })
    };
    let next = move || {
        let revision = page.locks.with(|locks| locks.revision);
        format!("above {}", grouped(revision))
    };
    el("dl")
        .class("properties")
        .child(el("dt").text("Holder"))
        .child(el("dd").testid("queue-holder").text_of(holder))
        .child(el("dt").text("Session"))
        .child(el("dd").class("mono").text_of(move || {
            lock.with(|lock| {
                let holder = lock.as_ref().and_then(|lock| lock.holder.as_ref());
                holder.map_or_else(|| "none".to_owned(), |holder| holder.session.clone())
            })
        }))
        .child(el("dt").text("Token"))
        .child(
            el("dd")
                .class("mono")
                .testid("queue-token")
                .child(switch(token, |token| {
                    let text = token.map_or_else(|| "none".to_owned(), grouped);
                    el("span").class("lk-step").text(&text).into()
                })),
        )
        .child(el("dt").text("Next token"))
        .child(
            el("dd")
                .class("mono")
                .attr(
                    "title",
                    "A fencing token is the revision at which the lock was granted, so tokens \
                     always increase.",
                )
                .text_of(next),
        )
}

fn line(page: LocksScreen, lock: Memo<Option<LockInfo>>) -> El {
    let waiters = move || lock.get().map_or_else(Vec::new, |lock| lock.next);
    let is_empty = move || lock.with(|lock| lock.as_ref().is_none_or(|lock| lock.next.is_empty()));
    let row = move |waiter: RwSignal<LockWaiter>| {
        let waits = move || {
            let passed = page.locks.with(|locks| locks.passed(page.now.get()));
            age(waiter.with(|waiter| waiter.waiting_ms) + passed)
        };
        el("li")
            .class("lk-waiter lk-step")
            .testid("lock-waiter")
            .attr(
                "data-session",
                &waiter.with(|waiter| waiter.session.clone()),
            )
            .attr_of("data-position", move || {
                Some(waiter.with(|waiter| waiter.position.to_string()))
            })
            .child(
                el("span")
                    .class("mono lk-place")
                    .text_of(move || waiter.with(|waiter| waiter.position.to_string())),
            )
            .child(el("span").class("lk-owner").text_of(move || {
                waiter.with(|waiter| format!("{}, {}", waiter.owner, waiter.node))
            }))
            .child(el("span").class("mono quiet").text_of(waits))
    };
    el("div")
        .class("lk-line")
        .child(el("h3").text("Queue"))
        .child(el("ol").shown_if(move || !is_empty()).child(each(
            waiters,
            |waiter| waiter.session.clone(),
            row,
        )))
        .child(
            el("p")
                .class("quiet")
                .shown_if(is_empty)
                .text("Queue is empty."),
        )
}

/// Announces a change of holder in a polite live region.
fn handed(name: String, lock: Memo<Option<LockInfo>>) -> El {
    let text = RwSignal::new(String::new());
    let mut last = None::<(u64, String)>;
    effect(move || {
        let now = lock.with(|lock| {
            let holder = lock.as_ref()?.holder.as_ref()?;
            Some((holder.token, holder.owner.clone()))
        });
        if let (Some((before, from)), Some((token, to))) = (&last, &now)
            && before != token
        {
            text.set(format!(
                "{name} passed from {from} to {to}, token {}.",
                grouped(*token)
            ));
        }
        if now.is_some() {
            last = now;
        }
    });
    el("p")
        .class("hint")
        .attr("role", "status")
        .testid("lock-handed")
        .text_of(move || text.get())
}

fn how_to(name: String, lock: Memo<Option<LockInfo>>) -> El {
    let origin = window().location().origin().unwrap_or_default();
    let text = Memo::new(move |_| {
        let token = lock.with(|lock| lock.as_ref().and_then(|lock| lock.token));
        words::command(Login::of_tab().curl(), &origin, &name, token.unwrap_or(0))
    });
    let is_held = move || lock.with(|lock| lock.as_ref().is_some_and(|l| l.token.is_some()));
    el("div")
        .class("lk-how")
        .shown_if(is_held)
        .child(el("h3").text("Use the token in your writes"))
        .child(el("p").class("quiet").text(
            "A write that carries the token succeeds only while the lock is held with that \
             token. A holder that lost the lock without noticing cannot change anything.",
        ))
        .child(
            el("div")
                .class("lk-snippet")
                .child(
                    el("pre")
                        .class("mono")
                        .attr("tabindex", "0")
                        .testid("lock-snippet")
                        .text_of(move || text.get()),
                )
                .child(button("Copy command").on_click(move || {
                    toast(if copy(&text.get_untracked()) {
                        "Command copied."
                    } else {
                        "The browser blocked clipboard access."
                    });
                })),
        )
}
