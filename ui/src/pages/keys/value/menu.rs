//! The menu of a key's less frequent actions.

use leptos::prelude::*;
use web_sys::Event;

use super::{
    copying::{CopyButtons, CopyDialog},
    editors::KeyEditor,
};
use crate::{
    api::Login,
    browser::{chosen_file, download, node_url, spawn},
    model::{
        address::Screen,
        key_id,
        nodes::join::quoted,
        value::{
            editing::Draft,
            record::{KeyRecord, ValueKind},
        },
    },
    parts::{Button, CopyButton, Menu, ViewState, link_to},
};

/// Maximum bytes read from a chosen file. This only bounds memory; the node enforces the value
/// limit.
pub(super) const FILE_BYTES: u32 = 4 << 20;

#[component]
pub(super) fn KeyMenu(work: KeyEditor) -> impl IntoView {
    let (route, key, open) = (ViewState::from_context(), work.key(), RwSignal::new(""));
    let url = quoted(&node_url(&key_id::target(&key)));
    let link =
        window().location().origin().unwrap_or_default() + &link_to(Screen::Keys, "key", &key);
    let save_file = move || {
        if let Some(record) = work.opened() {
            let name = file_name(&key_id::shown(&work.key()), &record);
            download(&name, &record.bytes);
        }
    };
    let choose = move |event: Event| {
        spawn(async move {
            if let Some(file) = chosen_file(event, FILE_BYTES).await {
                let content_type = if file.content_type.is_empty() {
                    "application/octet-stream".to_owned()
                } else {
                    file.content_type
                };
                work.update(|state| state.chose(Draft::file(file.name, file.bytes, content_type)));
                route.set("past", "");
            }
        });
    };
    let cannot_replace = move || {
        let state = work.state.read();
        work.is_read_only() || !state.has_result() || state.compared.is_some()
    };
    view! {
        <Menu label="More" testid="key-menu">
            <CopyButton label="Copy link" testid="copy-link" text=link />
            <CopyButton label="Copy curl" testid="copy-curl" text=move || format!("{} {url}", Login::of_tab().curl()) />
            <Button label="Download" testid="value-download" hidden=move || work.state.read().opened().is_none() on_click=save_file />
            <label class="button value-replace" hidden=cannot_replace>
                "Replace from file…" <input type="file" data-testid="value-replace" on:change=choose />
            </label>
            <CopyButtons work open />
        </Menu>
        <CopyDialog work open />
    }
    .into_any()
}

/// Derives a valid file name from the key's last segment.
fn file_name(key: &str, record: &KeyRecord) -> String {
    let last = key
        .rsplit('/')
        .find(|segment| !segment.is_empty())
        .unwrap_or("value");
    let name: String = last
        .chars()
        .map(|c| {
            if c.is_alphanumeric() || "-_.".contains(c) {
                c
            } else {
                '_'
            }
        })
        .collect();
    let is_named = name.contains('.');
    match record.guess() {
        ValueKind::Json if !is_named => name + ".json",
        ValueKind::Text if !is_named => name + ".txt",
        ValueKind::Binary(_) if !is_named => name + ".bin",
        ValueKind::Json | ValueKind::Text | ValueKind::Binary(_) | ValueKind::Empty => name,
    }
}
