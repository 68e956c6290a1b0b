//! The value pane: one key's value, history and editor.
//!
//! `editors` keeps unsaved state and `write` changes the key. The rest are views: `facts`
//! (metadata), `bars` (notices), `editor`, `compare` (conflicts) and `history`.

mod bars;
mod compare;
mod editor;
mod editors;
mod facts;
mod history;
mod write;

use leptos::prelude::{Get, GetUntracked, RwSignal, Set, With, WithUntracked};
use wasm_bindgen::JsCast;
use web_sys::KeyboardEvent;

use crate::{
    api::Live,
    dom::{El, View, button, el, switch},
    model::{
        text::{grouped, size},
        value::{
            editing::{KeyState, SaveState},
            json,
            record::ValueKind,
        },
    },
    parts::dialog,
};
use editors::KeyEditor;

/// Ids of the confirmation dialogs.
const ASK_DELETE: &str = "delete";
const ASK_JSON: &str = "json";

/// The pane's key and open confirmation dialog.
#[derive(Clone, Copy)]
struct Pane {
    work: KeyEditor,
    question: RwSignal<Option<String>>,
    /// Set once the user has agreed to save invalid JSON.
    is_json_given_up: RwSignal<bool>,
}

/// Shows the pane of a key.
pub(super) fn pane(key: String) -> View {
    let pane = Pane {
        work: editors::open(key),
        question: RwSignal::new(None),
        is_json_given_up: RwSignal::new(false),
    };
    let work = pane.work;
    el("section")
        .class("value")
        .testid("value-pane")
        .attr("aria-labelledby", "value-key")
        .attr_of("data-state", move || {
            Some(work.state.with(|state| word(&state.found)).to_owned())
        })
        .flag_of("data-unsaved", move || {
            work.state.with(|state| state.draft.is_some())
        })
        .on("keydown", move |event| {
            let Some(event) = event.dyn_ref::<KeyboardEvent>() else {
                return;
            };
            let is_save =
                (event.ctrl_key() || event.meta_key()) && event.key().eq_ignore_ascii_case("s");
            if is_save && !event.alt_key() && !event.shift_key() {
                event.prevent_default();
                pane.save();
            }
        })
        .child(
            el("h2")
                .class("value-key mono")
                .attr("id", "value-key")
                .child(el("bdi").text(&work.key())),
        )
        .child(bars::bars(work))
        .child(switch(
            move || work.state.with(|state| PaneState::of(&state.found)),
            move |part| content(pane, part),
        ))
        .child(dialog("Please confirm", pane.question, move |what| {
            pane.ask(&what)
        }))
        .into()
}

/// What the pane shows.
#[derive(Clone, Copy, PartialEq, Eq)]
enum PaneState {
    Loading,
    Failed,
    Present,
    Absent,
}

impl PaneState {
    const fn of(found: &KeyState) -> Self {
        match found {
            KeyState::Loading => Self::Loading,
            KeyState::Failed(_) => Self::Failed,
            KeyState::Present(_) => Self::Present,
            KeyState::Absent(_) => Self::Absent,
        }
    }
}

const fn word(found: &KeyState) -> &'static str {
    match found {
        KeyState::Loading => "loading",
        KeyState::Present(_) => "here",
        KeyState::Absent(_) => "absent",
        KeyState::Failed(_) => "failed",
    }
}

fn content(pane: Pane, part: PaneState) -> View {
    let work = pane.work;
    let body = || {
        switch(
            move || work.state.with(|state| state.compared.is_some()),
            move |is_compared| {
                if is_compared {
                    compare::compare(work)
                } else {
                    editor::editor(pane)
                }
            },
        )
    };
    match part {
        PaneState::Loading => el("p").class("quiet").text("Loading value…").into(),
        PaneState::Failed => {
            let why = move || {
                work.state.with(|state| match &state.found {
                    KeyState::Failed(why) => format!("Could not load the value. {why}"),
                    _ => String::new(),
                })
            };
            el("div")
                .class("value-bar")
                .attr("data-tone", "danger")
                .testid("value-failed")
                .child(el("p").text_of(why))
                .child(button("Try again").on_click(move || work.read()))
                .into()
        }
        PaneState::Present => View::from(vec![
            facts::facts(work),
            body(),
            history::version_history(work),
        ]),
        PaneState::Absent => {
            let message = move || {
                work.state.with(|state| match state.found {
                    KeyState::Absent(revision) => format!(
                        "This key does not exist at revision {}. Enter a value to create it.",
                        grouped(revision)
                    ),
                    _ => String::new(),
                })
            };
            let absent = el("p")
                .class("quiet")
                .testid("value-absent")
                .text_of(message);
            View::from(vec![absent.into(), body(), history::version_history(work)])
        }
    }
}

