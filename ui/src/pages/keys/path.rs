//! The name of a key or folder, with a link to each folder above it.

use conclave_shared::api::access::Permission;
use leptos::prelude::*;

use crate::{
    api::Login,
    model::{folder::names, invisible::visible, key_id},
    parts::{ViewState, href},
};

pub(super) fn path_links(id: &str) -> AnyView {
    let (route, text, shown) = (
        ViewState::from_context(),
        key_id::text(id),
        visible(&key_id::shown(id)),
    );
    let mut folders = text
        .match_indices('/')
        .map(|(at, _)| &text[..=at])
        .filter(|it| *it != id);
    let part = |name: &str| match folders
        .next()
        .filter(|it| untrack(|| Login::of_tab().allows(Permission::Read(it))))
    {
        Some(folder) => {
            let folder = folder.to_owned();
            let target = move || href(&names::address_of(route.address.get(), Some(&folder)));
            view! { <a data-testid="path-link" href=target>{name.to_owned()}</a> }.into_any()
        }
        None => name.to_owned().into_any(),
    };
    shown
        .split_inclusive('/')
        .map(part)
        .collect_view()
        .into_any()
}
