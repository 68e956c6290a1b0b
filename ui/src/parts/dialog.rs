//! Native modal dialogs, which trap the focus, close on Esc and restore the focus.

use leptos::{html, prelude::*};
use web_sys::MouseEvent;

/// A dialog that is open as long as it is rendered. Esc or a click on the backdrop calls `on_close`.
#[component]
pub(crate) fn Dialog(
    label: &'static str,
    #[prop(into)] on_close: Callback<()>,
    /// While true, the user cannot close the dialog.
    #[prop(optional, into)]
    stays: Option<Signal<bool>>,
    children: Children,
) -> impl IntoView {
    let frame = NodeRef::<html::Dialog>::new();
    let stays = move || stays.and_then(|it| it.try_get_untracked()) == Some(true);
    // Fails only for a dialog that was removed meanwhile.
    Effect::new(move || drop(frame.get().map(|dialog| dialog.show_modal())));
    // Only a dialog that is closed gives the focus back.
    on_cleanup(move || {
        drop(
            frame
                .try_get_untracked()
                .flatten()
                .inspect(|dialog| dialog.close()),
        )
    });
    let is_beside = move |event: &MouseEvent| {
        frame.get_untracked().is_some_and(|dialog| {
            let edges = dialog.get_bounding_client_rect();
            let (x, y) = (f64::from(event.client_x()), f64::from(event.client_y()));
            let is_inside = (edges.left()..=edges.right()).contains(&x)
                && (edges.top()..=edges.bottom()).contains(&y);
            event.target() == event.current_target() && !is_inside
        })
    };
    // Dragging a text selection out of the dialog also ends in a click on the backdrop.
    let began_beside = StoredValue::new(false);
    let closed = move |_| match frame.try_get_untracked().flatten().filter(|it| !it.open()) {
        // A page cannot prevent a repeated Esc, so the dialog opens again.
        Some(dialog) if stays() => drop(dialog.show_modal()),
        Some(_) => on_close.run(()),
        None => {}
    };
    // `close` comes some time after Esc. It would undo a shortcut that has opened the dialog again.
    let cancelled = move |event: web_sys::Event| {
        // A file input inside has an event of the same name.
        if event.target() == event.current_target() && !stays() {
            on_close.run(());
        }
    };
    view! {
        <dialog
            node_ref=frame
            aria-label=label
            data-testid="dialog"
            on:cancel=cancelled
            on:close=closed
            on:pointerdown=move |event| began_beside.set_value(is_beside(&event))
            on:click=move |event| {
                if began_beside.try_get_value() == Some(true) && is_beside(&event) && !stays() {
                    on_close.run(());
                }
            }
        >
            <div class="dialog-body">{children()}</div>
        </dialog>
    }
    .into_any()
}
