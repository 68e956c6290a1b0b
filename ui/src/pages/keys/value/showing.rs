//! How the open pane shows its value. Unlike a draft, these choices end with the pane.

use leptos::prelude::*;

use super::editors::KeyEditor;
use crate::{
    model::{
        address::VALUE_MODE,
        value::{
            json,
            masked_edit::{has_secret, masked_edit},
            mode::ValueMode,
            record::beginning,
            syntax::{SyntaxRule, ValueFormat},
        },
    },
    parts::{SecretsShown, ViewState, hides_all_values, secret_shown, toast},
};

/// Says that a masked view cannot be edited.
pub(in crate::pages::keys) const SHOW_FIRST: &str = "Show the secret to edit the value.";
/// Values larger than this many bytes are initially shown truncated.
const MAX_WHOLE_BYTES: usize = 256 << 10;
/// Bytes shown of a truncated value.
pub(super) const PART_BYTES: usize = 64 << 10;

/// The state that the menu, the editor and the foot share.
#[derive(Clone, Copy)]
pub(in crate::pages::keys) struct ValueView {
    pub(super) work: KeyEditor,
    pub(super) mode: Memo<ValueMode>,
    pub(super) rule: Memo<SyntaxRule>,
    pub(super) has_draft: Memo<bool>,
    /// Only the beginning of a large value is shown, until the user sets `is_all`.
    pub(super) is_part: Memo<bool>,
    pub(super) is_all: RwSignal<bool>,
    /// Stored JSON is shown formatted, which makes no draft.
    pub(super) is_formatted: RwSignal<bool>,
    /// The changes of the draft are shown in place of the editor.
    pub(super) is_diff: RwSignal<bool>,
    /// What is shown of a value with a secret; `None` for any other value.
    pub(super) masked: Signal<Option<String>>,
    pub(super) is_secret_shown: RwSignal<bool>,
}

impl ValueView {
    /// Also provides the switch of secrets to every diff in the pane.
    pub(super) fn new(work: KeyEditor) -> Self {
        let chosen = ViewState::from_context().param(VALUE_MODE);
        let [is_all, is_formatted, is_diff]: [RwSignal<bool>; 3] = Default::default();
        let is_secret_shown = secret_shown();
        provide_context(SecretsShown(is_secret_shown));
        let has_draft = Memo::new(move |_| work.state.read().draft.is_some());
        Effect::new(move || {
            if has_draft.get() {
                is_formatted.set(false);
            } else {
                is_diff.set(false);
            }
        });
        // The rule parses the stored value, so it must not follow each keystroke.
        let opened = Memo::new(move |_| work.state.read().opened().cloned());
        // Typing does not count, so that the field never disappears while the user types.
        let stage = Memo::new(move |_| {
            let state = work.state.read();
            let compared = state.compared.as_ref().map(|it| it.revision);
            (
                state.opened().map(|it| it.revision),
                compared,
                state.exchanges,
            )
        });
        let judged_key = move || (!hides_all_values()).then(|| work.key());
        let has_secret = Memo::new(move |_| {
            stage.with(|_| ());
            has_secret(judged_key().as_deref(), &work.state.read_untracked())
        });
        let masked = Memo::new(move |_| match (has_secret.get(), is_secret_shown.get()) {
            (false, _) => None,
            // Nobody sees the mask, and making it would slow down typing.
            (true, true) => Some(String::new()),
            (true, false) => Some(masked_edit(judged_key().as_deref(), &work.state.read())),
        });
        let is_large = move || work.state.read().shown_bytes().len() > MAX_WHOLE_BYTES;
        Self {
            work,
            mode: Memo::new(move |_| ValueMode::of(&work.state.read(), chosen.read().as_deref())),
            rule: Memo::new(move |_| SyntaxRule::of(&work.key(), opened.read().as_deref())),
            has_draft,
            is_part: Memo::new(move |_| !is_all.get() && is_large()),
            is_all,
            is_formatted,
            is_diff,
            masked: masked.into(),
            is_secret_shown,
        }
    }

    /// Returns whether a mask stands in place of the value.
    pub(super) fn is_hidden(self) -> bool {
        self.masked.read().is_some() && !self.is_secret_shown.get()
    }

    /// Returns whether the field is shown, and holds JSON.
    pub(super) fn can_format(self) -> bool {
        let is_json = self.rule.get().format == Some(ValueFormat::Json);
        let is_compared = self.work.state.read().compared.is_some();
        is_json && self.mode.get() == ValueMode::Text && !self.is_hidden() && !is_compared
    }

    /// Formats a draft. Without a draft, it only changes the view.
    pub(super) fn format(self) {
        let formatted = self.work.state.read_untracked().text().map(json::format);
        match formatted {
            Some(Err(fault)) => toast(format!("Not formatted. {}", fault.sentence())),
            Some(Ok(text)) if self.has_draft.get_untracked() => {
                self.work.update(|state| state.typed(&text));
            }
            _ => self.is_formatted.set(!self.is_formatted.get_untracked()),
        }
    }

    fn formatted(self) -> Option<String> {
        let state = self.work.state.read();
        if !self.is_formatted.get() || state.draft.is_some() || self.is_part.get() {
            return None;
        }
        json::format(state.text()?).ok()
    }

    /// Returns the text of the field.
    pub(super) fn text(self) -> String {
        let most = if self.is_part.get() {
            PART_BYTES
        } else {
            usize::MAX
        };
        self.formatted().unwrap_or_else(|| {
            beginning(self.work.state.read().text().unwrap_or_default(), most).to_owned()
        })
    }

    /// Returns what the field shows, but whole, with its own line endings, and never masked.
    pub(super) fn copied(self) -> String {
        self.formatted().unwrap_or_else(|| {
            String::from_utf8_lossy(&self.work.state.read().exact_bytes()).into_owned()
        })
    }
}
