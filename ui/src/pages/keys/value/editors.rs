//! Editing state per key. Drafts and in-flight writes outlive the pane, so they survive a visit to
//! another key or screen.

use std::{cell::RefCell, collections::BTreeMap};

use leptos::prelude::{
    GetUntracked, GetValue, Owner, RwSignal, StoredValue, Update, With, WithUntracked, document,
    on_cleanup, window,
};
use wasm_bindgen::JsCast;
use web_sys::BeforeUnloadEvent;

use crate::{
    api::{Live, values},
    dom::{after, effect, listen, spawn},
    model::{
        news::{KeyEvent, LiveEvent},
        value::editing::{EditState, KeyState, RemoteEdit},
    },
    route::Route,
};

/// Prefix of the tab's title while there are unsaved changes.
const DOT: &str = "● ";

#[derive(Default)]
struct OpenEditors {
    kept: BTreeMap<String, (KeyEditor, Owner)>,
    is_guarded: bool,
}

thread_local! {
    static EDITORS: RefCell<OpenEditors> = RefCell::default();
}

/// A handle to one key's editing state.
#[derive(Debug, Clone, Copy)]
pub(super) struct KeyEditor {
    key: StoredValue<String>,
    pub(super) state: RwSignal<EditState>,
    /// Holder and fencing token of the lock that has the same name as the key.
    pub(super) lock: RwSignal<Option<(String, u64)>>,
}

/// Opens a key. Its state is dropped with the current reactive scope, unless it has a draft, a
/// write in flight or an undoable deletion.
pub(super) fn open(key: String) -> KeyEditor {
    guard();
    clear(&key);
    let known = EDITORS.with_borrow(|editors| editors.kept.get(&key).map(|(work, _)| *work));
    let work = known.unwrap_or_else(|| begin(&key));
    work.read();
    on_cleanup(move || leave(&key));
    work
}

fn begin(key: &str) -> KeyEditor {
    let owner = root().child();
    let work = owner.with(|| {
        let work = KeyEditor {
            key: StoredValue::new(key.to_owned()),
            state: RwSignal::new(EditState::default()),
            lock: RwSignal::new(None),
        };
        let live = Live::from_context();
        live.on_news(move |batch| work.news(batch));
        let route = Route::from_context();
        effect(move || {
            work.state.with(|state| state.draft.is_some());
            route.screen();
            // Runs after the shell has set the tab's title.
            after(0, mark_title);
        });
        // Reload a value that was read without a leader once a leader is available.
        effect(move || {
            let is_led = live.writes_off.with(Option::is_none);
            let is_poor = work.state.with_untracked(|state| match &state.found {
                KeyState::Present(record) => record.copy_age.is_some(),
                KeyState::Failed(_) => true,
                KeyState::Loading | KeyState::Absent(_) => false,
            });
            if is_led && is_poor {
                work.read();
            }
        });
        work
    });
    EDITORS.with_borrow_mut(|editors| editors.kept.insert(key.to_owned(), (work, owner)));
    work
}

/// Returns the root reactive owner, which lives as long as the page.
fn root() -> Owner {
    let mut owner = Owner::current().unwrap_or_default();
    while let Some(parent) = owner.parent() {
        owner = parent;
    }
    owner
}

/// Drops the state of a key whose pane has closed, unless it is still needed.
fn leave(key: &str) {
    let is_needed =
        |(work, _): &(KeyEditor, Owner)| work.state.with_untracked(EditState::is_needed);
    let ended = EDITORS.with_borrow_mut(|editors| match editors.kept.get(key) {
        Some(kept) if !is_needed(kept) => editors.kept.remove(key),
        _ => None,
    });
    if let Some((_, owner)) = ended {
        owner.cleanup();
    }
}

/// Drops the unneeded state of all keys except `but`.
fn clear(but: &str) {
    let others = EDITORS.with_borrow(|editors| editors.kept.keys().cloned().collect::<Vec<_>>());
    for key in others.iter().filter(|key| *key != but) {
        leave(key);
    }
}

fn is_any(holds: impl Fn(&EditState) -> bool) -> bool {
    EDITORS.with_borrow(|editors| {
        let mut all = editors.kept.values();
        all.any(|(work, _)| work.state.with_untracked(&holds))
    })
}

fn mark_title() {
    let title = document().title();
    let bare = title.strip_prefix(DOT).unwrap_or(&title);
    let dot = if is_any(|state| state.draft.is_some()) {
        DOT
    } else {
        ""
    };
    let new_title = format!("{dot}{bare}");
    if new_title != title {
        document().set_title(&new_title);
    }
}

/// Asks before the tab is closed while something is unsaved or in flight.
fn guard() {
    if EDITORS.with_borrow_mut(|editors| std::mem::replace(&mut editors.is_guarded, true)) {
        return;
    }
    let ask = |event: web_sys::Event| {
        if is_any(|state| state.draft.is_some() || state.is_writing()) {
            event.prevent_default();
            if let Some(event) = event.dyn_ref::<BeforeUnloadEvent>() {
                event.set_return_value("unsaved");
            }
        }
    };
    root().with(|| listen(&window(), "beforeunload", Box::new(ask)));
}

impl KeyEditor {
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

    /// Spawns a task that lives as long as the key's state, which is never dropped during a write.
    pub(super) fn spawn(self, task: impl Future<Output = ()> + 'static) {
        let owner = EDITORS.with_borrow(|editors| {
            let kept = editors.kept.get(&self.key());
            kept.map(|(_, owner)| owner.clone())
        });
        if let Some(owner) = owner {
            owner.with(|| spawn(task));
        }
    }

    /// Reads the value and the lock's holder again.
    pub(super) fn read(self) {
        self.spawn(async move {
            match values::value(&self.key()).await {
                Ok(read) => {
                    let mut is_old = false;
                    self.update(|state| is_old = state.arrived_first(read));
                    if is_old {
                        self.read();
                    }
                }
                Err(why) => self.update(|state| state.failed(why.sentence())),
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
                LiveEvent::Key(event, change) if change.key == key => {
                    let change = RemoteEdit {
                        event: *event,
                        revision: change.revision,
                        origin: change.origin.clone(),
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
