//! The event log: a virtual list that follows the newest event.

use std::{cell::RefCell, rc::Rc};

use leptos::prelude::{Get, GetUntracked, RwSignal, Set, Update, With, WithUntracked, window};
use wasm_bindgen::JsCast;
use web_sys::{Element, HtmlElement};

use super::{Choice, detail::detail, row};
use crate::{
    api::Feed,
    dom::{El, after, checked, each, effect, el, listen_here},
    model::{
        events::{filter::RowFilter, ring::RowRing, row::EventRow, window::List},
        text::grouped,
    },
};

/// Row height in pixels on wide screens and, with two lines, on narrow ones. Must match the style
/// sheet.
const ROW: f64 = 32.0;
const NARROW_ROW: f64 = 56.0;
/// Extra height of an expanded row, pixels. Must match the style sheet.
const MORE: f64 = 240.0;
/// Id offset: the detail panel of row `id` is listed as `OPENED + id`.
const OPENED: u64 = 1 << 62;

/// What the log shows now.
#[derive(Clone)]
struct EventLog {
    choice: Choice,
    feed: Feed,
    /// Ids of the rendered rows.
    shown: RwSignal<Vec<u64>>,
    /// The newest row when auto-scrolling stopped; `None` while auto-scrolling.
    left_at: RwSignal<Option<u64>>,
    /// Number of rows received since auto-scrolling stopped.
    below: RwSignal<usize>,
    rows: RwSignal<usize>,
    /// Incremented when the viewport is scrolled or resized.
    moved: RwSignal<u64>,
    last: Rc<RefCell<DrawnRows>>,
}

/// What was drawn last.
#[derive(Debug, Default)]
struct DrawnRows {
    /// Scroll offset, pixels.
    top: f64,
    /// Id of the expanded row.
    open: Option<u64>,
    rows: Vec<Rc<EventRow>>,
}

/// The scroll container, its full-height spacer, and the rendered rows inside that.
#[derive(Debug, Clone)]
struct LogElements {
    view: Element,
    space: HtmlElement,
    rows: HtmlElement,
}

/// Shows the log.
pub(super) fn log(choice: Choice) -> El {
    let log = EventLog {
        choice,
        feed: Feed::from_context(),
        shown: RwSignal::new(Vec::new()),
        left_at: RwSignal::new(None),
        below: RwSignal::new(0),
        rows: RwSignal::new(0),
        moved: RwSignal::new(0),
        last: Rc::default(),
    };
    let aloud = RwSignal::new(false);
    let (view, frame) = view(&log, aloud);
    let (at, scrolled) = (frame.view.clone(), log.clone());
    let view = view.on("scroll", move |_| scrolled.scrolled(&at));
    let moved = log.moved;
    let turn = move || moved.update(|moved| *moved += 1);
    listen_here(&window(), "resize", Box::new(move |_| turn()));
    let drawn = log.clone();
    // Redraw after mounting: the viewport has no size until it is in the document.
    after(0, turn);
    effect(move || drawn.draw(&frame));
    el("div")
        .class("ev-frame")
        .child(heads())
        .child(view)
        .child(empty(&log))
        .child(below(&log))
        .child(
            el("label")
                .class("ev-aloud")
                .child(
                    el("input")
                        .attr("type", "checkbox")
                        .testid("events-aloud")
                        .on("change", move |event| aloud.set(checked(&event))),
                )
                .text("Announce new events (screen reader)"),
        )
}

fn heads() -> El {
    let words = ["Revision", "Time", "Type", "Key or lock", "Change", "By"];
    el("div")
        .class("ev-row ev-heads")
        .attr("aria-hidden", "true")
        .children(words.map(|word| el("span").text(word)))
}

fn view(log: &EventLog, aloud: RwSignal<bool>) -> (El, LogElements) {
    let (feed, choice, shown) = (log.feed, log.choice, log.shown);
    let make = move |id: RwSignal<u64>| {
        let id = id.get_untracked();
        let row = feed.look(|ring| ring.get(id % OPENED));
        match row {
            Some(row) if id >= OPENED => detail(&row),
            Some(row) => row::row(&row, choice),
            None => el("div"),
        }
    };
    let rows = el("div")
        .class("ev-rows")
        .child(each(move || shown.get(), u64::to_string, make));
    let (left_at, count) = (log.left_at, log.rows);
    let space = el("div").class("ev-space").child(rows.clone());
    let view = el("div")
        .class("ev-log")
        .testid("events-log")
        .attr("role", "log")
        .attr("tabindex", "0")
        .attr("aria-label", "Changes, newest last")
        .attr_of("aria-live", move || {
            Some(if aloud.get() { "polite" } else { "off" }.to_owned())
        })
        .attr_of("data-following", move || {
            Some((left_at.get().is_none() && choice.paused.get().is_none()).to_string())
        })
        .attr_of("data-rows", move || Some(count.get().to_string()))
        .child(space.clone());
    let frame = LogElements {
        view: view.element(),
        space: space.element().unchecked_into(),
        rows: rows.element().unchecked_into(),
    };
    (view, frame)
}

