//! The crash screen. After a panic it replaces the page, which would otherwise look alive but be
//! frozen.

use std::{panic::PanicHookInfo, sync::Once};

use leptos::prelude::{document, window};

use crate::dom::{View, button, el};

/// Installs the panic hook that shows the crash screen.
pub(crate) fn watch() {
    std::panic::set_hook(Box::new(|panic| {
        static ONCE: Once = Once::new();
        // Remaining tasks may panic too; only the first panic shows the cause.
        ONCE.call_once(|| show(&message(panic)));
    }));
}

fn message(panic: &PanicHookInfo<'_>) -> String {
    let location = panic.location().map(ToString::to_string);
    let text = panic.payload_as_str().unwrap_or("no message");
    format!("{text} ({})", location.unwrap_or_default())
}

fn show(message: &str) {
    let Some(host) = document().get_element_by_id("app") else {
        return;
    };
    host.set_inner_html("");
    // Aborts the stream and all pending requests.
    drop(window().stop());
    // Fails only if navigation is blocked.
    let reload = || drop(window().location().reload());
    let text = "Your saved data is safe, and the cluster is not affected.";
    let page = el("main")
        .class("stopped")
        .testid("stopped")
        .attr("role", "alert")
        .child(el("h1").text("The dashboard crashed"))
        .child(el("p").text(text))
        .child(el("pre").class("mono").text(message))
        .child(
            el("p").child(
                button("Reload the dashboard")
                    .class("primary")
                    .on_click(reload),
            ),
        );
    View::from(page).mount(&host);
}
