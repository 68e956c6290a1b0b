//! Toasts: short-lived messages with the result of an action.

use leptos::prelude::*;

use super::{Button, Rows, Span};
use crate::browser::{pause, spawn_apart};

/// How long a toast is shown, milliseconds.
const SHOWN_MS: u32 = 6_000;
/// Maximum number of toasts shown at once.
const MOST: usize = 4;

#[derive(Debug, Clone, PartialEq, Eq)]
struct Toast {
    number: u64,
    text: String,
    /// The label and target of a link after the text.
    link: Option<(&'static str, String)>,
}

/// The last toast number used, and the visible toasts.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Toasts(RwSignal<(u64, Vec<Toast>)>);

impl Toasts {
    pub(crate) fn start() {
        provide_context(Self(RwSignal::default()));
    }

    pub(crate) fn from_context() -> Self {
        expect_context()
    }

    /// Shows a toast, optionally with the label and target of a link.
    pub(crate) fn show(self, text: String, link: Option<(&'static str, String)>) {
        let number = self.0.read_untracked().0 + 1;
        self.0.update(|(last, all)| {
            *last = number;
            all.push(Toast { number, text, link });
            all.drain(..all.len().saturating_sub(MOST));
        });
        spawn_apart(async move {
            pause(SHOWN_MS).await;
            self.remove(number);
        });
    }

    fn remove(self, number: u64) {
        self.0
            .update(|(_, all)| all.retain(|toast| toast.number != number));
    }
}

/// Shows the result of an action as a toast.
pub(crate) fn toast(text: impl Into<String>) {
    Toasts::from_context().show(text.into(), None);
}

#[component]
pub(crate) fn ToastList() -> impl IntoView {
    let toasts = Toasts::from_context();
    let row = move |toast: Memo<Toast>| {
        let Toast { number, text, link } = toast.get();
        view! {
            <div class="toast" data-testid="toast">
                <Span text />
                {link.map(|(label, href)| view! { <a href=href>{label}</a> })}
                <Button class="quiet-button" label="Close" on_click=move || toasts.remove(number) />
            </div>
        }
    };
    view! {
        <div class="toasts" role="status">
            <Rows each=move || toasts.0.get().1 key=|toast| toast.number.to_string() children=row />
        </div>
    }
}
