//! The event log: a virtual list that follows the newest event, and loads older ones at its top.

use std::sync::Arc;

use leptos::{html, prelude::*};
use leptos_use_element_size::use_element_size;
use leptos_use_media_query::use_media_query;
use wasm_bindgen::JsCast;
use web_sys::{Element, HtmlElement, MouseEvent};

use super::{Choice, detail::Detail};
use crate::{
    api::{LiveResource, values},
    browser::{now_ms, pause, time_of, zone_of},
    model::{
        events::{filter::RowFilter, row::EventRow, short_values, window::List},
        key_id,
        news::LiveEvent,
        text::grouped,
    },
    parts::{Button, Check, Line, Rows, aria, href},
};

/// Row height in pixels on wide screens and, with three lines, on narrow ones.
/// They must match the style sheet.
const ROW: f64 = 32.0;
const NARROW_ROW: f64 = 72.0;
/// Distance from the top at which older rows are loaded, pixels.
const NEAR_TOP: f64 = 300.0;
/// Time for which a row must be in sight before its values are read, milliseconds.
const VALUES_AFTER_MS: u32 = 400;
const HEADINGS: [&str; 6] = ["Revision", "Time", "Type", "Key or lock", "Change", "By"];

/// The state of the list.
#[derive(Clone, Copy)]
struct LogState {
    choice: Choice,
    shown: RwSignal<Vec<Arc<EventRow>>>,
    /// The newest row when following stopped; `None` while following.
    left_at: RwSignal<Option<u64>>,
    /// The number of all rows, and of those that have arrived since following stopped.
    counts: RwSignal<(usize, usize)>,
    /// The scroll offset, pixels.
    top: RwSignal<f64>,
}

/// What was drawn last: the expanded row with its extra height, and the id and index of a rendered row.
#[derive(Clone, Copy, Default)]
struct DrawnRows {
    open: Option<u64>,
    more: f64,
    anchor: (u64, usize),
}

#[component]
pub(super) fn EventLog(choice: Choice, filter: Memo<RowFilter>) -> impl IntoView {
    let log = LogState::new(choice);
    let (frame, is_aloud) = (NodeRef::<html::Div>::new(), RwSignal::new(false));
    let (height, is_narrow) = (
        use_element_size(frame).height,
        use_media_query("(width < 640px)"),
    );
    Effect::new(move |last: Option<DrawnRows>| {
        height.track();
        let row = if is_narrow.get() { NARROW_ROW } else { ROW };
        frame
            .get()
            .and_then(|frame| log.draw(&frame, row, last.unwrap_or_default()))
            .unwrap_or_default()
    });
    let empty = move || match (log.counts.get().0, choice.feed.log.read().covered) {
        (0, Some(_)) if *filter.read() != RowFilter::default() => "No matching events are kept.",
        (0, Some(_)) => "No events. Write a key or take a lock to see one.",
        _ => "",
    };
    let follow = move || {
        choice.open.set(None);
        choice.paused.set(None);
        log.left_at.set(None);
    };
    let row = move |row: Memo<Arc<EventRow>>| view! { <LogRow choice row=row.get() /> };
    let zone = move || log.zone();
    view! {
        <div class="ev-frame">
            <div class="ev-row ev-heads" aria-hidden="true">
                {HEADINGS.map(|text| view! { <span>{text} {(text == "Time").then_some(zone)}</span> })}
            </div>
            <div
                node_ref=frame
                class="ev-log"
                data-testid="events-log"
                role="log"
                tabindex="0"
                aria-label="Changes, newest last"
                aria-live=move || if is_aloud.get() { "polite" } else { "off" }
                data-following=move || aria(log.left_at.get().is_none() && choice.paused.get().is_none())
                data-rows=move || log.counts.get().0.to_string()
                on:scroll=move |event| log.scrolled(&event_target(&event))
            >
                <div class="ev-space">
                    <div class="ev-rows">
                        <Rows each=move || log.shown.get() key=|row| row.key() children=row />
                    </div>
                </div>
            </div>
            <Line class="ev-empty quiet" text=empty />
            <Button
                class="ev-below"
                testid="events-below"
                label=move || format!("{} new below", grouped(log.counts.get().1 as u64))
                hidden=move || log.counts.get().1 == 0
                on_click=follow
            />
            <Check
                class="ev-aloud"
                testid="events-aloud"
                label="Announce new events (screen reader)"
                checked=is_aloud
                on_change=move |is_on: bool| is_aloud.set(is_on)
            />
        </div>
    }
}

/// One row, and its details while it is expanded.
#[component]
fn LogRow(choice: Choice, row: Arc<EventRow>) -> impl IntoView {
    if let LiveEvent::Gap { .. } = row.events[0] {
        return view! {
            <div class="ev-row" data-testid="event-row" data-kind="gap"><span class="ev-gap">{row.words()}</span></div>
        }
        .into_any();
    }
    let (id, time, name) = (row.id, time_of(row.time_ms), row.name());
    let is_open = move || choice.open.get() == Some(id);
    let toggle = move |event: MouseEvent| {
        if event_target::<Element>(&event)
            .closest("a")
            .is_ok_and(|link| link.is_none())
        {
            choice.detail_height.set(0.0);
            choice.open.set((!is_open()).then_some(id));
        }
    };
    let link = (!name.is_empty()).then(|| view! { <a href=href(&row.target())>{name}</a> });
    let words = words_of(&row);
    let summary = view! {
        <div class="ev-row" data-testid="event-row" data-kind=row.kind() data-revision=row.revision().map(|it| it.to_string()) on:click=toggle>
            <span class="ev-revision mono">{row.revision().map(grouped).unwrap_or_default()}</span>
            <time class="ev-time mono" title=time.clone()>{time[..19].to_owned()}</time>
            <span class="ev-word">{row.kind()}</span>
            <span class="ev-name mono">{link}</span>
            <span class="ev-words" title=words>{words}</span>
            <span class="ev-by">{row.by()}</span>
            <button type="button" class="ev-open" aria-label="Show what changed" aria-expanded=move || aria(is_open())></button>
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
        pause(VALUES_AFTER_MS).await;
        let limit = 1 + usize::from(change.previous_revision.is_some());
        let versions = values::versions_for_row(id, change.revision, limit).await?;
        Ok(short_values::describe(&change, &versions))
    });
    Signal::derive(move || short.look(Clone::clone).unwrap_or_else(|| words.clone()))
}

