//! The pane of a folder, with the tabs Keys, History, Compare and Space.

mod actions;
mod compare;
mod contents;
mod differences;
mod history;
mod import;
mod space;

use conclave_shared::{api::access::Permission, plan::is_reserved};
use leptos::prelude::*;

use super::{path::Breadcrumb, state::Keys};
use crate::{
    api::{LiveResource, Loader, Login, plans::Plans},
    browser::{TaskScope, after, focus, pause, spawn},
    model::{failure::ApiError, folder::names, load::LoadState},
    parts::{LoadStatus, Tabs, ViewState, WhyOff},
};

const TABS: &[(&str, &str)] = &[
    ("folder-keys", "Keys"),
    ("folder-history", "History"),
    ("folder-compare", "Compare"),
    ("folder-space", "Space"),
];
/// The values of the URL's `tab`.
const TAB_NAMES: [&str; 4] = ["", "history", "compare", "space"];
/// The tabs wait for the folder's first rows in the tree, in at most this many steps of about two frames.
const MAX_ROW_CHECKS: u32 = 10;
const ROW_CHECK_INTERVAL_MS: u32 = 32;

/// The folder that the pane shows. Cheap to copy.
#[derive(Clone, Copy)]
struct OpenFolder {
    prefix: StoredValue<String>,
    route: ViewState,
    plans: Plans,
    /// The pane's scope, which outlives its dialogs.
    scope: TaskScope,
    /// The reason why the folder may not be changed.
    denied: Signal<Option<String>>,
    /// The rows of the tab Keys have checkboxes.
    is_selecting: RwSignal<bool>,
    selected: differences::ChosenKeys,
}

impl OpenFolder {
    fn prefix(self) -> String {
        self.prefix.try_get_value().unwrap_or_default()
    }

    /// Loads data about the folder, and follows the changes of its keys.
    fn load<T: Send + Sync + 'static>(
        self,
        read: impl AsyncFn(&str, Option<&T>) -> Result<T, ApiError> + 'static,
    ) -> LiveResource<T> {
        LiveResource::of(self.prefix(), read).on_folder(self.prefix())
    }

    /// Shows another folder.
    fn go(self, other: &str) {
        self.route.go(
            &names::address_of(self.route.address.get_untracked(), Some(other)),
            false,
        );
    }

    /// Sets a parameter, and focuses the element that then shows its result.
    fn show(self, name: &str, value: Option<&str>, selector: &'static str) {
        self.route.open(name, value);
        self.focus(selector);
    }

    fn focus(self, selector: &'static str) {
        self.scope.run(&mut || {
            after(0, move || {
                focus(selector);
            })
        });
    }

    /// Renders `view` anew whenever a parameter changes.
    fn by_param(
        self,
        name: &'static str,
        view: impl Fn(Option<String>) -> AnyView + Send + 'static,
    ) -> Box<dyn Fn() -> AnyView + Send> {
        let param = self.route.param(name);
        Box::new(move || {
            let value = param.get();
            untrack(|| view(value))
        })
    }
}

fn status(loader: Loader) -> AnyView {
    view! { <LoadStatus state=move || loader.state() retry=move || loader.refetch() testid="folder-problem" /> }.into_any()
}

/// Returns a summary of loaded data, unless it would call a list empty that may be out of date.
fn if_known(loader: Loader, is_empty: bool, summary: String) -> String {
    match loader.state() {
        LoadState::Old(_) if is_empty => String::new(),
        _ => summary,
    }
}

/// Becomes true once the tree has painted the folder's first rows. A tab's requests would delay them.
fn after_tree(keys: Keys, folder: String) -> RwSignal<bool> {
    let is_opening = move || untrack(|| keys.look(|tree| tree.is_opening(&folder)));
    let is_ready = RwSignal::new(!is_opening());
    if !is_ready.get_untracked() {
        spawn(async move {
            for _ in 0..MAX_ROW_CHECKS {
                let has_rows = !is_opening();
                pause(ROW_CHECK_INTERVAL_MS).await;
                if has_rows {
                    break;
                }
            }
            is_ready.set(true);
        });
    }
    is_ready
}

#[component]
pub(super) fn FolderPane(keys: Keys, prefix: String) -> impl IntoView {
    let (route, needed) = (ViewState::from_context(), prefix.clone());
    let denied = Signal::derive(move || {
        let reserved = is_reserved(needed.as_bytes()).then(|| names::RESERVED.to_owned());
        reserved.or_else(|| Login::of_tab().lacks(Permission::Write(&needed)))
    });
    let is_ready = after_tree(keys, prefix.clone());
    let folder = OpenFolder {
        prefix: StoredValue::new(prefix),
        route,
        plans: Plans::from_context(),
        scope: TaskScope::current(),
        denied,
        is_selecting: RwSignal::default(),
        selected: RwSignal::default(),
    };
    let index = |tab: Option<&str>| {
        TAB_NAMES
            .iter()
            .position(|it| Some(*it) == tab)
            .unwrap_or(0)
    };
    let tabs = [contents::tab, history::tab, compare::tab, space::tab];
    let panel = move || {
        is_ready
            .get()
            .then(|| folder.by_param("tab", move |tab| tabs[index(tab.as_deref())](folder)))
    };
    let export = actions::Export::new(folder);
    view! {
        <section class="pane folder" data-testid="folder-pane" aria-label="Folder">
            <header class="pane-head">
                <Breadcrumb id=folder.prefix() testid="folder-name" />
                {actions::toolbar(folder, export, keys.creating)}
            </header>
            <div class="pane-note"><WhyOff denied /> {export.status()}</div>
            <Tabs label="Folder" tabs=TABS selected=move || index(route.address.read().get("tab")) on_select=move |at: usize| route.set("tab", TAB_NAMES[at])>
                {panel}
            </Tabs>
            {move || folder.is_selecting.get().then(|| actions::selection(folder, export))}
        </section>
    }
    .into_any()
}
