//! The Keys screen's state: the tree, the active row and the scroll target. It fetches the tree's
//! pages and applies events to it.

mod viewport;

use std::{cell::RefCell, rc::Rc};

use leptos::prelude::*;
use leptos_use_media_query::use_media_query;
use web_sys::HtmlElement;

use crate::{
    api::{self, Live, Login},
    browser::{TaskScope, every, monotonic_ms, pause, until_visible},
    model::{
        access::ListedNames,
        address::Address,
        folder::names,
        keys::{
            KeyUpdate,
            tree::{PageRequest, Tree},
            window::Viewport,
        },
        news::LiveEvent,
        schedule::RETRY_DELAY_MS,
    },
    parts::ViewState,
};

/// How long a changed row is highlighted, milliseconds, and the maximum number of such rows.
const FLASH_MS: f64 = 1_000.0;
const MAX_FLASHES: usize = 200;
/// Delay before each request to recount a folder, milliseconds.
const RECOUNT_DELAY_MS: u32 = 500;

/// What to scroll to once it is loaded.
#[derive(Debug, Clone, PartialEq, Eq)]
enum ScrollTarget {
    /// The row with this id.
    Row(String),
    /// The end of the list.
    End,
}

/// A row that is briefly highlighted after a change.
struct Flash {
    name: String,
    number: u64,
    received_ms: f64,
}

struct KeysInner {
    tree: Tree,
    goal: Option<ScrollTarget>,
    /// The active row's id and last index.
    active: (String, usize),
    flashes: Vec<Flash>,
    flashed: u64,
    /// The top visible row, and how many of its pixels are scrolled out of view.
    anchor: (String, f64),
    viewport: Viewport,
    list: Option<HtmlElement>,
    is_counting: bool,
}

impl KeysInner {
    /// Returns the active row's index, or its last index if the row is gone.
    fn position(&self) -> usize {
        let position = self.tree.position(&self.active.0);
        position.unwrap_or(self.active.1.min(self.tree.len().saturating_sub(1)))
    }
}

/// The screen's state. Cheap to copy.
#[derive(Clone, Copy)]
pub(super) struct Keys {
    inner: StoredValue<Rc<RefCell<KeysInner>>, LocalStorage>,
    /// The scope of tasks that outlive a row or a dialog.
    pub(super) scope: TaskScope,
    pub(super) route: ViewState,
    /// Incremented whenever the rows may have changed.
    changed: RwSignal<u64>,
    /// The key that the pane shows.
    pub(super) selected: Memo<Option<String>>,
    /// The initial name in the "New key" dialog; `None` while the dialog is closed.
    pub(super) creating: RwSignal<Option<String>>,
    /// The folder that the pane shows; `None` while it shows a key.
    pub(super) folder: Memo<Option<String>>,
    /// The pane replaces the list.
    pub(super) is_narrow: Signal<bool>,
    /// Notified when the user asks for the search to be repeated.
    pub(super) search_again: Trigger,
    /// The search text whose first hit takes the focus as soon as there is one.
    pub(super) entered: RwSignal<Option<String>>,
}

/// Returns the URL's prefix, completed to one that the token allows, and its delimiter, which is
/// empty for a flat list.
pub(super) fn scope(address: &Address) -> (String, String) {
    let prefix = Login::of_tab().listed_prefix(
        ListedNames::Keys,
        address.get("prefix"),
        address.get("key").or(address.get("folder")),
    );
    (prefix, names::delimiter(address).to_owned())
}

