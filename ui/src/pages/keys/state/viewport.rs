//! The list's viewport and active row.
//!
//! Visible rows stay in position when rows above them are added or removed.

use leptos::prelude::*;
use wasm_bindgen::JsCast;
use web_sys::HtmlElement;

use super::{Keys, KeysInner, ScrollTarget};
use crate::{
    browser::pause,
    model::{address::Address, folder::names, keys::row::KeyRow},
};

/// Maximum length of the list of open folders in the URL, bytes.
const MAX_OPEN_LIST_BYTES: usize = 1_500;

impl Keys {
    /// Registers the scroll container.
    pub(in crate::pages::keys) fn take_list(self, list: HtmlElement) {
        if let Some(inner) = self.inner() {
            inner.borrow_mut().list = Some(list);
        }
    }

    /// Returns the rows to render, with reactive tracking. The active row is always included.
    pub(in crate::pages::keys) fn rows(self) -> Vec<KeyRow> {
        self.changed.get();
        let Some(inner) = self.inner() else {
            return Vec::new();
        };
        let inner = inner.borrow();
        let range = inner.viewport.rows(inner.tree.len());
        let active = inner.position();
        let mut rows = inner.tree.rows(range.clone());
        if !range.contains(&active) {
            rows.extend(inner.tree.rows(active..active + 1));
        }
        let key = self.selected.get().map(|key| format!("k{key}"));
        let selected = key.or_else(|| Some(format!("f{}", self.folder.get()?)));
        for row in &mut rows {
            let flash = inner.flashes.iter().find(|flash| flash.name == row.name);
            row.mark.flash = flash.map_or(0, |flash| flash.number);
            row.mark.is_active = row.at == active;
            row.mark.is_selected = selected == Some(row.id());
        }
        rows
    }

    /// Reads the list's scroll offset and size.
    pub(in crate::pages::keys) fn measure(self, row: Option<f64>) {
        let Some(inner) = self.inner() else { return };
        let is_other = inner.borrow_mut().measure(row);
        if is_other {
            self.touch();
        }
    }

    /// Runs after each change: scrolls to the target, or keeps the visible rows in position.
    pub(in crate::pages::keys) fn settle(self) {
        self.changed.get();
        let Some(inner) = self.inner() else { return };
        // The scroll event finds the viewport moved already, so it redraws nothing.
        if inner.borrow_mut().settle() {
            self.touch();
        }
    }

    /// Cancels the scroll target, because the user navigated elsewhere.
    pub(in crate::pages::keys) fn drop_goal(self) {
        if let Some(inner) = self.inner() {
            inner.borrow_mut().goal = None;
        }
    }

    /// Moves the active row for a key press. Returns false if it is not a navigation key.
    pub(in crate::pages::keys) fn step(self, key: &str) -> bool {
        let Some(inner) = self.inner() else {
            return false;
        };
        {
            let mut inner = inner.borrow_mut();
            let len = inner.tree.len();
            let from = (!inner.active.0.is_empty()).then(|| inner.position());
            let Some(to) = inner.viewport.step(key, from, len) else {
                return false;
            };
            inner.goal = (key == "End").then_some(ScrollTarget::End);
            inner.go(to);
        }
        self.touch();
        self.focus();
        true
    }

    /// Makes the row with this id active.
    pub(in crate::pages::keys) fn go(self, id: &str) {
        let Some(inner) = self.inner() else { return };
        {
            let mut inner = inner.borrow_mut();
            let Some(position) = inner.tree.position(id) else {
                return;
            };
            inner.go(position);
        }
        self.touch();
    }

    /// Moves to the row's parent folder.
    pub(in crate::pages::keys) fn go_up(self, row: &KeyRow) {
        let Some(inner) = self.inner() else { return };
        let parent = inner.borrow().tree.parent(row);
        if let Some(parent) = parent {
            self.go(&parent);
            self.focus();
        }
    }

    /// Toggles a folder and records the open folders in the URL.
    pub(in crate::pages::keys) fn toggle(self, folder: &str) {
        self.route.go(&self.toggled(folder), true);
    }

    /// Opens a folder and shows its pane. A folder that is shown already is only toggled.
    pub(in crate::pages::keys) fn select(self, folder: &str, is_open: bool) {
        if self.folder.read_untracked().as_deref() == Some(folder) {
            return self.toggle(folder);
        }
        let address = if is_open {
            self.route.address.get_untracked()
        } else {
            self.toggled(folder)
        };
        self.route
            .go(&names::address_of(address, Some(folder)), false);
    }

    /// Toggles a folder, and returns the address that has the open folders.
    fn toggled(self, folder: &str) -> Address {
        let mut open = String::new();
        self.change(|inner| {
            inner.goal = None;
            inner.tree.toggle(folder);
            open = inner.tree.open_folders().join("\n");
        });
        let open = (1..MAX_OPEN_LIST_BYTES)
            .contains(&open.len())
            .then_some(open.as_str());
        self.route.address.get_untracked().with("open", open)
    }

    /// Resumes loading a folder that paused at its entry limit.
    pub(in crate::pages::keys) fn read_on(self, level: &str) {
        self.change(|inner| inner.tree.read_on(level));
    }

