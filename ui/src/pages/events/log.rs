//! The event log: a virtual list that follows the newest event, and loads older ones at its top.

use std::sync::Arc;

use leptos::{html, prelude::*};
use leptos_use_element_size::use_element_size;
use leptos_use_media_query::use_media_query;
use wasm_bindgen::JsCast;
use web_sys::{Element, HtmlElement};

use super::{Choice, row::LogRow};
use crate::{
    api::Login,
    browser::{now_ms, zone_of},
    model::{
        access::ListedNames,
        events::{filter::RowFilter, log::ChangeLog, row::EventRow, window::List},
        text::grouped,
    },
    parts::{Button, LoadStatus, Rows, Span, aria},
};

/// Row height in pixels on wide screens and, with two lines, on narrow ones.
/// They must match the style sheet.
const ROW_PX: f64 = 40.0;
const NARROW_ROW_PX: f64 = 64.0;
/// Distance from either end of the list at which more rows are listed, pixels.
const LOAD_MARGIN_PX: f64 = 300.0;
/// Distance from the end that counts as the end, pixels. Scroll offsets are rounded.
const END_TOLERANCE_PX: f64 = 2.0;

/// The state of the list.
#[derive(Clone, Copy)]
struct LogState {
    choice: Choice,
    shown: RwSignal<Vec<Arc<EventRow>>>,
    /// The number of listed rows.
    listed: RwSignal<usize>,
    /// The number of rows that have arrived out of sight since the pause began.
    below: RwSignal<u64>,
    /// The scroll offset, pixels.
    top: RwSignal<f64>,
}

/// What was drawn last.
#[derive(Clone, Copy, Default)]
struct DrawnRows {
    /// The height of a row.
    row: f64,
    /// The expanded row, and its extra height.
    open: Option<u64>,
    more: f64,
    /// The id and the index of a rendered row.
    anchor: (u64, usize),
}

#[component]
pub(super) fn EventLog(choice: Choice, filter: Memo<RowFilter>) -> impl IntoView {
    let (log, frame) = (LogState::new(choice), NodeRef::<html::Div>::new());
    let (height, is_narrow) = (
        use_element_size(frame).height,
        use_media_query("(width < 640px)"),
    );
    Effect::new(move |last: Option<DrawnRows>| {
        height.track();
        let row = if is_narrow.get() {
            NARROW_ROW_PX
        } else {
            ROW_PX
        };
        frame
            .get()
            .and_then(|frame| log.draw(&frame, row, last.unwrap_or_default()))
            .unwrap_or_default()
    });
    let is_empty = Memo::new(move |_| log.listed.get() == 0);
    let status = move || status(choice, filter, is_empty);
    let row = move |row: Memo<Arc<EventRow>>| view! { <LogRow choice row=row.get() /> };
    view! {
        {move || (!is_empty.get()).then(status)}
        <div class="ev-frame">
            <div class="ev-row ev-heads" aria-hidden="true">
                <Span text=move || log.time_heading() />
                {["Event", "Key or lock", "Change", "By"].map(|text| view! { <Span text /> })}
            </div>
            <div
                node_ref=frame
                class="ev-log"
                data-testid="events-log"
                role="log"
                tabindex="0"
                aria-label="Changes, newest last"
                aria-live=move || if choice.is_aloud.get() { "polite" } else { "off" }
                data-following=move || aria(choice.pause.get().is_none())
                data-rows=move || log.listed.get().to_string()
                on:scroll=move |event| log.scrolled(&event_target(&event))
            >
                <div class="ev-space">
                    <div class="ev-rows">
                        <Rows each=move || log.shown.get() key=|row| row.key() children=row />
                    </div>
                </div>
            </div>
            <div class="ev-empty" hidden=move || !is_empty.get()>{move || is_empty.get().then(status)}</div>
            <Button
                class="primary ev-below"
                testid="events-below"
                icon="arrow-down"
                label=move || format!("{} new below", grouped(log.below.get()))
                hidden=move || log.below.get() == 0
                on_click=move || choice.resume()
            />
        </div>
    }
    .into_any()
}

