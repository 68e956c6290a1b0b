//! Toasts: short-lived messages with the result of an action.

use leptos::prelude::{Get, GetUntracked, RwSignal, Update, provide_context, use_context};

use crate::{
    dom::{View, button, each, el, pause, spawn_apart},
    model::address::Address,
    route::link,
};

/// How long a toast is shown, milliseconds.
const SHOWN_MS: u32 = 6_000;
/// Maximum number of toasts shown at once.
const MOST: usize = 4;

#[derive(Debug, Clone, PartialEq, Eq)]
struct Toast {
    number: u64,
    text: String,
    /// The label and target of a link after the text.
    link: Option<(&'static str, Address)>,
}

/// The last toast number used, and the visible toasts.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Toasts(RwSignal<(u64, Vec<Toast>)>);

impl Toasts {
    /// Creates the toast container; called once, by the shell.
    pub(crate) fn start() -> View {
        let toasts = Self(RwSignal::new((0, Vec::new())));
        provide_context(toasts);
        let row = move |toast: RwSignal<Toast>| {
            let close = move || toasts.remove(toast.get().number);
            el("div")
                .class("toast")
                .testid("toast")
                .child(el("span").text_of(move || toast.get().text))
                .children(
                    toast
                        .get_untracked()
                        .link
                        .map(|(label, to)| link(move || to.clone()).text(label)),
                )
                .child(button("Close").class("quiet-button").on_click(close))
        };
        let items = move || toasts.0.get().1;
        el("div")
            .class("toasts")
            .attr("role", "status")
            .child(each(items, |toast| toast.number.to_string(), row))
            .into()
    }

    fn remove(self, number: u64) {
        self.0
            .update(|(_, all)| all.retain(|toast| toast.number != number));
    }
}

/// Shows the result of an action as a toast.
pub(crate) fn toast(text: impl Into<String>) {
    show(text.into(), None);
}

/// Shows a toast with a link to the result.
pub(crate) fn toast_with_link(text: String, label: &'static str, to: Address) {
    show(text, Some((label, to)));
}

fn show(text: String, link: Option<(&'static str, Address)>) {
    let Some(toasts) = use_context::<Toasts>() else {
        return;
    };
    let mut given = 0;
    toasts.0.update(|(next, all)| {
        *next += 1;
        given = *next;
        all.push(Toast {
            number: given,
            text,
            link,
        });
        let surplus = all.len().saturating_sub(MOST);
        all.drain(..surplus);
    });
    // Detached, because the caller's scope may end before the toast does.
    spawn_apart(async move {
        pause(SHOWN_MS).await;
        toasts.remove(given);
    });
}
