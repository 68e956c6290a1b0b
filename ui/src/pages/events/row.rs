//! One row of the event log.

use std::sync::Arc;

use leptos::prelude::*;
use web_sys::{Element, MouseEvent};

use super::{Choice, detail::Detail};
use crate::{
    api::{Live, LiveResource, values},
    browser::{day_of, pause, time_of},
    model::{
        events::{row::EventRow, short_values},
        key_id,
        news::LiveEvent,
    },
    parts::{Icon, Name, Span, aria, hides_all_values, href},
};

/// Time for which a row must be in sight before its values are read, milliseconds.
const VALUES_DELAY_MS: u32 = 400;

/// One row, and its details while it is expanded.
#[component]
pub(super) fn LogRow(choice: Choice, row: Arc<EventRow>) -> impl IntoView {
    if let LiveEvent::Gap { .. } = row.events[0] {
        return view! {
            <div class="ev-row" data-testid="event-row" data-kind="gap"><Span class="ev-gap" text=row.words() /></div>
        }
        .into_any();
    }
    let (id, time_ms, name) = (row.id, row.time_ms, row.name());
    let is_open = move || choice.open.get() == Some(id);
    let toggle = move |event: MouseEvent| {
        let link = event_target::<Element>(&event).closest("a");
        if link.is_ok_and(|link| link.is_none()) {
            choice.toggle(id);
        }
    };
    let link = (!name.is_empty()).then(|| {
        view! { <span class="ev-name mono"><a class="plain" href=href(&row.target())><Name text=name /></a></span> }
    });
    let (now, exact) = (Live::from_context().now, time_of(time_ms));
    let clock = exact
        .split([' ', '.'])
        .nth(1)
        .unwrap_or_default()
        .to_owned();
    let time = move || match day_of(time_ms, now.get()) {
        day if day == "Today" => clock.clone(),
        day => format!("{day} {clock}"),
    };
    let words = words_of(&row);
    let summary = view! {
        <div class="ev-row" data-testid="event-row" data-kind=row.kind() data-revision=row.revision().map(|it| it.to_string()) on:click=toggle>
            <time class="ev-time" title=exact>{time}</time>
            <Span class="ev-verb" text=row.verb() />
            {link}
            <span class="ev-words" title=words>{words}</span>
            <span class="ev-by"><Name of_client=true text=row.by() /></span>
            <button type="button" class="icon-button" aria-label="Show what changed" aria-expanded=move || aria(is_open())>
                <Icon name="chevron-right" />
            </button>
        </div>
    };
    view! { {summary} <Show when=is_open><Detail choice row=row.clone() /></Show> }.into_any()
}

/// Describes a row's change: by its short values once they are read, and else by their sizes.
fn words_of(row: &EventRow) -> Signal<String> {
    let (words, change) = match &row.events[..] {
        [LiveEvent::Key(_, change)] if short_values::are_short(change) => {
            (row.words(), change.clone())
        }
        _ => return Signal::stored(row.words()),
    };
    let short = LiveResource::of(key_id::of_change(&change), async move |id, _| {
        pause(VALUES_DELAY_MS).await;
        let limit = 1 + usize::from(change.previous_revision.is_some());
        let versions = values::versions_for_row(id, change.revision, limit).await?;
        Ok(short_values::describe(&change, &versions))
    });
    Signal::derive(move || {
        let values = short.look(Clone::clone).filter(|_| !hides_all_values());
        values.unwrap_or_else(|| words.clone())
    })
}