    /// Lists a folder from its first entry.
    pub(in crate::pages::keys) fn read_earlier(self, level: &str) {
        self.change(|inner| inner.tree.read_earlier(level));
    }

    /// Focuses the active row once it is rendered.
    pub(in crate::pages::keys) fn focus(self) {
        self.scope.spawn(async move {
            pause(0).await;
            let Some(list) = self.inner().and_then(|inner| inner.borrow().list.clone()) else {
                return;
            };
            let row = list
                .query_selector("[role=row][tabindex='0']")
                .ok()
                .flatten();
            if let Some(row) = row.and_then(|row| row.dyn_into::<HtmlElement>().ok()) {
                // A failure to focus is harmless.
                drop(row.focus());
            }
        });
    }

    pub(super) fn has_focus(self) -> bool {
        let list = self.inner().and_then(|inner| inner.borrow().list.clone());
        list.is_some_and(|list| list.contains(document().active_element().as_deref()))
    }
}

impl KeysInner {
    /// Moves to the target, or keeps the visible rows. Returns whether the rows must be redrawn.
    fn settle(&mut self) -> bool {
        let drawn = |it: &Self| (it.viewport.rows(it.tree.len()), it.position());
        let before = drawn(self);
        let (position, is_reached) = match &self.goal {
            Some(ScrollTarget::Row(id)) => (self.tree.position(id), true),
            Some(ScrollTarget::End) => {
                let last = self.tree.len().saturating_sub(1);
                (Some(last), self.tree.unfinished().is_none())
            }
            None => (None, false),
        };
        // A hidden list cannot scroll, so its target waits until it is shown.
        let is_shown = self.viewport.height >= self.viewport.row;
        match position {
            Some(position) => {
                self.goal.take_if(|_| is_reached && is_shown);
                self.go(position);
            }
            None => self.hold(),
        }
        is_shown && before != drawn(self)
    }

    /// Makes a row active and scrolls it into view.
    fn go(&mut self, position: usize) {
        if let Some(row) = self.tree.rows(position..position + 1).first() {
            self.active = (row.id(), position);
        }
        let top = self.viewport.show(position);
        self.scroll(top);
    }

    /// Updates the list's full height, then scrolls to offset `top`.
    pub(super) fn scroll(&mut self, top: f64) {
        let Some(list) = self.list.clone() else {
            return;
        };
        let all = self.viewport.px(self.tree.len());
        if let Some(space) = list.first_element_child() {
            let style = space.unchecked_ref::<HtmlElement>().style();
            // Fails for a read-only style only.
            drop(style.set_property("height", &format!("{all}px")));
        }
        let top = top.min(all - self.viewport.height).max(0.0);
        if (top - self.viewport.top).abs() >= 0.5 {
            set_scroll_top(&list, top);
        }
        self.viewport.top = top;
        self.keep_anchor();
    }

    /// Compensates for rows added or removed above the viewport.
    fn hold(&mut self) {
        let (id, above) = self.anchor.clone();
        let position = self.tree.position(&id);
        let top = match position {
            Some(position) if self.viewport.top > 0.0 => self.viewport.px(position) + above,
            _ => self.viewport.top,
        };
        let shift = top - self.viewport.top;
        // A scroll event comes with the next animation frame, so new rows can overtake it.
        let scrolled = (self.list.as_ref())
            .filter(|_| shift.abs() >= 0.5)
            .map(scroll_top)
            .filter(|offset| (offset - self.viewport.top).abs() >= 1.0);
        self.scroll(top);
        if let (Some(list), Some(offset)) = (&self.list, scrolled) {
            set_scroll_top(list, if offset > 0.0 { offset + shift } else { 0.0 });
        }
    }

    fn keep_anchor(&mut self) {
        let first = self.viewport.first();
        self.anchor = match self.tree.rows(first..first + 1).first() {
            Some(row) => (row.id(), self.viewport.top - self.viewport.px(first)),
            None => (String::new(), 0.0),
        };
    }

    /// Reads the viewport from the element. Returns whether the rows must be redrawn.
    fn measure(&mut self, row: Option<f64>) -> bool {
        let Some(list) = &self.list else {
            return false;
        };
        let before = (self.viewport.rows(self.tree.len()), self.viewport.row);
        self.viewport.top = scroll_top(list);
        self.viewport.height = f64::from(list.client_height());
        if let Some(row) = row {
            self.viewport.row = row;
        }
        self.keep_anchor();
        before != (self.viewport.rows(self.tree.len()), self.viewport.row)
    }
}

/// Returns an element's fractional scroll offset, which the `web_sys` getter would truncate.
fn scroll_top(element: &HtmlElement) -> f64 {
    let top = js_sys::Reflect::get(element, &"scrollTop".into());
    top.ok().and_then(|top| top.as_f64()).unwrap_or_default()
}

fn set_scroll_top(element: &HtmlElement, top: f64) {
    // Fails for a frozen object only.
    drop(js_sys::Reflect::set(
        element,
        &"scrollTop".into(),
        &top.into(),
    ));
}
