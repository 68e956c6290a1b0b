//! Which overlay is open, and the settings that the shell stores in the browser.

use leptos::prelude::*;

use crate::browser::{store, stored};

/// Local storage keys. The script in `index.html` reads the theme too, before the first paint.
const SHORTCUTS: &str = "conclave.shortcuts";
const THEME: &str = "conclave.theme";
/// The themes, in the order that the button cycles through them.
pub(super) const THEMES: [&str; 3] = ["system", "light", "dark"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Overlay {
    Palette,
    Shortcuts,
    /// The question before a log-out drops the drafts.
    LogOut,
}

/// The shell's state. Cheap to copy.
#[derive(Debug, Clone, Copy)]
pub(super) struct Overlays {
    pub(super) shown: RwSignal<Option<Overlay>>,
    /// Single-key shortcuts are enabled.
    pub(super) are_keys_on: RwSignal<bool>,
    pub(super) theme: RwSignal<&'static str>,
}

impl Overlays {
    pub(super) fn new() -> Self {
        let theme = stored(THEME).and_then(|kept| THEMES.into_iter().find(|it| *it == kept));
        Self {
            shown: RwSignal::new(None),
            are_keys_on: RwSignal::new(stored(SHORTCUTS).as_deref() != Some("off")),
            theme: RwSignal::new(theme.unwrap_or(THEMES[0])),
        }
    }

    pub(super) fn open(self, overlay: Option<Overlay>) {
        if self.shown.get_untracked() != overlay {
            self.shown.set(overlay);
        }
    }

    /// Turns single-key shortcuts on or off, now and for later visits.
    pub(super) fn turn_keys(self, is_on: bool) {
        store(SHORTCUTS, if is_on { "on" } else { "off" });
        self.are_keys_on.set(is_on);
    }

    /// Chooses one of [`THEMES`], now and for later visits.
    pub(super) fn choose_theme(self, theme: &'static str) {
        store(THEME, theme);
        self.theme.set(theme);
        if let Some(root) = document().document_element() {
            // Fails only for an invalid name.
            drop(match theme == THEMES[0] {
                true => root.remove_attribute("data-theme"),
                false => root.set_attribute("data-theme", theme),
            });
        }
    }
}
