//! State of the overlays (palette and shortcut list) and of the single-key shortcut setting.

use leptos::prelude::{Get, GetUntracked, RwSignal, Set};

use crate::dom::{store, stored};

/// Local storage key of the single-key shortcut setting.
const KEPT: &str = "conclave.shortcuts";
const OFF: &str = "off";

/// State of the overlays. Cheap to copy.
#[derive(Debug, Clone, Copy)]
pub(super) struct Overlays {
    /// The palette's initial input; `None` while the palette is closed.
    pub(super) palette: RwSignal<Option<String>>,
    /// `Some` while the list of shortcuts is open.
    pub(super) shortcuts: RwSignal<Option<String>>,
    are_keys_on: RwSignal<bool>,
}

impl Overlays {
    pub(super) fn new() -> Self {
        Self {
            palette: RwSignal::new(None),
            shortcuts: RwSignal::new(None),
            are_keys_on: RwSignal::new(stored(KEPT).as_deref() != Some(OFF)),
        }
    }

    /// Returns whether single-key shortcuts are enabled, with reactive tracking.
    pub(super) fn are_keys_on(self) -> bool {
        self.are_keys_on.get()
    }

    /// Toggles single-key shortcuts and saves the setting.
    pub(super) fn turn_keys(self) {
        let is_on = !self.are_keys_on.get_untracked();
        store(KEPT, if is_on { "on" } else { OFF });
        self.are_keys_on.set(is_on);
    }

    pub(super) fn open_palette(self) {
        self.shortcuts.set(None);
        self.palette.set(Some(String::new()));
    }

    pub(super) fn open_shortcuts(self) {
        self.palette.set(None);
        self.shortcuts.set(Some(String::new()));
    }
}
