//! The clipboard, and files that the user chooses or saves.

use js_sys::futures::JsFuture;
use leptos::prelude::{document, window};
use wasm_bindgen::{JsCast, closure::Closure};
use web_sys::{
    Blob, DataTransfer, Event, HtmlAnchorElement, HtmlElement, HtmlInputElement,
    HtmlTextAreaElement, Url,
};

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
    // The field has turned every CR into LF, so the event gets the exact text.
    let exact = text.to_owned();
    let on_copy = Closure::<dyn FnMut(Event)>::new(move |event: Event| {
        let set = js_sys::Reflect::get(&event, &"clipboardData".into()).and_then(|data| {
            data.unchecked_into::<DataTransfer>()
                .set_data("text/plain", &exact)
        });
        if set.is_ok() {
            event.prevent_default();
        }
    });
    area.set_oncopy(Some(on_copy.as_ref().unchecked_ref()));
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

/// Decodes standard Base64. The result is empty if the text is invalid.
pub(crate) fn from_base64(text: &str) -> Vec<u8> {
    let decoded = window().atob(text).unwrap_or_default();
    decoded.chars().map(|byte| byte as u8).collect()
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