/// Sets the height of the list, the offset of its rendered rows, and the scroll offset.
fn place(frame: &Element, height: f64, offset: f64, top: f64) -> Option<()> {
    let space: HtmlElement = frame.first_element_child()?.unchecked_into();
    // The height must be there before the scroll offset is set.
    for (name, pixels) in [("height", height), ("--offset", offset)] {
        HtmlElement::style(&space)
            .set_property(name, &format!("{pixels}px"))
            .ok()?;
    }
    if (f64::from(frame.scroll_top()) - top).abs() >= 1.0 {
        frame.set_scroll_top(top.round() as i32);
    }
    Some(())
}

impl LogState {
    fn new(choice: Choice) -> Self {
        Self {
            choice,
            shown: RwSignal::default(),
            left_at: RwSignal::default(),
            counts: RwSignal::default(),
            top: RwSignal::default(),
        }
    }

    /// Names the time zone of the rows in view, for their heading.
    fn zone(self) -> String {
        let time_ms = self.shown.read().last().map(|row| row.time_ms);
        format!(" ({})", zone_of(time_ms.unwrap_or(now_ms() as u64)))
    }

    /// Handles a scroll: scrolling up stops following, reaching the end resumes it.
    fn scrolled(self, frame: &Element) {
        let (top, was) = (f64::from(frame.scroll_top()), self.top.get_untracked());
        let is_at_end =
            top + f64::from(frame.client_height()) >= f64::from(frame.scroll_height()) - ROW / 2.0;
        let is_following = self.left_at.get_untracked().is_none();
        if is_at_end && self.choice.open.get_untracked().is_none() {
            self.left_at.set(None);
        } else if is_following && top < was - 1.0 {
            self.left_at
                .set(Some(self.choice.feed.log.read_untracked().newest()));
        }
        self.top.set(top);
    }

    /// Chooses the visible rows and sets the scroll offset, tracking what they depend on.
    fn draw(self, frame: &Element, row: f64, last: DrawnRows) -> Option<DrawnRows> {
        // A scroll event comes with the next animation frame, so new rows can overtake it.
        if (f64::from(frame.scroll_top()) - self.top.get_untracked()).abs() >= 1.0 {
            self.scrolled(frame);
        }
        let (choice, log) = (self.choice, self.choice.feed.log.read());
        let (paused, cleared, open) =
            (choice.paused.get(), choice.cleared.get(), choice.open.get());
        let left_at = match self.left_at.get() {
            _ if log.covered.is_none() => None,
            None if open.is_some() => Some(log.newest()),
            left_at => left_at,
        };
        if left_at != self.left_at.get_untracked() {
            self.left_at.set(left_at);
        }
        // The history's first page replaces the rows of the stream, which would close an open one.
        let is_waiting = log.covered.is_none() && choice.feed.failure.read().is_none();
        let first = log.rows_until(if is_waiting { u64::MAX } else { cleared });
        let index = |id: u64| log.rows_until(id.saturating_sub(1)).saturating_sub(first);
        let rows = log
            .rows_until(paused.unwrap_or(u64::MAX))
            .saturating_sub(first);
        let more = choice.detail_height.get();
        let list = List {
            rows,
            row,
            open: open.map(index),
            more,
        };
        let (height, stopped_at) = (f64::from(frame.client_height()), paused.or(left_at));
        // Rows that were added or dropped above must not move those that are being read.
        let kept = self.top.get() + row * (index(last.anchor.0) as f64 - last.anchor.1 as f64);
        let top = match (stopped_at, list.open) {
            (None, _) => list.height() - height,
            // Scroll a row fully into view when it is expanded, and when its details have loaded.
            (_, Some(at)) if last.open != open || more > last.more => {
                kept.max(list.top(at + 1) - height).min(list.top(at))
            }
            _ => kept,
        }
        .max(0.0);
        let part = list.part(top, height);
        place(frame, list.height(), part.top, top)?;
        *self.top.write_untracked() = top;
        let shown: Vec<_> = log
            .rows
            .range(first + part.first..first + part.end)
            .cloned()
            .collect();
        let read = shown.iter().find(|row| Some(row.id) == open);
        let anchor = read
            .or(shown.first())
            .map_or((0, 0), |row| (row.id, index(row.id)));
        let below = stopped_at.map_or(0, |id| log.rows.len() - log.rows_until(id.max(cleared)));
        self.counts.set((rows, below));
        self.shown.set(shown);
        if top < NEAR_TOP && cleared == 0 && choice.feed.failure.read_untracked().is_none() {
            choice.feed.load_older();
        }
        Some(DrawnRows { open, more, anchor })
    }
}
