//! The palette's commands: navigation to screens, nodes and keys, and global and per-screen
//! actions.

use leptos::prelude::{With, document, window};
use wasm_bindgen::JsCast;
use web_sys::HtmlElement;

use super::{keyboard::letter, layers::Overlays, theme::Theme};
use crate::{
    api::Live,
    dom::{copy, pause, spawn},
    model::{
        address::{Address, Screen},
        shell::fuzzy::rank,
    },
    parts::toast,
    route::Route,
};

/// Prefix that makes the palette treat its input as a key name.
pub(super) const KEY: &str = "key:";
/// Selector for the screen's buttons that also appear in the palette.
const ACTIONS: &str = "main :is([data-palette], button.primary):not(:disabled)";
/// Selector for the Lab screen's "Write a test value" button, and the default key to write.
const PROBE: &str = "[data-testid=lab-write]:not(:disabled)";
const PROBE_KEY: &str = "lab/probe";
/// Attempts to find that button enabled, `LOOK_MS` apart. The Lab screen may still be loading.
const LOOKS: u32 = 30;
const LOOK_MS: u32 = 100;

/// One line of the palette.
#[derive(Debug, Clone)]
pub(super) struct PaletteItem {
    pub(super) word: String,
    pub(super) icon: &'static str,
    pub(super) keys: String,
    act: PaletteAction,
}

#[derive(Debug, Clone)]
enum PaletteAction {
    Go(Address),
    /// Lets the user type the name of a key.
    AskKey,
    Theme(&'static str),
    CopyLink,
    Probe,
    Press(HtmlElement),
    Shortcuts,
    TurnKeys,
}

impl PaletteItem {
    fn new(word: impl Into<String>, icon: &'static str, act: PaletteAction) -> Self {
        Self {
            word: word.into(),
            icon,
            keys: String::new(),
            act,
        }
    }

    fn keys(mut self, keys: &str) -> Self {
        keys.clone_into(&mut self.keys);
        self
    }

    /// Returns the palette's input after this item is chosen; `None` if the palette closes.
    pub(super) fn next(&self) -> Option<String> {
        matches!(self.act, PaletteAction::AskKey).then(|| KEY.to_owned())
    }

    /// Runs the command. Call it after the palette has closed, so that the page can take the focus.
    pub(super) fn run(self, layers: Overlays) {
        match self.act {
            PaletteAction::Go(address) => Route::from_context().go(address),
            PaletteAction::AskKey => (),
            PaletteAction::Theme(word) => Theme::from_context().choose(word),
            PaletteAction::CopyLink => {
                let link = window().location().href().unwrap_or_default();
                toast(if copy(&link) {
                    "Link copied."
                } else {
                    "Link not copied: the browser denied clipboard access."
                });
            }
            PaletteAction::Probe => spawn(write_probe(Route::from_context())),
            PaletteAction::Press(button) => button.click(),
            PaletteAction::Shortcuts => layers.open_shortcuts(),
            PaletteAction::TurnKeys => layers.turn_keys(),
        }
    }
}

/// Opens the lab with the current or default key and clicks the write button.
async fn write_probe(route: Route) {
    let now = route.current();
    if now.screen != Screen::Lab || now.get("key").is_none() {
        route.go(Address::of(Screen::Lab).with("key", Some(PROBE_KEY)));
    }
    for _ in 0..LOOKS {
        pause(LOOK_MS).await;
        let found = document().query_selector(PROBE).ok().flatten();
        if let Some(button) = found.and_then(|found| found.dyn_into::<HtmlElement>().ok()) {
            return button.click();
        }
    }
}

/// Returns the items that match a query, best first.
pub(super) fn find(query: &str, live: Live, layers: Overlays) -> Vec<PaletteItem> {
    if let Some(key) = query.strip_prefix(KEY) {
        return open_key(key.trim()).into_iter().collect();
    }
    let all = all(live, layers);
    let words: Vec<String> = all.iter().map(|command| command.word.clone()).collect();
    let ranked = rank(query, &words).into_iter();
    let mut found: Vec<PaletteItem> = ranked.map(|index| all[index].clone()).collect();
    found.extend(open_key(query.trim()));
    found
}

fn open_key(name: &str) -> Option<PaletteItem> {
    let address = Address::of(Screen::Keys).with("key", Some(name));
    let command = PaletteItem::new(
        format!("Open the key {name}"),
        "keys",
        PaletteAction::Go(address),
    );
    (!name.is_empty()).then_some(command)
}

fn all(live: Live, layers: Overlays) -> Vec<PaletteItem> {
    let mut all = actions();
    all.extend(Screen::ALL.map(|screen| {
        let word = format!("Go to {}", screen.word());
        PaletteItem::new(
            word,
            screen.as_str(),
            PaletteAction::Go(Address::of(screen)),
        )
        .keys(&format!("g {}", letter(screen)))
    }));
    all.push(PaletteItem::new(
        "Go to key…",
        "keys",
        PaletteAction::AskKey,
    ));
    let members = live.cluster.with(|cluster| {
        let members = cluster.iter().flat_map(|cluster| &cluster.members);
        let names = members.map(|member| member.address.node.clone());
        names.collect::<Vec<_>>()
    });
    all.extend(members.into_iter().map(|name| {
        let address = Address::of(Screen::Nodes).with("node", Some(&name));
        PaletteItem::new(
            format!("Show node {name}"),
            "nodes",
            PaletteAction::Go(address),
        )
    }));
    all.push(PaletteItem::new(
        "Write a test value",
        "lab",
        PaletteAction::Probe,
    ));
    all.push(PaletteItem::new(
        "Copy a link to this view",
        "link",
        PaletteAction::CopyLink,
    ));
    all.extend(["system", "light", "dark"].map(|theme| {
        let (word, icon) = match theme {
            "light" => ("Use the light theme", "theme-light"),
            "dark" => ("Use the dark theme", "theme-dark"),
            _ => ("Use the system theme", "theme-system"),
        };
        PaletteItem::new(word, icon, PaletteAction::Theme(theme))
    }));
    all.push(
        PaletteItem::new(
            "List keyboard shortcuts",
            "keyboard",
            PaletteAction::Shortcuts,
        )
        .keys("?"),
    );
    let turn = if layers.are_keys_on() {
        "Turn single-key shortcuts off"
    } else {
        "Turn single-key shortcuts on"
    };
    all.push(PaletteItem::new(turn, "keyboard", PaletteAction::TurnKeys));
    all
}

/// Returns a command for each visible, enabled button that is primary or has `data-palette`.
fn actions() -> Vec<PaletteItem> {
    let Ok(buttons) = document().query_selector_all(ACTIONS) else {
        return Vec::new();
    };
    let action = |at| {
        let button: HtmlElement = buttons.item(at)?.dyn_into().ok()?;
        let named = button.get_attribute("data-palette");
        let word = named.filter(|word| !word.is_empty());
        let word = word.or_else(|| button.text_content())?;
        let is_visible = button.offset_width() > 0 && !word.is_empty();
        is_visible.then(|| PaletteItem::new(word, "chevron-right", PaletteAction::Press(button)))
    };
    (0..buttons.length()).filter_map(action).collect()
}