impl Pane {
    /// Saves the draft, asking first if it would replace valid JSON with invalid JSON.
    fn save(self) {
        if Live::from_context()
            .writes_off
            .with_untracked(Option::is_some)
        {
            return;
        }
        let loses_json = self.work.state.with_untracked(|state| {
            let was_json = state
                .opened()
                .is_some_and(|record| record.guess() == ValueKind::Json);
            let is_json = state.text().is_none_or(|text| json::check(text).is_ok());
            was_json && !is_json && state.draft.is_some()
        });
        if loses_json && !self.is_json_given_up.get_untracked() {
            self.question.set(Some(ASK_JSON.to_owned()));
        } else {
            write::save(self.work);
        }
    }

    fn ask(self, what: &str) -> View {
        match what {
            ASK_DELETE => self.ask_delete(),
            _ => self.ask_json(),
        }
    }

    fn ask_delete(self) -> View {
        let record = self
            .work
            .state
            .with_untracked(|state| state.opened().cloned());
        let (revision, bytes) =
            record.map_or((0, 0), |record| (record.revision, record.bytes.len()));
        let rows = [
            ("Key", self.work.key()),
            ("Revision", grouped(revision)),
            ("Size", size(bytes as u64)),
        ];
        let rows = rows.map(|(name, value)| {
            el("div")
                .child(el("dt").text(name))
                .child(el("dd").class("mono").text(&value))
        });
        let confirm = self.action(
            "Delete key",
            || None,
            move || {
                self.question.set(None);
                write::delete(self.work);
            },
        );
        View::from(vec![
            el("h2").text("Delete this key?"),
            el("dl").class("value-asked").children(rows),
            el("p").class("quiet").text(
                "If somebody changes it first, nothing is deleted. You can undo for 10 seconds.",
            ),
            self.answers(confirm.class("danger-button")),
        ])
    }

    fn ask_json(self) -> View {
        let confirm = self.action(
            "Save as text",
            || None,
            move || {
                self.is_json_given_up.set(true);
                self.question.set(None);
                write::save(self.work);
            },
        );
        let fault = self
            .work
            .state
            .with_untracked(|state| state.text().map(json::check));
        let position = match fault {
            Some(Err(fault)) => editor::position(&fault),
            _ => String::new(),
        };
        View::from(vec![
            el("h2").text("This is not valid JSON"),
            el("p").text(&position),
            el("p")
                .class("quiet")
                .text("This key held valid JSON. Programs that read it may break."),
            self.answers(confirm.class("primary")),
        ])
    }

    fn answers(self, confirm: El) -> El {
        el("div")
            .class("dialog-actions")
            .child(button("Cancel").on_click(move || self.question.set(None)))
            .child(confirm.testid("confirm"))
    }

    /// A write button. It is disabled while writes are off, a write is in flight, or `no` returns a
    /// reason. The tooltip shows the reason.
    fn action(
        self,
        text: &str,
        no: impl Fn() -> Option<String> + 'static,
        run: impl FnMut() + 'static,
    ) -> El {
        action(self.work, button(text), no, run)
    }
}

/// As [`Pane::action`], on any button.
fn action(
    work: KeyEditor,
    button: El,
    no: impl Fn() -> Option<String> + 'static,
    run: impl FnMut() + 'static,
) -> El {
    let off = Live::from_context().writes_off;
    let reason = std::rc::Rc::new(move || {
        let is_writing = work.state.with(|state| state.is_writing());
        let busy = is_writing.then(|| "Saving…".to_owned());
        off.get().or(busy).or_else(&no)
    });
    let is_off = std::rc::Rc::clone(&reason);
    button
        .flag_of("disabled", move || is_off().is_some())
        .attr_of("title", move || reason())
        .on_click(run)
}

/// Whether the last write of this key failed or is unknown.
const fn has_failed(saving: &SaveState) -> bool {
    matches!(saving, SaveState::Refused(_) | SaveState::Unknown(_))
}
