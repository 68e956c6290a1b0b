//! Editing state per key. Drafts and in-flight writes outlive the pane, so they survive a visit to
//! another key or screen.

use std::{collections::BTreeMap, sync::Arc};

use conclave_shared::{ReadLevel, api::access::Permission};
use leptos::prelude::*;
use wasm_bindgen::JsCast;
use web_sys::BeforeUnloadEvent;

use super::{forms::FormDrafts, questions::PaneQuestion};
use crate::{
    api::{
        Live, Login,
        values::{self, ReadSource},
    },
    browser::{TaskScope, listen},
    model::{
        key_id,
        news::{KeyEvent, LiveEvent},
        value::{
            editing::{EditState, KeyState, RemoteEdit},
            record::KeyRecord,
        },
    },
    parts::UnsavedDrafts,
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
    /// The level that the user chose, and how the last read was served.
    pub(super) level: StoredValue<Option<ReadLevel>>,
    pub(super) source: RwSignal<Option<ReadSource>>,
    /// Revision of the user's own last restore.
    pub(super) restored: RwSignal<u64>,
    /// Holder and fencing token of the lock that has the same name as the key.
    pub(super) lock: RwSignal<Option<(String, u64)>>,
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
    let is_any = move |holds: fn(&EditState) -> bool| {
        forms.is_any()
            || editors
                .kept
                .read()
                .values()
                .any(|(work, _)| holds(&work.state.read()))
    };
    let UnsavedDrafts(has_drafts) = expect_context();
    Effect::new(move || has_drafts.set(is_any(|state| state.draft.is_some())));
    let ask = move |event: web_sys::Event| {
        if untrack(|| is_any(|state| state.draft.is_some() || state.is_writing())) {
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
            level: StoredValue::new(None),
            source: RwSignal::new(None),
            restored: RwSignal::new(0),
            lock: RwSignal::new(None),
            question: RwSignal::new(None),
        };
        let live = Live::from_context();
        live.on_news(move |batch| work.news(batch));
        let is_alone = Memo::new(move |_| {
            live.status.track();
            values::is_leader_gone()
        });
        Effect::new(move |earlier: Option<()>| {
            let (is_writable, is_alone) = (live.writes_off.read().is_none(), is_alone.get());
            let is_due = match &work.state.read_untracked().found {
                KeyState::Present(record) => record.copy_age.is_some() && !is_alone,
                KeyState::Failed(_) => is_writable,
                // The first read began before the page knew that no leader will answer.
                KeyState::Loading => is_alone && earlier.is_some(),
                KeyState::Absent(_) => false,
            };
            if is_due {
                work.read();
            }
        });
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

    /// Like [`Self::update`], but reloads an outdated value if the change dropped the draft.
    pub(super) fn edit(self, change: impl FnOnce(&mut EditState)) {
        self.update(change);
        if self.state.try_with_untracked(EditState::is_behind) == Some(true) {
            self.read();
        }
    }

    /// Opens a dialog about the record that is shown.
    pub(super) fn ask(self, question: fn(Arc<KeyRecord>) -> PaneQuestion) {
        self.question.set(self.opened().map(question));
    }

    /// Returns the record that is shown, without tracking.
    pub(super) fn opened(self) -> Option<Arc<KeyRecord>> {
        self.state.read_untracked().opened().cloned()
    }

    pub(super) fn spawn(self, task: impl Future<Output = ()> + 'static) {
        self.scope.spawn(task);
    }

    /// Reads the value and the lock's holder again.
    pub(super) fn read(self) {
        self.spawn(async move {
            let level = self.level.get_value();
            let is_alone = values::is_leader_gone();
            let asked = level.or_else(|| is_alone.then_some(ReadLevel::Stale));
            match values::value_at(&self.key(), asked).await {
                // The user has chosen another level meanwhile.
                _ if self.level.get_value() != level => return,
                Ok((read, source)) => {
                    self.source.set(Some(source));
                    let mut is_old = false;
                    self.update(|state| is_old = state.arrived_first(read));
                    if is_old || (is_alone && !values::is_leader_gone()) {
                        self.read();
                    }
                }
                Err(why) => {
                    self.source.set(None);
                    self.update(|state| {
                        // A value must not stay on the page as if the chosen level had returned it.
                        if level.is_some() && !state.is_needed() {
                            state.found = KeyState::Loading;
                        }
                        state.failed(why.sentence());
                    });
                }
            }
            self.read_lock().await;
        });
    }

    async fn read_lock(self) {
        let holder = values::lock_holder(&self.key()).await;
        if self.lock.get_untracked() != holder {
            self.lock.update(|lock| *lock = holder);
        }
    }

    fn news(self, batch: &[LiveEvent]) {
        let key = self.key();
        let mut is_old = false;
        for news in batch {
            match news {
                LiveEvent::Key(event, change) if key_id::of_change(change) == key => {
                    let change = RemoteEdit {
                        event: *event,
                        revision: change.revision,
                        origin: change.client.as_ref().unwrap_or(&change.origin).clone(),
                        wall_time_ms: change.wall_time_ms,
                    };
                    let is_end = *event != KeyEvent::Put;
                    self.update(|state| {
                        if state.on_change(change) {
                            is_old = true;
                        } else if is_end && state.is_absent() {
                            is_old = false;
                        }
                    });
                }
                LiveEvent::Lock(change) if change.lock == key => {
                    self.spawn(self.read_lock());
                }
                LiveEvent::Gap { .. } => is_old = true,
                LiveEvent::Key(..)
                | LiveEvent::Lock(_)
                | LiveEvent::Member(_)
                | LiveEvent::Leader(_) => {}
            }
        }
        if is_old {
            self.read();
        }
    }
}
