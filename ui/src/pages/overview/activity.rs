//! The busiest folders and writers of the last minutes.

use conclave_shared::api::access::Permission;
use leptos::prelude::*;

use super::{Card, OverviewState, ShareBar, readable_prefix};
use crate::{
    api::{Health, Login},
    model::{
        address::Screen,
        invisible::visible,
        load::LoadState,
        overview::activity::{MAX_EVENTS, RANKING_LENGTH, WINDOW_MS, WriteActivity, window_text},
        text::grouped,
    },
    parts::{Button, LoadStatus, Name, Span, link_to},
};

/// Events of one request for earlier changes.
pub(super) const PAGE_EVENTS: usize = 1_000;

/// Counts the changes of the last minutes, until the current owner is cleaned up.
pub(super) fn follow(shared: OverviewState) -> Memo<WriteActivity> {
    let (changes, health) = (shared.changes, Health::from_context());
    load_window(shared);
    // Without a history, the page knows the changes since it was opened.
    let opened = Memo::new(move |first: Option<&u64>| {
        first
            .copied()
            .filter(|it| *it > 0)
            .unwrap_or_else(|| shared.now.get())
    });
    // The changes are counted once a second and after each request, not after each event.
    Memo::new(move |_| {
        changes.is_loading.track();
        let unseen = health.age_ms.get().filter(|_| health.is_stale.get());
        let end = shared.now.get().saturating_sub(unseen.unwrap_or(0));
        let since = changes
            .oldest_ms
            .get()
            .unwrap_or(u64::MAX)
            .min(opened.get());
        WriteActivity::of(&changes.log.read_untracked(), since, end)
    })
}

#[component]
pub(super) fn ActivityCard(shared: OverviewState, activity: Memo<WriteActivity>) -> impl IntoView {
    let (changes, health) = (shared.changes, Health::from_context());
    let of_writers = RwSignal::new(false);
    let is_known = move || {
        shared.now.get() > 0
            && (changes.log.read().covered.is_some() || changes.failure.read().is_some())
    };
    let window = move || {
        let window = window_text(activity.read().window_ms);
        match readable_prefix().filter(|_| is_known()) {
            None => String::new(),
            Some(_) if health.is_stale.get() => "Before the outage".to_owned(),
            Some(prefix) if prefix.is_empty() => format!("Changes in {window}"),
            Some(_) => format!("Changes to your keys in {window}"),
        }
    };
    let state = move || match readable_prefix() {
        None => LoadState::Refused("Not allowed: this needs a token with read:PREFIX.".into()),
        Some(_) if shared.now.get() == 0 => LoadState::Loading,
        Some(_) => changes.state(activity.read().changes == 0),
    };
    let empty = || match readable_prefix().as_deref() {
        Some("") => "No key has changed in this time.",
        _ => "None of your keys has changed in this time.",
    };
    let choice = move |label: &'static str, writers: bool| {
        view! { <Button label pressed=move || of_writers.get() == writers on_click=move || of_writers.set(writers) /> }
    };
    let aside = view! { <div class="ov-switch push">{choice("Folders", false)}{choice("Writers", true)}</div> };
    view! {
        <Card name="ov-activity" title="Activity" note=window aside=aside.into_any()>
            <LoadStatus state empty testid="activity-problem" />
            <ol>{(0..RANKING_LENGTH).map(|rank| ranked(rank, activity, of_writers)).collect_view()}</ol>
        </Card>
    }
}

/// Reads the history back to the start of the window, with a limited number of requests.
fn load_window(shared: OverviewState) {
    let changes = shared.changes;
    Effect::new(move |left: Option<usize>| {
        let (log, now) = (changes.log.read(), shared.now.get());
        let Some(left) = left.filter(|_| log.covered.is_some()) else {
            return MAX_EVENTS / PAGE_EVENTS;
        };
        // The feed repeats a failed request by itself.
        if changes.is_loading.get() || changes.failure.read().is_some() || now == 0 {
            return left;
        }
        let is_covered = log
            .rows
            .front()
            .is_none_or(|it| it.time_ms + WINDOW_MS < now);
        if left == 0 || is_covered || log.next.is_none() || log.is_full() {
            return 0;
        }
        drop(log);
        changes.load_older_by(PAGE_EVENTS);
        left - 1
    });
}

fn folder_link(folder: &str) -> String {
    if Login::of_tab().allows(Permission::Read(folder)) {
        link_to(Screen::Keys, "folder", folder) + "&tab=history"
    } else {
        // Events shows the part of a folder that the token may read.
        link_to(Screen::Events, "prefix", folder)
    }
}

/// The folder or writer at one rank, with its number of changes.
fn ranked(rank: usize, activity: Memo<WriteActivity>, of_writers: RwSignal<bool>) -> AnyView {
    let entry = move |rank: usize| {
        let activity = activity.read();
        let ranking = if of_writers.get() {
            &activity.writers
        } else {
            &activity.folders
        };
        ranking.get(rank).cloned().unwrap_or_default()
    };
    let name = move || match entry(rank).0.as_str() {
        "" => "(no folder)".to_owned(),
        name => visible(name),
    };
    let link = move || {
        if of_writers.get() {
            link_to(Screen::Events, "by", &entry(rank).0)
        } else {
            folder_link(&entry(rank).0)
        }
    };
    view! {
        <li data-testid=move || if of_writers.get() { "busy-writer" } else { "busy-folder" } hidden=move || entry(rank).1 == 0>
            <a href=link>
                {move || view! { <Name of_client=of_writers.get() text=name /> }}
                <ShareBar percent=move || (entry(rank).1 * 100).checked_div(entry(0).1) />
                <Span class="ov-count" text=move || format!(" {}", grouped(entry(rank).1)) />
            </a>
        </li>
    }
    .into_any()
}
