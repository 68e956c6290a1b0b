//! The drafts and writes of one multi-master key.
//!
//! A write sends the context of the values that the user saw, so it never replaces another value.

use conclave_shared::api::{access::Permission, multi::MultiKey};
use leptos::prelude::*;

use crate::{
    api::{Live, Login, multi},
    browser::{after, focus},
    model::{
        connection::StreamStatus,
        failure::UserMessage,
        value::{
            draft::MAX_DISCARDED_DRAFTS,
            line_ends,
            record::{KeyRecord, RecordStamps},
            secret::is_secret,
            syntax::{self, SyntaxLoss},
        },
    },
    pages::keys::value::{
        forms::{FormDrafts, MultiDraft},
        undo::{UndoableSave, multi_bytes},
    },
    parts::{hides_all_values, secret_shown, toast},
};

/// The state of the pane.
#[derive(Clone, Copy)]
pub(super) struct MultiEditor {
    pub(super) key: StoredValue<String>,
    drafts: FormDrafts,
    pub(super) shown: RwSignal<Option<MultiKey>>,
    pub(super) is_secret_shown: RwSignal<bool>,
    /// A confirmation is open: of invalid syntax if there is a draft, else of the deletion.
    pub(super) is_asking: RwSignal<bool>,
    pub(super) is_busy: RwSignal<bool>,
    pub(super) problem: RwSignal<UserMessage>,
    /// The reason why writes are disabled. They need no majority.
    pub(super) refusal: Signal<Option<String>>,
    /// The same, or an empty reason during a write.
    pub(super) off: Signal<Option<String>>,
}

pub(super) fn record(text: &str, content_type: &str) -> KeyRecord {
    KeyRecord::new(
        text.into(),
        content_type.to_owned(),
        RecordStamps::default(),
    )
}

impl MultiEditor {
    pub(super) fn new(key: &str) -> Self {
        let (live, name, is_busy) = (
            Live::from_context(),
            StoredValue::new(key.to_owned()),
            RwSignal::new(false),
        );
        let refusal = move || {
            let is_read_only = live.status.get().is_some_and(|status| status.read_only);
            let is_off = is_read_only || live.connection.get() != StreamStatus::Live;
            let denied = Login::of_tab().lacks(Permission::Write(&name.read_value()));
            denied.or_else(|| live.writes_off.get().filter(|_| is_off))
        };
        let editor = Self {
            key: name,
            drafts: expect_context(),
            shown: RwSignal::new(None),
            is_secret_shown: secret_shown(),
            is_asking: RwSignal::new(false),
            is_busy,
            problem: RwSignal::default(),
            refusal: Signal::derive(refusal),
            off: Signal::derive(move || refusal().or_else(|| is_busy.get().then(String::new))),
        };
        editor.drafts.multi.write().retain(MultiDraft::is_changed);
        editor
            .shown
            .set(untrack(|| editor.draft()).map(|draft| draft.seen));
        editor
    }

    pub(super) fn draft(self) -> Option<MultiDraft> {
        let (key, all) = (self.key.try_get_value()?, self.drafts.multi.read());
        all.iter().find(|draft| draft.seen.key == key).cloned()
    }

    /// Follows the text and the content type that the draft began with, but not each keystroke.
    pub(super) fn edited(self) -> Memo<Option<(String, String)>> {
        Memo::new(move |_| self.draft().map(|it| (it.original, it.content_type)))
    }

    /// Follows whether the pane has a value to hide. Typing does not count, so that the field never
    /// disappears while the user types.
    pub(super) fn has_secret(self) -> Memo<bool> {
        let edited = self.edited();
        Memo::new(move |_| {
            edited.with(|_| ());
            self.drafts.discarded.track();
            let mut values = Vec::new();
            if let Some(shown) = &*self.shown.read() {
                values.extend(shown.values.iter().map(multi_bytes));
            }
            if let Some(draft) = untrack(|| self.draft()) {
                let texts = [draft.original, draft.typed].into_iter();
                values.extend(texts.filter(|it| !it.is_empty()).map(String::into_bytes));
            }
            let (hides_all, key) = (hides_all_values(), self.key.get_value());
            values.iter().any(|it| hides_all || is_secret(&key, it))
        })
    }

    /// Returns the number of this key's discarded drafts.
    pub(super) fn discarded(self) -> usize {
        let (key, all) = (self.key.get_value(), self.drafts.discarded.read());
        all.iter().filter(|it| it.seen.key == key).count()
    }

    /// Ends the draft, and keeps it for [`Self::fetch_back`].
    pub(super) fn discard(self) {
        if let Some(draft) = untrack(|| self.draft()).filter(MultiDraft::is_changed) {
            let is_full = untrack(|| self.discarded()) >= MAX_DISCARDED_DRAFTS;
            let mut all = self.drafts.discarded.write();
            if is_full && let Some(oldest) = all.iter().position(|it| it.seen.key == draft.seen.key)
            {
                all.remove(oldest);
            }
            all.push(draft);
        }
        self.keep(&self.key.get_value(), None);
    }