/// Says why the list is empty, or may be incomplete.
fn status(choice: Choice, filter: Memo<RowFilter>, is_empty: Memo<bool>) -> AnyView {
    let feed = choice.feed;
    let empty = move || {
        let filter = filter.get();
        let unseen = Login::of_tab().unseen_note(ListedNames::Keys, &filter.prefix);
        if choice.cleared.get() > 0 {
            "The list is cleared. New events appear here.".to_owned()
        } else if filter != RowFilter::default() || !unseen.is_empty() {
            format!("No matching events are kept.{unseen}")
        } else {
            "No events. Write a key or take a lock to see one.".to_owned()
        }
    };
    let has_failed = Memo::new(move |_| feed.failure.read().is_some());
    let shown = move || {
        let retry = has_failed
            .get()
            .then(|| Callback::new(move |()| feed.load_older()));
        view! { <LoadStatus state=move || feed.state(is_empty.get()) empty nostrip:retry=retry /> }
    };
    shown.into_any()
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
            listed: RwSignal::default(),
            below: RwSignal::default(),
            top: RwSignal::default(),
        }
    }

    /// Names the time zone of the rows in view.
    fn time_heading(self) -> String {
        let time_ms = self.shown.read().last().map(|row| row.time_ms);
        format!("Time ({})", zone_of(time_ms.unwrap_or(now_ms() as u64)))
    }

    /// Handles a scroll: scrolling up pauses the log, and reaching the end resumes it.
    fn scrolled(self, frame: &Element) {
        let (choice, top) = (self.choice, f64::from(frame.scroll_top()));
        let rest = f64::from(frame.scroll_height() - frame.client_height()) - top;
        if rest <= END_TOLERANCE_PX {
            choice.reach_end();
        } else if top < self.top.get_untracked() {
            choice.stop(false);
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
        let (pause, cleared, open) = (choice.pause.get(), choice.cleared.get(), choice.open.get());
        // The history's first page replaces the rows of the stream, which would close an open one.
        let is_waiting = log.covered.is_none() && choice.feed.failure.read().is_none();
        let first = log.rows_until(if is_waiting { u64::MAX } else { cleared });
        let index = |id: u64| log.rows_until(id.saturating_sub(1)).saturating_sub(first);
        let end = log.rows_until(pause.map_or(u64::MAX, |pause| pause.last));
        let (rows, more) = (end.saturating_sub(first), choice.detail_height.get());
        let list = List {
            rows,
            row,
            open: open.map(index),
            more,
        };
        let height = f64::from(frame.client_height());
        // The rows being read stay when rows above are added or dropped, or a phone is turned.
        let added = index(last.anchor.0) as f64 - last.anchor.1 as f64;
        let kept = || row * (self.top.get() / last.row.max(ROW_PX) + added);
        let top = match (pause, list.open) {
            // This does not track the offset: the first small step of a smooth scroll must stand.
            (None, _) => list.height() - height,
            // Scroll a row fully into view when it is expanded, and when its details have loaded.
            (_, Some(at)) if last.open != open || more > last.more => {
                kept().max(list.top(at + 1) - height).min(list.top(at))
            }
            _ => kept().min(list.height() - height),
        }
        .max(0.0);
        let part = list.part(top, height);
        place(frame, list.height(), part.top, top)?;
        *self.top.write_untracked() = f64::from(frame.scroll_top());
        let shown: Vec<_> = log
            .rows
            .range(first + part.first..first + part.end)
            .cloned()
            .collect();
        let read = shown.iter().find(|row| Some(row.id) == open);
        let anchor = read
            .or(shown.first())
            .map_or((0, 0), |row| (row.id, index(row.id)));
        self.listed.set(rows);
        self.shown.set(shown);
        let rest = list.height() - height - top;
        self.look_below(&log, rest);
        if last.open.is_some() && rest <= END_TOLERANCE_PX {
            choice.reach_end();
        }
        if top < LOAD_MARGIN_PX && cleared == 0 && choice.feed.failure.read_untracked().is_none() {
            choice.feed.load_older();
        }
        Some(DrawnRows {
            row,
            open,
            more,
            anchor,
        })
    }

    /// Counts the new rows of a paused log, and lists them if only `rest` pixels are left to read.
    fn look_below(self, log: &ChangeLog, rest: f64) {
        let Some(pause) = self.choice.pause.get_untracked() else {
            return self.below.set(0);
        };
        let is_all_seen = rest <= END_TOLERANCE_PX && pause.last == log.newest();
        self.below
            .set(if is_all_seen { 0 } else { pause.new_rows(log) });
        if rest < LOAD_MARGIN_PX && pause.extended(log) != pause {
            self.choice.pause.set(Some(pause.extended(log)));
        }
    }
}