impl Keys {
    /// Starts loading the listing that the URL specifies.
    pub(super) fn start(creating: RwSignal<Option<String>>) -> Self {
        let (route, live) = (ViewState::from_context(), Live::from_context());
        let address = route.address.get_untracked();
        let open = address.get("open").unwrap_or_default();
        let open: Vec<String> = open.lines().map(str::to_owned).collect();
        let (prefix, delimiter) = scope(&address);
        let inner = KeysInner {
            tree: Tree::new(&prefix, &delimiter, &open, 0),
            goal: None,
            active: (String::new(), 0),
            flashes: Vec::new(),
            flashed: 0,
            anchor: (String::new(), 0.0),
            viewport: Viewport {
                top: 0.0,
                height: 800.0,
                row: 32.0,
            },
            list: None,
            is_counting: false,
        };
        let keys = Self {
            inner: StoredValue::new_local(Rc::new(RefCell::new(inner))),
            scope: TaskScope::current(),
            route,
            changed: RwSignal::new(0),
            selected: route.param("key"),
            creating,
            folder: Memo::new(move |_| {
                let address = route.address.read();
                let folder = address
                    .get("folder")
                    .filter(|_| address.get("key").is_none())?;
                Some(Login::of_tab().listed_prefix(ListedNames::Keys, Some(folder), None))
            }),
            is_narrow: use_media_query(super::NARROW),
            search_again: Trigger::new(),
            entered: RwSignal::new(None),
        };
        keys.change(|_| ());
        live.on_news(move |news| keys.apply_events(news));
        Effect::new(move || keys.list_anew(&route.address.get()));
        Effect::new(move || keys.reveal());
        Effect::new(move || {
            Login::of_tab().token.track();
            keys.change(|inner| inner.tree.retry());
        });
        every(500, move || keys.fade());
        keys
    }

    /// Returns `None` after the user has left the screen.
    fn inner(self) -> Option<Rc<RefCell<KeysInner>>> {
        self.inner.try_get_value()
    }

    /// Returns the folder that the pane shows. Without a selection, that is the listed folder.
    pub(super) fn shown_folder(self) -> Option<String> {
        let address = self.route.address.get();
        if address.get("key").is_some() {
            return None;
        }
        self.folder.get().or_else(|| {
            let root = scope(&address).0;
            let is_folder = root.ends_with('/') && !self.look(Tree::is_empty);
            let top = || Login::of_tab().listed_prefix(ListedNames::Keys, None, None);
            (!self.is_narrow.get()).then(|| if is_folder { root } else { top() })
        })
    }

    /// Reads the tree with reactive tracking.
    pub(super) fn look<R: Default>(self, look: impl FnOnce(&Tree) -> R) -> R {
        self.changed.get();
        self.inner()
            .map_or_else(R::default, |inner| look(&inner.borrow().tree))
    }

    /// Changes the state, fetches missing pages and redraws the rows.
    fn change(self, change: impl FnOnce(&mut KeysInner)) {
        let Some(inner) = self.inner() else { return };
        change(&mut inner.borrow_mut());
        let requests = inner.borrow_mut().tree.next_requests();
        for one in requests {
            self.scope.spawn(self.fetch(one));
        }
        self.touch();
    }

    fn touch(self) {
        if let Some(count) = self.changed.try_get_untracked() {
            self.changed.set(count + 1);
        }
    }

    async fn fetch(self, request: PageRequest) {
        let Some(inner) = self.inner() else { return };
        let delimiter = inner.borrow().tree.delimiter().to_owned();
        match api::keys::page(&request, &delimiter).await {
            Ok(page) => {
                self.change(|inner| inner.tree.put_page(&request.level, request.number, page));
            }
            Err(why) => {
                let is_final = Login::of_tab()
                    .check_listing(ListedNames::Keys, &request.level)
                    .is_err();
                let why = why.sentence() + if is_final { "" } else { " Retrying…" };
                self.change(|inner| inner.tree.fail(&request.level, request.number, why));
                if is_final {
                    return;
                }
                pause(RETRY_DELAY_MS).await;
                until_visible().await;
                self.change(|inner| inner.tree.retry());
            }
        }
    }