fn empty(log: &EventLog) -> El {
    let (rows, filter) = (log.rows, log.choice.filter);
    let words = move || {
        if filter.with(RowFilter::is_empty) {
            "No events since you opened this tab. Write a key or take a lock to see one."
        } else {
            "No matching events since you opened this tab."
        }
        .to_owned()
    };
    el("p")
        .class("ev-empty quiet")
        .shown_if(move || rows.get() == 0)
        .text_of(words)
}

/// The button that shows the number of new rows and scrolls to the end.
fn below(log: &EventLog) -> El {
    let (count, left_at, choice) = (log.below, log.left_at, log.choice);
    el("button")
        .attr("type", "button")
        .class("ev-below")
        .testid("events-below")
        .shown_if(move || count.get() > 0)
        .text_of(move || format!("{} new below", grouped(count.get() as u64)))
        .on_click(move || {
            choice.open.set(None);
            choice.paused.set(None);
            left_at.set(None);
        })
}

impl EventLog {
    /// Handles a scroll: scrolling up stops following, reaching the end resumes it.
    fn scrolled(&self, view: &Element) {
        let top = f64::from(view.scroll_top());
        let bottom = top + f64::from(view.client_height());
        let is_at_end = bottom >= f64::from(view.scroll_height()) - ROW / 2.0;
        let Ok(mut last) = self.last.try_borrow_mut() else {
            return;
        };
        let was = std::mem::replace(&mut last.top, top);
        drop(last);
        // The reactive scope may have ended and disposed of the signals.
        let Some(is_following) = self.left_at.try_get_untracked().map(|left| left.is_none()) else {
            return;
        };
        if is_at_end && self.choice.open.get_untracked().is_none() {
            if !is_following {
                self.left_at.set(None);
            }
        } else if is_following && top < was - 1.0 {
            self.left_at.set(Some(self.feed.look(RowRing::newest)));
        }
        self.moved.update(|moved| *moved += 1);
    }

    /// Renders the visible rows, tracking the signals that they depend on.
    fn draw(&self, frame: &LogElements) {
        self.feed.version.get();
        self.moved.get();
        let choice = self.choice;
        let (paused, cleared) = (choice.paused.get(), choice.cleared.get());
        let (open, left_at) = (choice.open.get(), self.left_at.get());
        if open.is_some() && left_at.is_none() {
            // Stop following while a row is expanded.
            self.left_at.set(Some(self.feed.look(RowRing::newest)));
        }
        let stopped_at = paused.or(left_at);
        let until = paused.unwrap_or(u64::MAX);
        let (rows, below) = choice.filter.with(|filter| {
            self.feed.look(|ring| {
                let below = stopped_at.map_or(0, |last| ring.count(filter, last.max(cleared)));
                (ring.select(filter, cleared, until), below)
            })
        });
        let list = List {
            rows: rows.len(),
            row: row_height(),
            open: open.and_then(|id| rows.iter().position(|row| row.id == id)),
            more: MORE,
        };
        let height = f64::from(frame.view.client_height());
        let top = if stopped_at.is_none() && open.is_none() {
            (list.height() - height).max(0.0)
        } else {
            let last = self.last.borrow();
            let top = last.top - list.row * gone(&last.rows, &rows);
            match list.open {
                // Scroll a newly expanded row fully into view.
                Some(offset) if last.open != open => top.max(list.top(offset + 1) - height),
                _ => top,
            }
            .max(0.0)
        };
        let part = list.part(top, height);
        let mut shown = Vec::with_capacity(part.end - part.first + 1);
        for row in rows.get(part.first..part.end).unwrap_or_default() {
            shown.push(row.id);
            if open == Some(row.id) {
                shown.push(OPENED + row.id);
            }
        }
        frame.set_layout(list.height(), part.top, top);
        change(self.below, below);
        change(self.rows, rows.len());
        if self.shown.with_untracked(|last| *last != shown) {
            self.shown.set(shown);
        }
        self.last.replace(DrawnRows { top, open, rows });
    }
}

impl LogElements {
    /// Sets the spacer height, the rows' offset and the scroll offset, all in pixels.
    fn set_layout(&self, height: f64, rows: f64, top: f64) {
        // Fails only for read-only styles.
        drop(
            self.space
                .style()
                .set_property("height", &format!("{height}px")),
        );
        let offset = format!("translateY({rows}px)");
        drop(self.rows.style().set_property("transform", &offset));
        if (f64::from(self.view.scroll_top()) - top).abs() >= 1.0 {
            #[expect(clippy::cast_possible_truncation, reason = "pixels of a page")]
            self.view.set_scroll_top(top.round() as i32);
        }
    }
}

fn change(signal: RwSignal<usize>, now: usize) {
    if signal.get_untracked() != now {
        signal.set(now);
    }
}

/// Number of rows evicted from the top between two draws.
#[expect(clippy::cast_precision_loss, reason = "thousands of rows")]
fn gone(before: &[Rc<EventRow>], now: &[Rc<EventRow>]) -> f64 {
    let Some(first) = now.first() else { return 0.0 };
    let offset = before.iter().position(|row| row.id == first.id);
    offset.unwrap_or(0) as f64
}

fn row_height() -> f64 {
    let narrow = window().match_media("(width < 640px)").ok().flatten();
    if narrow.is_some_and(|query| query.matches()) {
        NARROW_ROW
    } else {
        ROW
    }
}
