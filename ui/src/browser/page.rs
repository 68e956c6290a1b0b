//! The page's address, focus, local storage and global events.

use leptos::{ev::Custom, prelude::*};
use leptos_use_event_listener::use_event_listener;
use wasm_bindgen::JsCast;
use web_sys::{Event, EventTarget, HtmlElement};

/// The dashboard's path with its last `/`: `/ui/`, or `/conclave/ui/` behind a proxy. Every screen
/// is one segment below it.
pub(crate) fn base() -> String {
    let mut path = window().location().pathname().unwrap_or_default();
    path.truncate(path.rfind('/').map_or(0, |last| last + 1));
    path
}

/// Returns the URL of a path of the serving node, such as `/api/status`, with any proxy's prefix.
pub(crate) fn node_url(path: &str) -> String {
    let (origin, base) = (window().location().origin().unwrap_or_default(), base());
    format!(
        "{origin}{}{path}",
        base.strip_suffix("/ui/").unwrap_or_default()
    )
}

/// Returns true while the tab is in the background.
pub(crate) fn is_hidden() -> bool {
    document().hidden()
}

/// Gives the focus to the first element that a selector finds. False when there is none.
pub(crate) fn focus(selector: &str) -> bool {
    let found = document().query_selector(selector).ok().flatten();
    let found = found.and_then(|found| found.dyn_into::<HtmlElement>().ok());
    found.is_some_and(|found| found.focus().is_ok())
}

/// Listens to the window or the document until the current owner is cleaned up.
pub(crate) fn listen(target: &EventTarget, event: &'static str, listener: Box<dyn FnMut(Event)>) {
    drop(use_event_listener(
        target.clone(),
        Custom::<Event>::new(event),
        listener,
    ));
}

/// Reads a value from local storage.
pub(crate) fn stored(name: &str) -> Option<String> {
    window().local_storage().ok()??.get_item(name).ok()?
}

/// Writes a value to local storage, if available.
pub(crate) fn store(name: &str, value: &str) {
    if let Ok(Some(storage)) = window().local_storage() {
        drop(storage.set_item(name, value));
    }
}

/// Deletes a value from local storage.
pub(crate) fn forget(name: &str) {
    if let Ok(Some(storage)) = window().local_storage() {
        drop(storage.remove_item(name));
    }
}
