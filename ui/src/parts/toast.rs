//! Toasts: short-lived messages with the result of an action.

use std::sync::Arc;

use leptos::prelude::*;

use super::{Button, Rows, text::message};
use crate::{
    api::plans::{PlanJob, Plans},
    browser::{pause, spawn_apart},
    model::failure::UserMessage,
};

/// How long a toast is shown, milliseconds.
const SHOWN_MS: u32 = 6_000;
/// The same for the result of an action on several keys.
const UNDO_SHOWN_MS: u32 = 60_000;
/// The same for a save that can be undone.
const SAVE_SHOWN_MS: u32 = 20_000;
/// Maximum number of toasts shown at once.
const MAX_TOASTS: usize = 4;

/// What a click on "Undo" does.
type UndoAction = Arc<dyn Fn() + Send + Sync>;

#[derive(Clone)]
struct Toast {
    number: u64,
    text: UserMessage,
    /// The label and target of a link after the text.
    link: Option<(&'static str, String)>,
    undo: Option<UndoAction>,
}

/// A toast never changes, so its number identifies it.
impl PartialEq for Toast {
    fn eq(&self, other: &Self) -> bool {
        self.number == other.number
    }
}

/// The last toast number used, and the visible toasts.
#[derive(Clone, Copy)]
pub(crate) struct Toasts(RwSignal<(u64, Vec<Toast>)>);

impl Toasts {
    pub(crate) fn start() {
        provide_context(Self(RwSignal::default()));
    }

    pub(crate) fn from_context() -> Self {
        expect_context()
    }

    /// Shows a toast, optionally with the label and target of a link.
    pub(crate) fn show(self, text: impl Into<UserMessage>, link: Option<(&'static str, String)>) {
        self.add(text.into(), link, None, SHOWN_MS);
    }

    /// Shows a toast that offers to take back these revisions, in place of an earlier such toast.
    pub(super) fn show_undo(self, text: String, revisions: Vec<u64>) {
        let (plans, has_revisions) = (Plans::from_context(), !revisions.is_empty());
        let undo: UndoAction = Arc::new(move || plans.open(PlanJob::revisions(revisions.clone())));
        self.remove_undo();
        self.add(
            text.into(),
            None,
            has_revisions.then_some(undo),
            UNDO_SHOWN_MS,
        );
    }

    /// Shows a toast that offers to take back a save, in place of an earlier toast with "Undo". A
    /// click closes the toast and calls `undo`.
    pub(crate) fn show_saved(self, text: UserMessage, undo: Box<dyn Fn() + Send + Sync>) {
        let once: UndoAction = Arc::new(move || {
            self.remove_undo();
            undo();
        });
        self.remove_undo();
        self.add(text, None, Some(once), SAVE_SHOWN_MS);
    }

    fn remove_undo(self) {
        self.0.write().1.retain(|toast| toast.undo.is_none());
    }

    fn add(
        self,
        text: UserMessage,
        link: Option<(&'static str, String)>,
        undo: Option<UndoAction>,
        shown_ms: u32,
    ) {
        let number = self.0.read_untracked().0 + 1;
        self.0.update(|(last, all)| {
            *last = number;
            all.push(Toast {
                number,
                text,
                link,
                undo,
            });
            all.drain(..all.len().saturating_sub(MAX_TOASTS));
        });
        spawn_apart(async move {
            pause(shown_ms).await;
            self.remove(number);
        });
    }

    fn remove(self, number: u64) {
        self.0
            .update(|(_, all)| all.retain(|toast| toast.number != number));
    }
}

/// Shows the result of an action as a toast.
pub(crate) fn toast(text: impl Into<UserMessage>) {
    Toasts::from_context().show(text, None);
}

#[component]
pub(crate) fn ToastList() -> impl IntoView {
    let toasts = Toasts::from_context();
    let row = move |toast: Memo<Toast>| {
        let Toast {
            number,
            text,
            link,
            undo,
        } = toast.get();
        let has_undo = undo.is_some();
        let undo = undo.map(|undo| {
            let run = move || undo();
            view! { <Button class="quiet-button" label="Undo" testid="toast-undo" on_click=run /> }
        });
        view! {
            <div class="toast" data-testid="toast" data-writes=has_undo>
                <span>{message(text.into())}</span>
                {link.map(|(label, href)| view! { <a href=href>{label}</a> })}
                {undo}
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
