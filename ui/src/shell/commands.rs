//! The palette's lines: keys, screens, nodes, and global and per-screen actions.

use leptos::prelude::*;
use wasm_bindgen::JsCast;
use web_sys::HtmlElement;

use super::{
    keyboard::letter,
    overlays::{Overlay, Overlays, THEMES},
};
use crate::{
    api::Live,
    browser::copy,
    model::{
        address::{Address, Screen},
        key_id,
        search::{KeyMatch, begins_words},
    },
    parts::{EditorFocus, ViewState, hide_all_values, hides_all_values, toast},
};

/// Selector for the screen's buttons that also appear in the palette.
const ACTIONS: &str = "main :is([data-palette], button.primary):not(:disabled)";

/// One line of the palette.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct PaletteItem {
    pub(super) word: String,
    pub(super) icon: &'static str,
    /// The shortcut that does the same.
    pub(super) keys: String,
    /// The matching part of a key's value.
    pub(super) excerpt: String,
    /// The line opens a key that the search has not found.
    pub(super) is_last_resort: bool,
    action: PaletteAction,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum PaletteAction {
    Go(Address),
    Theme(&'static str),
    CopyLink,
    /// Presses the button of the screen that has the line's text.
    Press,
    Shortcuts,
    TurnKeys(bool),
    HideValues(bool),
}

impl PaletteItem {
    fn new(word: impl Into<String>, icon: &'static str, action: PaletteAction) -> Self {
        let (word, keys) = (word.into(), String::new());
        Self {
            word,
            icon,
            keys,
            excerpt: String::new(),
            is_last_resort: false,
            action,
        }
    }

    fn key(key: &KeyMatch) -> Self {
        let go = PaletteAction::Go(key.address(Address::of(Screen::Keys)));
        Self {
            excerpt: key.excerpt.clone(),
            ..Self::new(key.label(), "keys", go)
        }
    }

    /// Runs the command. Call it after the palette has closed, so that the page can take the focus.
    pub(super) fn run(self, layers: Overlays) {
        match self.action {
            PaletteAction::Go(address) => {
                if let Some(key) = address.get("key") {
                    EditorFocus::from_context().request(key);
                }
                ViewState::from_context().go(&address, false);
            }
            PaletteAction::Theme(theme) => layers.choose_theme(theme),
            PaletteAction::CopyLink => toast(
                match copy(&window().location().href().unwrap_or_default()) {
                    true => "Link copied.",
                    false => "Link not copied: the browser denied clipboard access.",
                },
            ),
            PaletteAction::Press => {
                if let Some((_, button)) = screen_buttons().into_iter().find(|it| it.0 == self.word)
                {
                    button.click();
                }
            }
            PaletteAction::Shortcuts => layers.open(Some(Overlay::Shortcuts)),
            PaletteAction::TurnKeys(is_on) => layers.turn_keys(is_on),
            PaletteAction::HideValues(is_on) => hide_all_values(is_on),
        }
    }
}

/// Returns the lines for a query: the `keys` found by name, the commands that match, the other
/// `keys`, and a line that opens a key of exactly this name.
pub(super) fn find(query: &str, keys: &[KeyMatch], layers: Overlays) -> Vec<PaletteItem> {
    let mut found = commands(layers);
    found.retain(|it| begins_words(query, &it.word));
    let mut named = 0;
    for key in keys {
        // Keys that the search finds late must not move the line that the user is choosing.
        if key.excerpt.is_empty() && (!key.is_multi || key.id == query) {
            found.insert(named, PaletteItem::key(key));
            named += 1;
        } else {
            found.push(PaletteItem::key(key));
        }
    }
    let id = key_id::of(query.as_bytes());
    if !query.is_empty() && !keys.iter().any(|key| key.id == id) {
        let go = PaletteAction::Go(Address::of(Screen::Keys).with("key", Some(&id)));
        let open = PaletteItem::new(format!("Open the key {}", key_id::label(&id)), "keys", go);
        found.push(PaletteItem {
            is_last_resort: true,
            ..open
        });
    }
    found
}

fn commands(layers: Overlays) -> Vec<PaletteItem> {
    let pressing = |(word, _)| PaletteItem::new(word, "chevron-right", PaletteAction::Press);
    let mut all: Vec<_> = screen_buttons().into_iter().map(pressing).collect();
    for &screen in untrack(super::screens) {
        let go = PaletteAction::Go(Address::of(screen));
        let item = PaletteItem::new(format!("Go to {}", screen.word()), screen.as_str(), go);
        all.push(PaletteItem {
            keys: format!("g {}", letter(screen)),
            ..item
        });
    }
    let status = Live::from_context().status.get_untracked();
    for member in status.iter().flat_map(|status| &status.members) {
        let go = PaletteAction::Go(Address::of(Screen::Nodes).with("node", Some(&member.node)));
        all.push(PaletteItem::new(
            format!("Show node {}", member.node),
            "nodes",
            go,
        ));
    }
    let add = PaletteAction::Go(Address::of(Screen::Nodes).with("add", Some("true")));
    all.push(PaletteItem::new("Add a node", "plus", add));
    let hides = hides_all_values();
    let word = if hides {
        "Stop hiding all values"
    } else {
        "Hide all values"
    };
    all.push(PaletteItem::new(
        word,
        "hidden",
        PaletteAction::HideValues(!hides),
    ));
    all.push(PaletteItem::new(
        "Copy a link to this view",
        "link",
        PaletteAction::CopyLink,
    ));
    for (theme, icon) in THEMES
        .into_iter()
        .zip(["theme-system", "theme-light", "theme-dark"])
    {
        all.push(PaletteItem::new(
            format!("Use the {theme} theme"),
            icon,
            PaletteAction::Theme(theme),
        ));
    }
    let list = PaletteItem::new(
        "List keyboard shortcuts",
        "keyboard",
        PaletteAction::Shortcuts,
    );
    all.push(PaletteItem {
        keys: "?".to_owned(),
        ..list
    });
    let is_on = layers.are_keys_on.get_untracked();
    let turn = format!(
        "Turn single-key shortcuts {}",
        if is_on { "off" } else { "on" }
    );
    all.push(PaletteItem::new(
        turn,
        "keyboard",
        PaletteAction::TurnKeys(!is_on),
    ));
    all
}

/// Returns each visible, enabled button that is primary or has `data-palette`, with its name.
fn screen_buttons() -> Vec<(String, HtmlElement)> {
    let Ok(buttons) = document().query_selector_all(ACTIONS) else {
        return Vec::new();
    };
    let named = |at| {
        let button: HtmlElement = buttons.item(at)?.dyn_into().ok()?;
        let word = button
            .get_attribute("data-palette")
            .filter(|word| !word.is_empty());
        let word = word.or_else(|| button.text_content())?;
        (button.offset_width() > 0 && !word.is_empty()).then_some((word, button))
    };
    (0..buttons.length()).filter_map(named).collect()
}