    /// Restores the last discarded draft with the values that it began from. The present one
    /// becomes the oldest, so that repeating this reaches them all.
    pub(super) fn fetch_back(self) {
        let (key, mut all) = (self.key.get_value(), self.drafts.discarded.write());
        let Some(at) = all.iter().rposition(|it| it.seen.key == key) else {
            return;
        };
        let draft = all.remove(at);
        if let Some(present) = untrack(|| self.draft()).filter(MultiDraft::is_changed) {
            all.insert(0, present);
        }
        self.shown.set(Some(draft.seen.clone()));
        self.keep(&key, Some(draft));
    }

    pub(super) fn delete_discarded(self) {
        let key = self.key.get_value();
        self.drafts
            .discarded
            .write()
            .retain(|it| it.seen.key != key);
    }

    /// Returns the number of values that are shown.
    pub(super) fn count(self) -> usize {
        self.shown.read().as_ref().map_or(0, |it| it.values.len())
    }

    pub(super) fn is_only_value_edited(self) -> bool {
        let is_seen = |draft: MultiDraft| Some(draft.seen) == self.shown.get();
        self.count() == 1 && self.draft().is_some_and(is_seen)
    }

    /// Says what a save replaces, if that is more than one value.
    pub(super) fn replaced(self) -> String {
        match self.count() {
            0 | 1 => String::new(),
            count => format!("Saving replaces the {count} values above."),
        }
    }

    /// Replaces or ends a key's draft.
    pub(super) fn keep(self, key: &str, draft: Option<MultiDraft>) {
        let mut all = self.drafts.multi.write();
        all.retain(|other| other.seen.key != key);
        all.extend(draft);
    }

    pub(super) fn edit(self, original: &str, content_type: &str) {
        let draft = self.shown.get_untracked().map(|seen| MultiDraft {
            seen,
            original: original.to_owned(),
            content_type: content_type.to_owned(),
            typed: line_ends::shown(original),
        });
        self.keep(&self.key.get_value(), draft);
        after(0, || {
            focus("[data-testid=multi-editor]");
        });
    }

    pub(super) fn syntax_loss(self) -> Option<SyntaxLoss> {
        let draft = untrack(|| self.draft())?;
        let old = record(&draft.original, &draft.content_type);
        SyntaxLoss::of(&draft.seen.key, Some(&old), Some(&draft.typed))
    }

    /// Saves the draft, but asks first if it would break JSON or YAML.
    pub(super) fn check_and_save(self) {
        if self.syntax_loss().is_some() {
            self.is_asking.set(true);
        } else {
            self.save();
        }
    }

    pub(super) fn save(self) {
        if let Some(draft) = untrack(|| self.draft()) {
            let text = line_ends::written(&draft.typed, &draft.original);
            let content_type = match draft.content_type.as_str() {
                "" => syntax::content_type(&draft.seen.key, &text).to_owned(),
                _ => draft.content_type,
            };
            self.write(Some((text.into_bytes(), content_type)));
        }
    }

    /// Replaces the values shown by one value, or deletes them.
    pub(super) fn write(self, content: Option<(Vec<u8>, String)>) {
        let Some(MultiKey {
            key,
            context,
            values,
        }) = self.shown.get_untracked()
        else {
            return;
        };
        self.is_busy.set(true);
        self.problem.set(UserMessage::default());
        let saved = content.as_ref().map(|(bytes, _)| bytes.clone());
        let sent = untrack(|| self.draft()).map(|it| it.typed);
        self.drafts.scope.spawn(async move {
            match multi::write(&key, context, content).await {
                Ok(context) => {
                    if let Some(saved) = saved {
                        let done = UndoableSave::Multi {
                            key: key.clone(),
                            context,
                            saved,
                            replaced: values,
                        };
                        done.offer("Saved.".into());
                    } else {
                        toast("Deleted.");
                    }
                    // Text that was typed since, in a pane that was opened again, stays.
                    self.drafts
                        .multi
                        .write()
                        .retain(|it| it.seen.key != key || Some(&it.typed) != sent.as_ref());
                    self.is_asking.try_set(false);
                    // The next write needs the new context, so the controls stay off until it is read.
                    if let Ok(found) = multi::key(&key).await {
                        self.shown.try_set(Some(found));
                    }
                }
                Err(why) if self.problem.is_disposed() => {
                    toast(why.message().prefixed(&format!("Writing {key}: ")))
                }
                Err(why) if why.may_be_applied() => {
                    let advice = match multi::key(&key).await {
                        Ok(found) => {
                            self.shown.try_set(Some(found));
                            " The values below were read again: check whether yours is among them."
                        }
                        Err(_) => "",
                    };
                    self.problem.try_set(why.message().suffixed(advice));
                }
                Err(why) => self.problem.set(why.message()),
            }
            self.is_asking.try_set(false);
            self.is_busy.try_set(false);
        });
    }
}
