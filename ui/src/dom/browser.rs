//! Browser APIs other than elements: clocks, timers, tasks, storage, the clipboard, files.

use std::{future::poll_fn, task::Poll};

use gloo_timers::{callback::Interval, future::TimeoutFuture};
use js_sys::futures::JsFuture;
use leptos::prelude::{
    GetUntracked, RwSignal, Set, StoredValue, WithValue, document, on_cleanup, window,
};
use wasm_bindgen::{JsCast, JsValue, closure::Closure};
use web_sys::{
    Blob, Element, Event, HtmlAnchorElement, HtmlElement, HtmlInputElement, HtmlTextAreaElement,
    KeyboardEvent, ResizeObserver, Url,
};

use super::part::{LocalTask, PageScope, spawn};

/// Monotonic milliseconds since the page was opened; 0 without the Performance API.
pub(crate) fn monotonic_ms() -> f64 {
    window().performance().map_or(0.0, |clock| clock.now())
}

/// This browser's wall clock, milliseconds since 1970.
pub(crate) fn now_ms() -> f64 {
    js_sys::Date::now()
}

/// Runs tasks concurrently until all are done.
pub(crate) async fn all(mut tasks: Vec<LocalTask>) {
    poll_fn(move |context| {
        tasks.retain_mut(|task| task.as_mut().poll(context).is_pending());
        match tasks.is_empty() {
            true => Poll::Ready(()),
            false => Poll::Pending,
        }
    })
    .await;
}

/// Sleeps for `ms` milliseconds.
pub(crate) fn pause(ms: u32) -> TimeoutFuture {
    TimeoutFuture::new(ms)
}

/// Calls `run` once after `ms`, unless the current reactive scope ends first.
pub(crate) fn after(ms: u32, run: impl FnOnce() + 'static) {
    after_boxed(ms, Box::new(run));
}

fn after_boxed(ms: u32, run: Box<dyn FnOnce()>) {
    spawn(async move {
        pause(ms).await;
        run();
    });
}

/// Calls `run` periodically in the current reactive scope, until that scope is disposed.
pub(crate) fn every(ms: u32, run: impl FnMut() + 'static) {
    every_boxed(ms, Box::new(run));
}

fn every_boxed(ms: u32, mut run: Box<dyn FnMut()>) {
    let part = PageScope::from_context();
    StoredValue::new_local(Interval::new(ms, move || part.act(&mut run)));
}

/// Tracks an element's width in CSS pixels; 0 until it is rendered.
pub(crate) fn width_of(element: &Element) -> RwSignal<f64> {
    let width = RwSignal::new(0.0);
    let observed = element.clone();
    let changed: Box<dyn FnMut()> = Box::new(move || {
        let now = f64::from(observed.client_width());
        if width
            .try_get_untracked()
            .is_some_and(|last| (last - now).abs() > 0.5)
        {
            width.set(now);
        }
    });
    let changed = Closure::wrap(changed).into_js_value();
    if let Ok(observer) = ResizeObserver::new(changed.unchecked_ref()) {
        observer.observe(element);
        let observer = StoredValue::new_local(observer);
        on_cleanup(move || {
            observer.try_with_value(ResizeObserver::disconnect);
        });
    }
    width
}

/// Adds a listener to a long-lived target. It runs in the current reactive scope and is removed
/// with it.
pub(crate) fn listen_here(
    target: &web_sys::EventTarget,
    event: &'static str,
    mut listener: Box<dyn FnMut(Event)>,
) {
    let part = PageScope::from_context();
    let acting: Box<dyn FnMut(Event)> = Box::new(move |event| part.act(|| listener(event)));
    let closure = Closure::wrap(acting);
    // Fails only for an invalid listener.
    drop(target.add_event_listener_with_callback(event, closure.as_ref().unchecked_ref()));
    let kept = StoredValue::new_local((target.clone(), closure));
    on_cleanup(move || {
        kept.try_with_value(|(target, closure)| {
            drop(
                target.remove_event_listener_with_callback(event, closure.as_ref().unchecked_ref()),
            );
        });
    });
}

