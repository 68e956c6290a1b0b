//! The busiest folders and writers of the last minutes.

use conclave_shared::api::access::Permission;
use leptos::prelude::*;

use super::{Card, OverviewState, ShareBar, readable_prefix};
use crate::{
    api::{Health, Login},
    model::{
        address::Screen,
        invisible::visible,
        overview::activity::{EVENTS, RANKS, Ranking, WINDOW_MS, WriteActivity, window_text},
        text::{count, grouped},
    },
    parts::{Line, Span, link_to},
};

/// Events of one request for earlier changes.
pub(super) const PAGE: usize = 1_000;

#[component]
pub(super) fn ActivityCard(shared: OverviewState) -> impl IntoView {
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
    let activity = Memo::new(move |_| {
        changes.is_loading.track();
        let unseen = health.age_ms.get().filter(|_| health.is_stale.get());
        let end = shared.now.get().saturating_sub(unseen.unwrap_or(0));
        let since = changes
            .oldest_ms
            .get()
            .unwrap_or(u64::MAX)
            .min(opened.get());
        WriteActivity::of(&changes.log.read_untracked(), since, end)
    });
    let is_known = move || {
        opened.get() > 0
            && (changes.log.read().covered.is_some() || changes.failure.read().is_some())
    };
    let window = move || {
        let Some(prefix) = readable_prefix().filter(|_| is_known()) else {
            return String::new();
        };
        let (is_stale, activity) = (health.is_stale.get(), activity.read());
        format!(
            "{}{}: {}{}",
            window_text(activity.window_ms),
            if is_stale { " before the outage" } else { "" },
            count(activity.changes, "change", "changes"),
            if prefix.is_empty() {
                ""
            } else {
                " to your keys"
            }
        )
    };
    let is_empty = move || activity.read().changes == 0;
    let note = move || match readable_prefix() {
        None => "This needs a token with read:PREFIX.",
        Some(_) if !is_empty() => "",
        Some(_) if is_known() => "No key has changed in this time.",
        Some(_) => "Loading…",
    };
    let aside = view! { <Span class="ov-note" testid="activity-window" text=window /> };
    view! {
        <Card name="ov-activity" title="Activity" aside=aside.into_any()>
            <Line class="quiet" text=note />
            <div class="ov-rankings" hidden=is_empty>
                {ranking("Busiest folders", "busy-folder", activity, |it| &it.folders, folder_link)}
                {ranking("Busiest writers", "busy-writer", activity, |it| &it.writers, |name| link_to(Screen::Events, "by", name))}
            </div>
        </Card>
    }
}

/// Reads the history back to the start of the window, with a limited number of requests.
fn load_window(shared: OverviewState) {
    let changes = shared.changes;
    Effect::new(move |left: Option<usize>| {
        let (log, now) = (changes.log.read(), shared.now.get());
        let Some(left) = left.filter(|_| log.covered.is_some()) else {
            return EVENTS / PAGE;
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
        changes.load_older_by(PAGE);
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

fn ranking(
    title: &'static str,
    testid: &'static str,
    activity: Memo<WriteActivity>,
    pick: fn(&WriteActivity) -> &Ranking,
    link: fn(&str) -> String,
) -> AnyView {
    let entry = move |rank: usize| {
        pick(&activity.read())
            .get(rank)
            .cloned()
            .unwrap_or_default()
    };
    let row = move |rank: usize| {
        let name = move || match entry(rank).0.as_str() {
            "" => "(top folder)".to_owned(),
            name => visible(name),
        };
        view! {
            <li data-testid=testid hidden=move || entry(rank).1 == 0>
                <a href=move || link(&entry(rank).0) title=name>
                    <Span class="ov-rank-name" text=name />
                    <Span class="ov-rank-count" text=move || format!(" {}", grouped(entry(rank).1)) />
                    <ShareBar percent=move || entry(rank).1 * 100 / entry(0).1.max(1) />
                </a>
            </li>
        }.into_any()
    };
    view! { <div><h3>{title}</h3><ol>{(0..RANKS).map(row).collect_view()}</ol></div> }.into_any()
}