    /// Starts a new listing if the URL's prefix or delimiter changed. Folders stay open.
    fn list_anew(self, address: &Address) {
        let (prefix, delimiter) = scope(address);
        let Some(inner) = self.inner() else { return };
        let is_same = {
            let tree = &inner.borrow().tree;
            tree.root() == prefix && tree.delimiter() == delimiter
        };
        if is_same {
            return;
        }
        self.change(|inner| {
            let (open, numbers) = (inner.tree.open_folders(), inner.tree.numbers());
            inner.tree = Tree::new(&prefix, &delimiter, &open, numbers);
            inner.active = (String::new(), 0);
            inner.anchor = (String::new(), 0.0);
            inner.scroll(0.0);
        });
        untrack(|| self.reveal());
    }

    /// Opens the folders above the selected key or folder, and scrolls to its row once it is loaded.
    fn reveal(self) {
        let (key, folder) = (self.selected.get(), self.folder.get());
        self.change(|inner| {
            let is_listed = |name: &String| name.starts_with(inner.tree.root());
            let is_below = |name: &String| is_listed(name) && name != inner.tree.root();
            let (key, folder) = (key.filter(is_listed), folder.filter(is_below));
            if let Some(key) = key {
                inner.tree.reveal(&key);
                inner.goal = Some(ScrollTarget::Row(format!("k{key}")));
            } else if let Some(folder) = folder.filter(|_| !inner.tree.delimiter().is_empty()) {
                inner.tree.reveal_folder(&folder);
                inner.goal = Some(ScrollTarget::Row(format!("f{folder}")));
            }
        });
    }

    /// Applies events. The focus stays in the list if the focused row is deleted.
    fn apply_events(self, news: &[LiveEvent]) {
        let changes: Vec<KeyUpdate> = news.iter().filter_map(KeyUpdate::of).collect();
        let is_gap = news.iter().any(|one| matches!(one, LiveEvent::Gap { .. }));
        if changes.is_empty() && !is_gap {
            return;
        }
        let had_focus = self.has_focus();
        self.change(|inner| {
            let names = inner.tree.apply(&changes);
            let received_ms = monotonic_ms();
            inner.flashed += 1;
            let number = inner.flashed;
            for name in names.into_iter().take(MAX_FLASHES) {
                inner.flashes.retain(|flash| flash.name != name);
                inner.flashes.push(Flash {
                    name,
                    number,
                    received_ms,
                });
            }
            let surplus = inner.flashes.len().saturating_sub(MAX_FLASHES);
            inner.flashes.drain(..surplus);
            if is_gap {
                inner.tree.refresh();
            }
        });
        self.count();
        if had_focus {
            self.scope.spawn(async move {
                pause(0).await;
                if !self.has_focus() {
                    self.focus();
                }
            });
        }
    }

    /// Fetches, one at a time, the folder counts that cannot be derived from events.
    fn count(self) {
        let Some(inner) = self.inner() else { return };
        {
            let mut inner = inner.borrow_mut();
            if inner.is_counting || inner.tree.doubt().is_none() {
                return;
            }
            inner.is_counting = true;
        }
        self.scope.spawn(async move {
            loop {
                pause(RECOUNT_DELAY_MS).await;
                until_visible().await;
                let folder = inner.borrow().tree.doubt();
                let Some(folder) = folder else { break };
                if let Ok(page) = api::keys::first(&folder, "", 1).await {
                    let count = page.count.unwrap_or_default();
                    self.change(|inner| inner.tree.put_count(&folder, count, page.revision));
                }
            }
            inner.borrow_mut().is_counting = false;
        });
    }

    /// Removes expired highlights.
    fn fade(self) {
        let Some(inner) = self.inner() else { return };
        let now = monotonic_ms();
        let is_less = {
            let flashes = &mut inner.borrow_mut().flashes;
            let before = flashes.len();
            flashes.retain(|flash| now - flash.received_ms < FLASH_MS);
            flashes.len() < before
        };
        if is_less {
            self.touch();
        }
    }
}
