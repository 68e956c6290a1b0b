//! Buttons, and the reason why they are disabled.

use leptos::prelude::*;

use super::{Icon, Line, aria};
use crate::{
    api::Live,
    browser::{after, copy},
};

/// How long a copy button shows its result, milliseconds.
const FEEDBACK_SHOWN_MS: u32 = 2_000;

/// A button. Without `on_click`, it submits its form.
#[component]
pub(crate) fn Button(
    #[prop(into)] label: Signal<String>,
    #[prop(optional)] class: Option<&'static str>,
    #[prop(optional)] testid: Option<&'static str>,
    #[prop(optional)] icon: Option<&'static str>,
    #[prop(optional, into)] on_click: Option<Callback<()>>,
    /// The name for screen readers, where the label alone is not clear.
    #[prop(optional, into)]
    name: Option<Signal<String>>,
    #[prop(optional, into)] hidden: Option<Signal<bool>>,
    #[prop(optional, into)] pressed: Option<Signal<bool>>,
    /// The reason why the button is disabled, which may be empty; `None` while it is enabled.
    #[prop(optional, into)]
    off: Option<Signal<Option<String>>>,
    /// The button is also disabled while the node cannot write, and ignores a second click.
    #[prop(optional)]
    writes: bool,
) -> impl IntoView {
    let writes_off = writes.then(|| Live::from_context().writes_off);
    let reason = move || writes_off.and_then(|off| off.get()).or_else(|| off?.get());
    view! {
        <button
            type=if on_click.is_some() { "button" } else { "submit" }
            class=class
            data-testid=testid
            data-writes=writes
            aria-label=move || Some(name?.get())
            aria-pressed=move || Some(aria(pressed?.get()))
            hidden=move || hidden.is_some_and(|hidden| hidden.get())
            disabled=move || reason().is_some()
            title=move || reason().filter(|reason| !reason.is_empty())
            on:click=move |_| {
                on_click.map(|run| run.try_run(()));
            }
        >
            {icon.map(|name| view! { <Icon name /> })}
            {label}
        </button>
    }
    .into_any()
}

/// Says why the write buttons nearby are disabled: `denied` by the token, or refused by the node.
#[component]
pub(crate) fn WhyOff(#[prop(into)] denied: Signal<Option<String>>) -> impl IntoView {
    let live = Live::from_context();
    let text = move || {
        let refused = live
            .writes_off
            .get()
            .filter(|_| live.cluster.read().is_some());
        let reason = denied.get().or(refused);
        reason
            .map(|reason| format!("Changes are disabled. {reason}"))
            .unwrap_or_default()
    };
    view! { <Line class="hint" testid="why-off" text /> }
}

/// A button that copies a text, and says whether that worked.
#[component]
pub(crate) fn CopyButton(
    #[prop(into)] text: Signal<String>,
    #[prop(default = "Copy")] label: &'static str,
    #[prop(default = "copy")] testid: &'static str,
) -> impl IntoView {
    let caption = RwSignal::new(label);
    let run = move || {
        caption.set(if copy(&text.get_untracked()) {
            "Copied"
        } else {
            "Not copied"
        });
        after(FEEDBACK_SHOWN_MS, move || caption.set(label));
    };
    view! {
        <span aria-live="polite">
            <Button class="quiet-button" testid label=move || caption.get() on_click=run />
        </span>
    }
}

/// A shell command with a button that copies it.
#[component]
pub(crate) fn Command(
    #[prop(into)] text: Signal<String>,
    #[prop(default = "command-text")] testid: &'static str,
) -> impl IntoView {
    view! {
        <div class="command">
            <code tabindex="0" data-testid=testid>{text}</code>
            <CopyButton text />
        </div>
    }
    .into_any()
}