/// Returns the current value of the target of an `input` or `change` event.
pub(crate) fn target_value(event: &Event) -> String {
    let Some(target) = event.target() else {
        return String::new();
    };
    if let Some(input) = target.dyn_ref::<HtmlInputElement>() {
        return input.value();
    }
    if let Some(area) = target.dyn_ref::<HtmlTextAreaElement>() {
        return area.value();
    }
    let value = js_sys::Reflect::get(&target, &JsValue::from_str("value"));
    value
        .ok()
        .and_then(|value| value.as_string())
        .unwrap_or_default()
}

/// Returns whether the box of a `change` event is checked now.
pub(crate) fn checked(event: &Event) -> bool {
    let target = event
        .target()
        .and_then(|target| target.dyn_into::<HtmlInputElement>().ok());
    target.is_some_and(|input| input.checked())
}

/// Returns the name of the key of a keyboard event, such as `Enter`.
pub(crate) fn key_of(event: &Event) -> String {
    event
        .dyn_ref::<KeyboardEvent>()
        .map(KeyboardEvent::key)
        .unwrap_or_default()
}

/// Gives the focus to the first element that a selector finds. False when there is none.
pub(crate) fn focus(selector: &str) -> bool {
    let found = document().query_selector(selector).ok().flatten();
    let found = found.and_then(|found| found.dyn_into::<HtmlElement>().ok());
    found.is_some_and(|found| found.focus().is_ok())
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

/// Copies text to the clipboard, even over plain HTTP, where the Clipboard API is unavailable.
/// Returns false if the browser refuses.
pub(crate) fn copy(text: &str) -> bool {
    let Ok(area) = document().create_element("textarea") else {
        return false;
    };
    let area: HtmlTextAreaElement = area.unchecked_into();
    area.set_value(text);
    area.set_class_name("off-screen");
    let focused = document().active_element();
    let Some(body) = document().body() else {
        return false;
    };
    // Nothing outside a modal dialog can be selected.
    let dialog = focused
        .as_ref()
        .and_then(|element| element.closest("dialog").ok()?);
    drop(dialog.unwrap_or_else(|| body.into()).append_child(&area));
    area.select();
    let document: web_sys::HtmlDocument = document().unchecked_into();
    let is_copied = document.exec_command("copy").unwrap_or(false);
    area.remove();
    if let Some(focused) = focused.and_then(|element| element.dyn_into::<HtmlElement>().ok()) {
        drop(focused.focus());
    }
    is_copied
}

/// A file that the user chose.
pub(crate) struct ChosenFile {
    pub(crate) name: String,
    pub(crate) content_type: String,
    pub(crate) bytes: Vec<u8>,
}

/// Reads up to `most` bytes of the file selected in a file input's `change` event.
pub(crate) async fn chosen_file(event: Event, most: u32) -> Option<ChosenFile> {
    let input: HtmlInputElement = event.target()?.dyn_into().ok()?;
    let file = input.files()?.get(0)?;
    let blob = file.slice_with_i32_and_i32(0, i32::try_from(most).unwrap_or(i32::MAX));
    let buffer = JsFuture::from(blob.ok()?.array_buffer()).await.ok()?;
    // Reset the input so that the same file can be chosen again.
    input.set_value("");
    Some(ChosenFile {
        name: file.name(),
        content_type: file.type_(),
        bytes: js_sys::Uint8Array::new(&buffer).to_vec(),
    })
}

/// Lets the user save bytes as a file.
pub(crate) fn download(name: &str, bytes: &[u8]) {
    let parts = js_sys::Array::of1(&js_sys::Uint8Array::from(bytes));
    let Ok(blob) = Blob::new_with_u8_array_sequence(&parts) else {
        return;
    };
    let Ok(url) = Url::create_object_url_with_blob(&blob) else {
        return;
    };
    if let Ok(link) = document().create_element("a") {
        let link: HtmlAnchorElement = link.unchecked_into();
        link.set_href(&url);
        link.set_download(name);
        link.click();
    }
    drop(Url::revoke_object_url(&url));
}
