//! Ignores a second click on a button that writes. The write may have moved another button under
//! the pointer, or the backdrop of a dialog, so the place of the click decides, not its element.

use std::cell::Cell;

use leptos::prelude::*;
use wasm_bindgen::{JsCast, closure::Closure};
use web_sys::{Element, Event, MouseEvent};

use super::monotonic_ms;

/// A click within this time and distance of one that wrote repeats it, unless the user has typed.
const REPEAT_WINDOW_MS: f64 = 1_500.0;
const REPEAT_DISTANCE_PX: u32 = 4;

/// A click on a button that writes.
#[derive(Clone, Copy)]
struct WritingClick {
    x: i32,
    y: i32,
    until_ms: f64,
}

thread_local! {
    static LAST: Cell<Option<WritingClick>> = const { Cell::new(None) };
}

/// Watches the buttons with `data-writes` for as long as the tab lives; called once, by the app.
pub(crate) fn ignore_second_clicks() {
    let listener =
        Closure::<dyn Fn(Event)>::new(|event: Event| LAST.set(after(&event))).into_js_value();
    for name in ["click", "keydown", "input"] {
        // Fails only for a listener that is no function.
        drop(window().add_event_listener_with_callback_and_bool(
            name,
            listener.unchecked_ref(),
            true,
        ));
    }
}

/// Lets the user try a failed write again at once. A double click still counts once.
pub(crate) fn allow_second_click() {
    LAST.set(LAST.get().map(|it| WritingClick {
        until_ms: 0.0,
        ..it
    }));
}

/// Stops an event if it is a second click. Returns the click that the next one may repeat.
fn after(event: &Event) -> Option<WritingClick> {
    // A click by the keyboard or by the palette has no count, and no place.
    let click = event.dyn_ref::<MouseEvent>().filter(|it| it.detail() > 0)?;
    let (x, y, now_ms) = (click.client_x(), click.client_y(), monotonic_ms());
    if let Some(last) = LAST.get()
        && x.abs_diff(last.x).max(y.abs_diff(last.y)) <= REPEAT_DISTANCE_PX
        && (now_ms < last.until_ms || click.detail() > 1)
    {
        event.prevent_default();
        event.stop_propagation();
        return Some(last);
    }
    event_target::<Element>(event)
        .closest("[data-writes]")
        .ok()??;
    let until_ms = now_ms + REPEAT_WINDOW_MS;
    Some(WritingClick { x, y, until_ms })
}
