//! The newest changes. The list moves at a readable pace, and never under the pointer or the focus.

use leptos::prelude::*;

use super::{Card, OverviewState, activity::PAGE_EVENTS, more};
use crate::{
    api::Login,
    model::{
        access::ListedNames,
        address::Screen,
        overview::recent::{MAX_ROWS, Pace, RecentChange, newest},
    },
    parts::{Age, LoadStatus, Name, Rows, Span, href},
};

/// Matches the list while somebody may be about to open a row.
const IN_USE: &str = ".ov-recent li:hover, .ov-recent li :focus-visible";

#[component]
pub(super) fn RecentCard(shared: OverviewState) -> impl IntoView {
    let changes = shared.changes;
    let newest = Memo::new(move |_| newest(&changes.log.read()));
    // A few large revisions, or one busy key, can fill the first request.
    Effect::new(move || {
        let is_short = newest.read().len() < MAX_ROWS;
        if is_short && !changes.is_loading.get() && changes.failure.read().is_none() {
            changes.load_older_by(PAGE_EVENTS);
        }
    });
    let (shown, status) = (RwSignal::new(Vec::new()), RwSignal::new(String::new()));
    Effect::new(move |pace: Option<Pace>| {
        let (newest, now, mut pace) = (newest.get(), shared.now.get(), pace.unwrap_or_default());
        let is_new = *shown.read_untracked() != newest;
        let is_held = is_new && matches!(document().query_selector(IN_USE), Ok(Some(_)));
        status.set(if is_held { "Paused" } else { "" }.to_owned());
        // Rows that are added at the end move nothing.
        let only_grows = newest.starts_with(&shown.read_untracked());
        if is_new && (only_grows || (!is_held && pace.allows_move(now))) {
            shown.set(newest);
        }
        pace
    });
    let state = move || changes.state(newest.read().is_empty());
    let empty = || match Login::of_tab().unseen_note(ListedNames::Keys, "") {
        "" => "No changes are kept. New changes appear here.".to_owned(),
        unseen => format!("No changes to show.{unseen}"),
    };
    view! {
        <Card name="ov-recent" title="Recent changes" note=status aside=more("All events", Screen::Events)>
            <ol><Rows each=move || shown.get() key=|it| it.row.key() children=row /></ol>
            <LoadStatus state empty testid="recent-problem" />
        </Card>
    }
}

fn row(change: Memo<RecentChange>) -> AnyView {
    let first = change.get();
    view! {
        <li data-testid="recent-row">
            <a href=href(&first.row.target())>
                <Span class="ov-verb" text=first.row.verb() />
                <span class="ov-what">
                    <Name testid="recent-name" text=first.row.name() />
                    <Span class="cut" text=move || change.read().note() />
                </span>
                <span class="ov-by" hidden=first.by().is_empty()><Name of_client=true text=first.by() /></span>
                <Age moment_ms=first.row.time_ms />
            </a>
        </li>
    }
    .into_any()
}
