//! The drafts of all editors, for the parts of the page that must not lose them.

use std::sync::Arc;

use leptos::prelude::*;

/// The editor that a draft belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DraftKind {
    Key,
    MultiKey,
    /// The form "New key", which shows its draft when it is opened again.
    NewKey,
}

/// A value that is not saved.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct UnsavedDraft {
    pub(crate) kind: DraftKind,
    /// The value of the parameter `key` that opens the key; empty for a new key.
    pub(crate) id: String,
    /// The key's name, for display.
    pub(crate) name: String,
    /// 0 for the draft that is being edited. Discarded drafts, which can be restored, count from 1.
    pub(crate) discarded: usize,
}

/// Every draft with its text. The editors write the list.
#[derive(Debug, Clone, Copy)]
pub(crate) struct UnsavedDrafts {
    /// Changes with each keystroke. A text may be a secret, so it is for copying, not for display.
    /// The text of a binary file's draft is empty.
    pub(crate) texts: RwSignal<Vec<(UnsavedDraft, Arc<str>)>>,
    /// Changes only when a draft begins or ends, or a new key is renamed.
    pub(crate) list: Memo<Vec<UnsavedDraft>>,
}

impl UnsavedDrafts {
    pub(crate) fn start() {
        let texts = RwSignal::<Vec<(UnsavedDraft, Arc<str>)>>::default();
        let list = Memo::new(move |_| texts.read().iter().map(|it| it.0.clone()).collect());
        provide_context(Self { texts, list });
    }

    pub(crate) fn from_context() -> Self {
        expect_context()
    }

    pub(crate) fn is_any(self) -> bool {
        !self.list.read().is_empty()
    }
}
