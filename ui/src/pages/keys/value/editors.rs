//! Editing state per key. Drafts and in-flight writes outlive the pane, so they survive a visit to
//! another key or screen.

use std::{collections::BTreeMap, sync::Arc};

use conclave_shared::api::access::Permission;
use leptos::prelude::*;
use wasm_bindgen::JsCast;
use web_sys::BeforeUnloadEvent;

use super::{forms::FormDrafts, questions::PaneQuestion};
use crate::{
    api::{Live, Loader, Login, values::ReadSource},
    browser::{TaskScope, listen},
    model::{
        key_id,
        news::LiveEvent,
        text::with_readable_names,
        value::{
            draft::Draft,
            editing::{EditState, RemoteEdit},
            record::KeyRecord,
        },
    },
    parts::{DraftKind, EditorFocus, UnsavedDraft, UnsavedDrafts, signed},
};

/// The keys that are open or have unsaved state, each with the owner of its signals.
#[derive(Clone, Copy)]
struct OpenEditors {
    kept: RwSignal<BTreeMap<String, (KeyEditor, Owner)>>,
    app: TaskScope,
}

/// A handle to one key's editing state.
#[derive(Debug, Clone, Copy)]
pub(super) struct KeyEditor {
    key: StoredValue<String>,
    /// The scope of tasks that live as long as the state, which is never dropped during a write.
    scope: TaskScope,
    pub(super) state: RwSignal<EditState>,
    /// Reads the value while the pane is open.
    pub(super) loader: StoredValue<Option<Loader>>,
    /// How the last read was served.
    pub(super) source: RwSignal<Option<ReadSource>>,
    /// Revision of the user's own last restore.
    pub(super) restored: RwSignal<u64>,
    /// The open dialog.
    pub(super) question: RwSignal<Option<PaneQuestion>>,
}

/// Provides the editors as context, and asks before the tab is closed with unsaved changes.
pub(in crate::pages) fn start() {
    let editors = OpenEditors {
        kept: RwSignal::default(),
        app: TaskScope::current(),
    };
    provide_context(editors);
    let forms = FormDrafts::start();
    EditorFocus::start();
    let drafts = UnsavedDrafts::from_context();
    Effect::new(move || {
        let mut all = editors.drafts();
        all.extend(forms.drafts());
        let login = Login::of_tab();
        login.token.track();
        login
            .has_drafts
            .set_value(forms.has_aside.get() || !all.is_empty());
        // A draft stays through a new log-in, but only a token that may read its key sees it.
        all.retain(|(it, _)| {
            it.kind == DraftKind::NewKey || login.allows(Permission::Read(&it.id))
        });
        drafts.texts.set(all);
    });
    let ask = move |event: web_sys::Event| {
        let is_writing = |(work, _): &(KeyEditor, Owner)| work.state.read().is_writing();
        let has_unlisted = Login::of_tab().has_drafts.get_value();
        if has_unlisted
            || untrack(|| drafts.is_any() || editors.kept.read().values().any(is_writing))
        {
            event.prevent_default();
            event
                .unchecked_ref::<BeforeUnloadEvent>()
                .set_return_value("unsaved");
        }
    };
    listen(&window(), "beforeunload", Box::new(ask));
}

/// Opens a key, and drops the state of earlier keys that have no draft, write in flight or undoable
/// deletion.
pub(super) fn open(key: &str) -> KeyEditor {
    let editors: OpenEditors = expect_context();
    editors.drop_unneeded();
    let mut found = editors
        .kept
        .read_untracked()
        .get(key)
        .map(|(work, _)| *work);
    editors.app.run(&mut || {
        if found.is_none() {
            let owner = Owner::new();
            let work = *found.insert(owner.with(|| KeyEditor::new(key)));
            editors.kept.write().insert(key.to_owned(), (work, owner));
        }
    });
    found.expect("the app outlives its screens")
}

