//! The drafts of "New key" and of multi-master keys, which outlive their dialog or pane.

use std::sync::Arc;

use conclave_shared::api::{access::Permission, multi::MultiKey};
use leptos::prelude::*;

use crate::{
    api::Login,
    browser::TaskScope,
    model::{invisible::visible, value::line_ends},
    parts::{DraftKind, UnsavedDraft},
};

/// An edit of a multi-master key.
#[derive(Clone)]
pub(in crate::pages::keys) struct MultiDraft {
    /// The values that the user saw. A save replaces only these.
    pub(in crate::pages::keys) seen: MultiKey,
    pub(in crate::pages::keys) original: String,
    pub(in crate::pages::keys) content_type: String,
    pub(in crate::pages::keys) typed: String,
}

impl MultiDraft {
    pub(in crate::pages::keys) fn is_changed(&self) -> bool {
        self.typed != line_ends::shown(&self.original)
    }
}

/// The drafts, as context.
#[derive(Clone, Copy)]
pub(in crate::pages::keys) struct FormDrafts {
    /// Name, value and TTL of a new key. They are a draft while the value is not empty.
    pub(in crate::pages::keys) new_key: [RwSignal<String>; 3],
    pub(in crate::pages::keys) multi: RwSignal<Vec<MultiDraft>>,
    /// The discarded drafts of multi-master keys, oldest first.
    pub(in crate::pages::keys) discarded: RwSignal<Vec<MultiDraft>>,
    /// A new key is set aside, because the token may not read it.
    pub(super) has_aside: RwSignal<bool>,
    /// The scope of their writes, which must end a draft even after its screen was left.
    pub(in crate::pages::keys) scope: TaskScope,
}

impl FormDrafts {
    pub(super) fn start() -> Self {
        let drafts = Self {
            new_key: Default::default(),
            multi: RwSignal::default(),
            discarded: RwSignal::default(),
            has_aside: RwSignal::new(false),
            scope: TaskScope::current(),
        };
        provide_context(drafts);
        Effect::new(move |aside: Option<Vec<[String; 3]>>| {
            Login::of_tab().token.track();
            untrack(|| drafts.follow_token(aside.unwrap_or_default()))
        });
        drafts
    }

    /// Sets the new key aside while the token may not read it, and takes back one that it may read.
    fn follow_token(self, mut aside: Vec<[String; 3]>) -> Vec<[String; 3]> {
        let typed = self.new_key.map(|it| it.get());
        if !typed[1].is_empty() {
            aside.push(typed);
        }
        let is_readable = |it: &[String; 3]| Login::of_tab().allows(Permission::Read(&it[0]));
        let shown = aside
            .iter()
            .rposition(is_readable)
            .map(|at| aside.remove(at));
        for (field, text) in self.new_key.into_iter().zip(shown.unwrap_or_default()) {
            field.set(text);
        }
        self.has_aside.set(!aside.is_empty());
        aside
    }

    pub(super) fn drafts(self) -> Vec<(UnsavedDraft, Arc<str>)> {
        let mut all = Vec::new();
        let mut add = |kind, id: &str, name: String, discarded, text: &str| {
            let id = id.to_owned();
            all.push((
                UnsavedDraft {
                    kind,
                    id,
                    name,
                    discarded,
                },
                text.into(),
            ));
        };
        for draft in self.multi.read().iter().filter(|it| it.is_changed()) {
            let key = &draft.seen.key;
            add(DraftKind::MultiKey, key, visible(key), 0, &draft.typed);
        }
        for (at, draft) in self.discarded.read().iter().enumerate() {
            let key = &draft.seen.key;
            add(DraftKind::MultiKey, key, visible(key), at + 1, &draft.typed);
        }
        let [name, value, _] = self.new_key;
        if !value.read().is_empty() {
            let name = match name.read().as_str() {
                "" => "New key".to_owned(),
                typed => visible(typed),
            };
            add(DraftKind::NewKey, "", name, 0, &value.read());
        }
        all
    }
}
