//! The name of a key or folder, with a link to each folder above it.

use conclave_shared::api::access::Permission;
use leptos::prelude::*;

use crate::{
    api::Login,
    model::{address::Address, folder::names, invisible::visible, key_id},
    parts::{Name, ViewState, href},
};

pub(super) const ROOT: &str = "All keys";
pub(super) const MULTI_ROOT: &str = "Multi-master keys";

/// The heading of a pane.
#[component]
pub(super) fn Breadcrumb(
    /// A key's id or a folder's prefix.
    #[prop(into)]
    id: String,
    /// The id and the test id of the element whose text is the whole name.
    testid: &'static str,
    /// Multi-master keys have their own root, and no folders.
    #[prop(optional)]
    is_multi: bool,
) -> impl IntoView {
    let (text, shown) = (key_id::text(&id), visible(&key_id::shown(&id)));
    let mut folders = text.match_indices('/').map(|(at, _)| &text[..=at]);
    let (root, mut parts) = match (is_multi, id.is_empty()) {
        (true, true) => (None, vec![last(MULTI_ROOT)]),
        (false, true) => (None, vec![last(ROOT)]),
        (true, false) => {
            let root = link(MULTI_ROOT, Box::new(|it| it.with("key", None)));
            (Some(root), vec![last(&shown)])
        }
        (false, false) => (Some(folder_link(ROOT, "")), Vec::new()),
    };
    if parts.is_empty() {
        for part in shown.split_inclusive('/') {
            // A folder without a name is shown as `/`.
            let name = part.strip_suffix('/').filter(|it| !it.is_empty());
            let folder = folders.next().filter(|it| *it != id);
            parts.push(match folder {
                Some(folder) => folder_link(name.unwrap_or(part), folder),
                None => last(name.unwrap_or(part)),
            });
            parts.extend(name.map(|_| slash(folder.is_none())));
        }
    }
    view! {
        <h1 class="crumbs" tabindex="-1">
            {root.map(|root| vec![root, slash(false)])}
            <span id=testid data-testid=testid tabindex="-1">{parts}</span>
        </h1>
    }
    .into_any()
}

fn slash(is_last: bool) -> AnyView {
    view! { <i hidden=is_last>"/"</i> }.into_any()
}

fn last(name: &str) -> AnyView {
    let text = name.to_owned();
    view! { <Name text /> }.into_any()
}

/// A folder that the token may not read is no link. The root leads to what it may read.
fn folder_link(name: &str, folder: &str) -> AnyView {
    if !folder.is_empty() && !untrack(|| Login::of_tab().allows(Permission::Read(folder))) {
        return view! { <span class="cut quiet">{name.to_owned()}</span> }.into_any();
    }
    let folder = folder.to_owned();
    link(name, Box::new(move |it| names::address_above(it, &folder)))
}

fn link(name: &str, target: Box<dyn Fn(Address) -> Address + Send>) -> AnyView {
    let route = ViewState::from_context();
    let target = move || href(&target(route.address.get()));
    view! { <a class="cut plain" data-testid="path-link" title=name.to_owned() href=target>{name.to_owned()}</a> }.into_any()
}
