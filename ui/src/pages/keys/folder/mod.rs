//! The pane of a folder, with the tabs Keys, History and Compare.

mod actions;
mod compare;
mod contents;
mod differences;
mod history;
mod import;

use conclave_shared::{api::access::Permission, plan::is_reserved};
use leptos::prelude::*;

use crate::{
    api::{LiveResource, Loader, Login, plans::Plans},
    browser::{TaskScope, after, focus},
    model::{failure::ApiError, folder::names},
    parts::{Button, LoadStatus, Tabs, ViewState, WhyOff},
};

const TABS: &[(&str, &str)] = &[
    ("folder-keys", "Keys"),
    ("folder-history", "History"),
    ("folder-compare", "Compare"),
];
/// The values of the URL's `tab`.
const TAB_NAMES: [&str; 3] = ["", "history", "compare"];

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

fn status(loaders: Vec<Loader>) -> AnyView {
    view! { <LoadStatus loaders testid="folder-problem" /> }.into_any()
}

#[component]
pub(super) fn FolderPane(prefix: String) -> impl IntoView {
    let (route, needed) = (ViewState::from_context(), prefix.clone());
    let denied = Signal::derive(move || {
        let reserved = is_reserved(needed.as_bytes()).then(|| names::RESERVED.to_owned());
        reserved.or_else(|| Login::of_tab().lacks(Permission::Write(&needed)))
    });
    let title = if prefix.is_empty() {
        "Top folder".into_any()
    } else {
        super::path::path_links(&prefix)
    };
    let folder = OpenFolder {
        prefix: StoredValue::new(prefix),
        route,
        plans: Plans::from_context(),
        scope: TaskScope::current(),
        denied,
    };
    let index = |tab: Option<&str>| {
        TAB_NAMES
            .iter()
            .position(|it| Some(*it) == tab)
            .unwrap_or(0)
    };
    let is_top = move || {
        let prefix = folder.prefix();
        prefix.is_empty() || !Login::of_tab().allows(Permission::Read(names::parent(&prefix)))
    };
    view! {
        <section class="folder" data-testid="folder-pane" aria-label="Folder">
            <div class="folder-head">
                <h2 class="mono" data-testid="folder-name">{title}</h2>
                <Button class="quiet-button" icon="arrow-up" label="Parent folder" testid="folder-up" hidden=is_top on_click=move || folder.go(names::parent(&folder.prefix())) />
            </div>
            <WhyOff denied />
            <Tabs label="Folder" tabs=TABS selected=move || index(route.address.read().get("tab")) on_select=move |at: usize| route.set("tab", TAB_NAMES[at])>
                {folder.by_param("tab", move |tab| [contents::tab, history::tab, compare::tab][index(tab.as_deref())](folder))}
            </Tabs>
        </section>
    }
    .into_any()
}
