//! The newest changes.

use std::sync::Arc;

use leptos::prelude::*;

use super::{Card, OverviewState, activity::PAGE};
use crate::{
    model::{
        address::{Address, Screen},
        events::{log::FEWEST_ROWS, row::EventRow},
        failure::UserMessage,
        text::age,
    },
    parts::{MessageLine, Rows, Span, href},
};

#[component]
pub(super) fn RecentCard(shared: OverviewState) -> impl IntoView {
    let (changes, now) = (shared.changes, shared.now);
    let newest = Memo::new(move |_| changes.log.read().newest_distinct());
    // A few large revisions, or one busy key, can fill the first request.
    Effect::new(move || {
        let is_short = newest.read().len() < FEWEST_ROWS;
        if is_short && !changes.is_loading.get() && changes.failure.read().is_none() {
            changes.load_older_by(PAGE);
        }
    });
    let row = move |row: Memo<Arc<EventRow>>| {
        let row = row.get();
        let (name, by, time_ms) = (row.name(), row.by(), row.time_ms);
        let what = match (name.is_empty(), row.events.len()) {
            (true, _) => row.words(),
            (false, 1) if row.kind() != "lock" => name,
            (false, _) => format!("{name} {}", row.words()),
        };
        view! {
            <li data-testid="recent-row">
                <a href=href(&row.target())>
                    <Span class="ov-event-kind" text=row.kind() />
                    <Span class="ov-event-what mono" text=what />
                    <Span class="ov-event-by" text=by />
                    <Span class="ov-event-age" text=move || format!("{} ago", age(now.get().saturating_sub(time_ms))) />
                </a>
            </li>
        }
    };
    let note = move || match changes.failure.get() {
        Some(why) => why.message().prefixed("Earlier changes are not shown. "),
        None if changes.log.read().covered.is_some() && changes.log.read().rows.is_empty() => {
            "No changes are kept. New changes appear here.".into()
        }
        None => UserMessage::default(),
    };
    let aside = view! {
        <Span class="ov-note" text="Without repeats" />
        <a href=href(&Address::of(Screen::Events))>"All events"</a>
    };
    view! {
        <Card name="ov-recent" title="Recent changes" aside=aside.into_any()>
            <ol><Rows each=move || newest.get() key=|row| row.key() children=row /></ol>
            <MessageLine class="quiet" text=note />
        </Card>
    }
}
