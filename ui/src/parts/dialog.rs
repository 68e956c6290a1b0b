//! Native modal dialogs, which trap the focus, close on Esc and restore the focus.

use std::{cell::Cell, rc::Rc};

use leptos::prelude::{Get, RwSignal, Set};
use wasm_bindgen::JsCast;
use web_sys::{Event, HtmlDialogElement, MouseEvent};

use crate::dom::{View, effect, el, switch};

/// A dialog that is open while `open` is `Some`; `body` renders that value. Esc or a click on the
/// backdrop sets `open` to `None`.
pub(crate) fn dialog<T>(
    label: &'static str,
    open: RwSignal<Option<T>>,
    body: impl Fn(T) -> View + 'static,
) -> View
where
    T: Clone + PartialEq + Send + Sync + 'static,
{
    let frame = el("dialog").attr("aria-label", label).testid("dialog");
    let element: HtmlDialogElement = frame.element().unchecked_into();
    let (pressed, clicked) = (element.clone(), element.clone());
    // Dragging a text selection out of the dialog also ends in a click on the backdrop.
    let began_beside = Rc::new(Cell::new(false));
    let begins = Rc::clone(&began_beside);
    let content = switch(
        move || open.get(),
        move |what| what.map_or_else(View::none, &body),
    );
    let frame = frame
        .on("close", move |_| open.set(None))
        .on("pointerdown", move |event| {
            begins.set(is_beside(&pressed, &event))
        })
        .on("click", move |event| {
            if began_beside.take() && is_beside(&clicked, &event) {
                open.set(None);
            }
        })
        .child(el("div").class("dialog-body").child(content));
    effect(move || {
        let should_open = leptos::prelude::With::with(&open, Option::is_some);
        if should_open && !element.open() {
            // Deferred: a dialog can be shown only after it is mounted.
            let element = element.clone();
            crate::dom::after(0, move || drop(element.show_modal()));
        } else if !should_open && element.open() {
            element.close();
        }
    });
    frame.into()
}

/// Returns whether the event hit the backdrop, whose events target the dialog element.
fn is_beside(dialog: &HtmlDialogElement, event: &Event) -> bool {
    let Some(event) = event.dyn_ref::<MouseEvent>() else {
        return false;
    };
    let frame = dialog.get_bounding_client_rect();
    let (x, y) = (f64::from(event.client_x()), f64::from(event.client_y()));
    let is_inside =
        (frame.left()..=frame.right()).contains(&x) && (frame.top()..=frame.bottom()).contains(&y);
    let target = event.target();
    let target = target.and_then(|target| target.dyn_into::<HtmlDialogElement>().ok());
    target.is_some_and(|target| target == *dialog) && !is_inside
}
