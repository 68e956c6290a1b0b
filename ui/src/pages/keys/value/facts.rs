//! A value's metadata.

use leptos::prelude::{Get, RwSignal, Set, With};

use super::{editors::KeyEditor, write::clock};
use crate::{
    api::{Live, values},
    dom::{El, View, el, spawn, switch, when},
    model::{
        address::{Address, Screen},
        text::{age, grouped, size},
        value::{
            editing::EditState,
            record::{CopyAge, KeyRecord, LineEndings},
        },
    },
    route::link,
};

/// Shows the opened record's metadata.
pub(super) fn facts(work: KeyEditor) -> View {
    let of = move |say: fn(&KeyRecord) -> String| {
        move || {
            work.state.with(|state| {
                state
                    .opened()
                    .map_or_else(String::new, |record| say(record))
            })
        }
    };
    let live = Live::from_context();
    let left = move || {
        live.now.get();
        let left = work.state.with(|state| {
            state
                .opened()
                .and_then(|record| record.ttl_left_ms(clock()))
        });
        match left {
            None => "never".to_owned(),
            Some(0) => "about now".to_owned(),
            Some(left) => format!("in {}", age(left)),
        }
    };
    el("dl")
        .class("value-facts")
        .testid("value-facts")
        .child(fact(
            "Size",
            "value-size",
            of(|record| size(record.bytes.len() as u64)),
        ))
        .child(fact("Content", "value-guess", of(content)))
        .child(fact(
            "Revision",
            "value-revision",
            of(|record| grouped(record.revision)),
        ))
        .child(switch(
            move || {
                work.state
                    .with(|state| state.opened().map_or(0, |record| record.create_revision))
            },
            move |revision| created(work, revision),
        ))
        .child(fact(
            "Version",
            "value-version",
            of(|record| grouped(record.version)),
        ))
        .child(fact("Expires", "value-ttl", left))
        .child(when(
            move || work.lock.with(Option::is_some),
            move || lock(work),
        ))
        .into()
}

fn fact(name: &str, testid: &str, value: impl Fn() -> String + 'static) -> El {
    el("div")
        .class("value-fact")
        .child(el("dt").text(name))
        .child(el("dd").class("mono").testid(testid).text_of(value))
}

/// Shows when the key was created. The time is left out if the history no longer has that revision.
fn created(work: KeyEditor, revision: u64) -> View {
    let (live, time_ms) = (Live::from_context(), RwSignal::new(None));
    if revision > 0 {
        spawn(async move {
            if let Ok(history) = values::history(&work.key(), Some(revision + 1), 1).await {
                let creation = history
                    .versions
                    .first()
                    .filter(|version| version.revision == revision);
                time_ms.set(creation.map(|version| version.wall_time_ms));
            }
        });
    }
    let text = move || match time_ms.get() {
        Some(time_ms) => format!(
            "{} ago (revision {})",
            age(live.now.get().saturating_sub(time_ms)),
            grouped(revision)
        ),
        None => format!("revision {}", grouped(revision)),
    };
    fact("Created", "value-created", text).into()
}

fn content(record: &KeyRecord) -> String {
    let ends = match record.ends() {
        LineEndings::Lf => "",
        LineEndings::CrLf => ", CRLF",
        LineEndings::Mixed => ", mixed line endings",
    };
    let guess = record.guess().word();
    match record.content_type.as_str() {
        "" => format!("{guess}{ends}"),
        declared => format!("{guess}{ends} ({declared})"),
    }
}

fn lock(work: KeyEditor) -> View {
    let of = move || Address::of(Screen::Locks).with("lock", Some(&work.key()));
    let holder = move || {
        let holder = work.lock.get();
        holder.map_or_else(String::new, |(owner, token)| {
            format!("{owner}, token {}", grouped(token))
        })
    };
    el("div")
        .class("value-fact")
        .child(el("dt").text("Lock (same name)"))
        .child(
            el("dd")
                .class("mono")
                .testid("value-lock")
                .child(link(of).text_of(holder)),
        )
        .into()
}

/// How old the value may be, when no leader has confirmed it.
pub(super) fn copy_age(state: &EditState) -> Option<String> {
    let when_read = match state.opened()?.copy_age? {
        CopyAge::Ms(ms) => format!("up to {} old when read", age(ms)),
        CopyAge::Unknown => "age unknown".to_owned(),
    };
    Some(format!("Unconfirmed local copy, {when_read}."))
}
