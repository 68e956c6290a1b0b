//! The crash screen. After a panic it replaces the page, which would otherwise look alive but be
//! frozen. It uses no component, because the panic may have left the reactive system locked.

use std::sync::Once;

use leptos::prelude::{document, window};
use wasm_bindgen::{JsCast, closure::Closure};

/// Installs the panic hook that shows the crash screen.
pub(crate) fn show_crashes() {
    std::panic::set_hook(Box::new(|panic| {
        static ONCE: Once = Once::new();
        // Remaining tasks may panic too; only the first panic shows the cause.
        ONCE.call_once(|| {
            let location = panic.location().map(ToString::to_string);
            let text = panic.payload_as_str().unwrap_or("no message");
            show(&format!("{text} ({})", location.unwrap_or_default()));
        });
    }));
}

fn show(message: &str) -> Option<()> {
    let host = document().get_element_by_id("app")?;
    host.set_inner_html(&document().get_element_by_id("stopped")?.inner_html());
    // Aborts the stream and all pending requests.
    drop(window().stop());
    host.query_selector("pre")
        .ok()??
        .set_text_content(Some(message));
    let reload = Closure::<dyn Fn()>::new(|| drop(window().location().reload())).into_js_value();
    let button = host.query_selector("button").ok()??;
    button
        .add_event_listener_with_callback("click", reload.unchecked_ref())
        .ok()
}
