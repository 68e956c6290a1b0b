//! The menu of a key's less frequent actions.

use leptos::prelude::*;
use web_sys::Event;

use super::{
    copying::{CopyButtons, CopyDialog},
    questions::PaneQuestion,
    showing::ValueView,
};
use crate::{
    api::Login,
    browser::{chosen_file, download, node_url, spawn},
    model::{
        address::{Screen, VALUE_MODE},
        key_id,
        nodes::join::quoted,
        value::{
            draft::Draft,
            mode::ValueMode,
            record::{KeyRecord, RecordStamps, ValueKind},
        },
    },
    parts::{Button, CopyButton, Menu, ViewState, link_to},
};

/// Maximum bytes read from a chosen file. This only bounds memory; the node enforces the value
/// limit.
pub(super) const MAX_FILE_BYTES: u32 = 4 << 20;

#[component]
pub(super) fn KeyMenu(shown: ValueView) -> impl IntoView {
    let (work, route, open) = (shown.work, ViewState::from_context(), RwSignal::new(""));
    let choose = move |event: Event| {
        spawn(async move {
            if let Some(file) = chosen_file(event, MAX_FILE_BYTES).await {
                let opened = work.opened();
                let draft =
                    Draft::replacing(opened.as_deref(), file.name, file.bytes, &file.content_type);
                work.update(|state| state.chose(draft));
                route.set("past", "");
            }
        });
    };
    let cannot_replace = move || {
        let state = work.state.read();
        work.is_read_only() || !state.has_result() || state.compared.is_some()
    };
    let is_absent = Signal::derive(move || work.state.read().opened().is_none());
    // A TTL would take the key from the owner of its lease.
    let has_no_ttl = move || {
        work.is_read_only()
            || work
                .state
                .read()
                .opened()
                .is_none_or(|it| it.lease.is_some())
    };
    let off = Signal::derive(move || work.write_off());
    view! {
        <Menu label="More" testid="key-menu">
            <Copies shown />
            <hr />
            <Views shown />
            <hr hidden=move || is_absent.get() && cannot_replace() />
            <Button label="Change TTL…" testid="ttl-change" hidden=has_no_ttl writes=true off on_click=move || work.ask(PaneQuestion::Ttl) />
            <label class="button value-replace" hidden=cannot_replace>
                "Replace from file…" <input type="file" data-testid="value-replace" on:change=choose />
            </label>
            <CopyButtons work open />
            <hr hidden=move || is_absent.get() />
            <Button class="danger" label="Delete key…" testid="key-delete" hidden=is_absent writes=true off on_click=move || work.ask(PaneQuestion::Delete) />
        </Menu>
        <CopyDialog work open />
    }
    .into_any()
}

/// The ways to take the value elsewhere. With a draft, each takes the draft, or says that it does not.
#[component]
fn Copies(shown: ValueView) -> impl IntoView {
    let (work, key) = (shown.work, shown.work.key());
    let link =
        window().location().origin().unwrap_or_default() + &link_to(Screen::Keys, "key", &key);
    let curl = Signal::derive(move || {
        let url = quoted(&node_url(&key_id::target(&key)));
        format!("{} {url}", Login::of_tab().curl())
    });
    let has_value = move || shown.has_draft.get() || work.state.read().opened().is_some();
    let has_text = Memo::new(move |_| has_value() && work.state.read().text().is_some());
    let save_file = move || {
        let state = work.state.read_untracked();
        let bytes = state.exact_bytes().into_owned();
        let content_type = state.opened().map(|it| it.content_type.clone());
        let record = KeyRecord::new(
            bytes,
            content_type.unwrap_or_default(),
            RecordStamps::default(),
        );
        download(
            &file_name(&key_id::shown(&work.key()), &record),
            &record.bytes,
        );
    };
    let word = move |words: [&'static str; 2]| words[usize::from(shown.has_draft.get())];
    view! {
        {move || has_text.get().then(|| view! { <CopyButton label="Copy value" testid="copy-value" text=move || shown.copied() /> }.into_any())}
        <CopyButton label="Copy link" testid="copy-link" text=link />
        {move || view! { <CopyButton label=word(["Copy curl", "Copy curl (stored value)"]) testid="copy-curl" text=curl /> }.into_any()}
        <Button label=move || word(["Download", "Download draft"]) testid="value-download" hidden=move || !has_value() on_click=save_file />
    }
    .into_any()
}

/// The other views of the value.
#[component]
fn Views(shown: ValueView) -> impl IntoView {
    let (work, route) = (shown.work, ViewState::from_context());
    let choice = move |mode: ValueMode| {
        let hidden = move || shown.mode.get() == mode || !mode.suits(&work.state.read());
        let choose = move || {
            shown.is_diff.set(false);
            let address = route.address.get_untracked().with("past", None);
            route.go(&address.with(VALUE_MODE, Some(mode.as_str())), true);
        };
        view! { <Button label=format!("Show as {}", mode.as_str()) testid=mode.testid() hidden on_click=choose /> }
    };
    let format = move || {
        shown.format();
        route.set("past", "");
    };
    let key = work.key();
    let (compare, is_binary) = (
        link_to(Screen::Lab, "key", key_id::text(&key)),
        key_id::is_binary(&key),
    );
    view! {
        <Button
            label=move || if shown.is_formatted.get() { "Show as stored" } else { "Format" }
            testid="value-format"
            hidden=move || !shown.can_format()
            on_click=format
        />
        {ValueMode::ALL.map(choice)}
        <a class="button" data-testid="value-compare-nodes" hidden=is_binary href=compare>"Compare on all nodes"</a>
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