impl OpenEditors {
    fn drafts(self) -> Vec<(UnsavedDraft, Arc<str>)> {
        let mut all = Vec::new();
        for (id, (work, _)) in self.kept.read().iter() {
            let state = work.state.read();
            let discarded = state.dropped.iter().map(|it| Some(&it.0));
            let drafts = std::iter::once(state.draft.as_ref()).chain(discarded);
            for (discarded, draft) in drafts.enumerate() {
                let text = match draft {
                    Some(Draft::Text(text)) => Arc::clone(text),
                    Some(file) => file.text().unwrap_or_default().into(),
                    None => continue,
                };
                let draft = UnsavedDraft {
                    kind: DraftKind::Key,
                    id: id.clone(),
                    name: key_id::label(id),
                    discarded,
                };
                all.push((draft, text));
            }
        }
        all
    }

    fn drop_unneeded(self) {
        let mut ended = Vec::new();
        self.kept.write().retain(|_, (work, owner)| {
            let is_needed = work.state.read_untracked().is_needed();
            ended.extend((!is_needed).then(|| owner.clone()));
            is_needed
        });
        ended.iter().for_each(Owner::cleanup);
    }
}

impl KeyEditor {
    fn new(key: &str) -> Self {
        let work = Self {
            key: StoredValue::new(key.to_owned()),
            scope: TaskScope::current(),
            state: RwSignal::default(),
            loader: StoredValue::new(None),
            source: RwSignal::new(None),
            restored: RwSignal::new(0),
            question: RwSignal::new(None),
        };
        Live::from_context().on_news(move |batch| work.news(batch));
        work
    }

    /// Returns why the token may not write this key.
    pub(super) fn denied(self) -> Option<String> {
        Login::of_tab().lacks(Permission::Write(&self.key()))
    }

    /// Returns whether the value cannot be edited, because of the token or of the key's name.
    pub(super) fn is_read_only(self) -> bool {
        self.denied().is_some() || key_id::why_not_editable(&self.key()).is_some()
    }

    /// Returns why a write button is disabled, apart from the state of the node.
    pub(super) fn write_off(self) -> Option<String> {
        self.denied()
            .or_else(|| self.state.read().is_writing().then(|| "Saving…".to_owned()))
    }

    /// Returns the key's id, which is not for display.
    pub(super) fn key(self) -> String {
        self.key.get_value()
    }

    /// Changes the state, unless it was dropped meanwhile.
    pub(super) fn update(self, change: impl FnOnce(&mut EditState)) {
        self.state.try_update(change);
    }

    /// Opens a dialog about the record that is shown.
    pub(super) fn ask(self, question: fn(Arc<KeyRecord>) -> PaneQuestion) {
        self.question.set(self.opened().map(question));
    }

    /// Returns the record that is shown, without tracking.
    pub(super) fn opened(self) -> Option<Arc<KeyRecord>> {
        self.state.read_untracked().opened().cloned()
    }

    /// Calls `write` once the author has given or declined a name.
    pub(super) fn signed(self, write: Arc<dyn Fn() + Send + Sync>) {
        signed(self.scope, write);
    }

    pub(super) fn spawn(self, task: impl Future<Output = ()> + 'static) {
        self.scope.spawn(task);
    }

    /// Reads the value again at once, if the pane is open.
    pub(super) fn read(self) {
        if let Some(loader) = self.loader.get_value() {
            loader.refetch();
        }
    }

    fn news(self, batch: &[LiveEvent]) {
        let key = self.key();
        for news in batch {
            match news {
                LiveEvent::Key(event, change) if key_id::of_change(change) == key => {
                    let change = RemoteEdit {
                        event: *event,
                        revision: change.revision,
                        origin: with_readable_names(
                            change.client.as_ref().unwrap_or(&change.origin),
                        ),
                        wall_time_ms: change.wall_time_ms,
                    };
                    self.update(|state| state.on_change(change));
                }
                // The address leads to another cluster now, whose revisions may be lower.
                LiveEvent::Gap { after: 0, .. } if !self.state.read_untracked().is_needed() => {
                    self.state.set(EditState::default());
                }
                _ => {}
            }
        }
    }
}
