//! Hands the keyboard from a search hit to the editor of its key, which appears later.

use leptos::prelude::*;

use crate::browser::{after, focus, listen};

/// Where the keyboard goes in a key's pane: the first of these that exists.
const TARGETS: [&str; 5] = [
    ".value .value-field",
    ".value [data-testid=secret-switch]",
    ".value [data-testid=multi-edit]:not([hidden])",
    ".value .value-hex",
    "#value-key",
];

/// The key whose editor takes the focus as soon as it is shown.
#[derive(Clone, Copy)]
pub(crate) struct EditorFocus(RwSignal<Option<String>>);

impl EditorFocus {
    pub(crate) fn start() {
        let wanted = RwSignal::new(None);
        provide_context(Self(wanted));
        // A value that loads slowly must not interrupt what the user has begun meanwhile.
        for event in ["input", "pointerdown"] {
            listen(&document(), event, Box::new(move |_| wanted.set(None)));
        }
    }

    pub(crate) fn from_context() -> Self {
        expect_context()
    }

    /// Does nothing on a touch screen, whose keyboard would cover the value.
    pub(crate) fn request(self, key: &str) {
        let touch = window().match_media("(pointer: coarse)").ok().flatten();
        if !touch.is_some_and(|it| it.matches()) {
            self.0.set(Some(key.to_owned()));
        }
    }

    /// Follows the requests for `key`. `reveal` shows the editor, or returns false while the value
    /// is not loaded.
    pub(crate) fn serve(self, key: String, reveal: Box<dyn Fn() -> bool>) {
        let take = move || {
            if self.0.write().take().is_some() {
                TARGETS.into_iter().any(focus);
            }
        };
        Effect::new(move || {
            if self.0.read().as_ref() == Some(&key) && reveal() {
                // A new screen or pane sets the focus after one timer, so this comes after two.
                after(0, move || after(0, take));
            }
        });
    }
}
