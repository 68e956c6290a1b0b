//! The Keys tab: the space that a folder takes, and its keys with the start of their values.

use conclave_shared::api::folders::Usage;
use leptos::prelude::*;

use super::{
    OpenFolder, actions,
    differences::{ChosenKeys, checkbox, last_change},
    status,
};
use crate::{
    api::{LiveResource, folders},
    model::{
        folder::{
            names,
            rows::{FolderKey, FolderPage, SpaceBar, bars},
        },
        plan::counted,
        text::{count, size},
    },
    parts::{Age, Button, Line, Rows, Span, href},
};

pub(super) fn tab(folder: OpenFolder) -> AnyView {
    let usage = folder.load::<Usage>(async |prefix, _| folders::usage(prefix).await);
    let total = |usage: &Usage| match usage.keys {
        0 => "This folder has no keys. History shows those that were deleted.".to_owned(),
        keys => format!(
            "{}, {}. Names and values take {}.",
            counted(keys),
            count(usage.folder_count, "subfolder", "subfolders"),
            size(usage.bytes)
        ),
    };
    let chosen = ChosenKeys::default();
    let contents = folder.by_param("start", move |start| {
        let start = start.unwrap_or_default();
        let page = folder.load::<FolderPage>(async move |prefix, known| {
            folders::page(prefix, &start, known).await
        });
        vec![
            status(vec![*usage, *page]),
            view! { <Line class="quiet" testid="folder-total" text=move || usage.look(total) /> }.into_any(),
            view! { <div class="folder-charts">{chart(folder, usage, true)} {chart(folder, usage, false)}</div> }.into_any(),
            table(folder, page, chosen),
        ]
        .into_any()
    });
    let is_empty = Signal::derive(move || usage.look(|it| it.keys == 0));
    vec![
        actions::toolbar(folder, is_empty, chosen),
        contents.into_any(),
    ]
    .into_any()
}

/// A link to a subfolder or a key.
fn link(folder: OpenFolder, id: String, is_folder: bool) -> AnyView {
    let name = names::relative(&folder.prefix(), &id);
    let target = move || {
        if is_folder {
            href(&names::address_of(folder.route.address.get(), Some(&id)))
        } else {
            folder.route.link("key", Some(&id))
        }
    };
    view! { <a class="mono" href=target>{name}</a> }.into_any()
}

fn chart(folder: OpenFolder, usage: LiveResource<Usage>, of_folders: bool) -> AnyView {
    let (title, testid) = if of_folders {
        ("Largest subfolders", "space-folder")
    } else {
        ("Largest keys", "space-key")
    };
    let bar = move |bar: Memo<SpaceBar>| {
        view! {
            <li data-testid=testid style=("--share", move || format!("{}%", bar.read().percent))>
                {link(folder, bar.get().id, of_folders)}
                <Span class="quiet" text=move || bar.get().amount />
            </li>
        }
    };
    // A few keys are all in sight in the table.
    let is_useful = move |it: &Usage| {
        if of_folders {
            it.folder_count > 0
        } else {
            it.keys > it.largest.len() as u64
        }
    };
    view! {
        <div class="keys-section" hidden=move || !usage.look(is_useful)>
            <h3>{title}</h3>
            <ol><Rows each=move || usage.look(|it| bars(it, of_folders)) key=|bar| bar.id.clone() children=bar /></ol>
        </div>
    }
    .into_any()
}

fn table(folder: OpenFolder, page: LiveResource<FolderPage>, chosen: ChosenKeys) -> AnyView {
    let is_first = folder.route.address.read().get("start").is_none();
    let next = move || page.look(|it| it.next.clone());
    let turn = move |start: Option<String>| folder.show("start", start.as_deref(), "#folder-keys");
    view! {
        <table class="folder-table" aria-label="Keys of the folder" hidden=move || page.look(|it| it.keys.len()) == 0>
            <thead><tr><th>"Name"</th><th>"Value"</th><th>"Size"</th><th>"Last change"</th></tr></thead>
            <tbody><Rows each=move || page.look(|it| it.keys.clone()) key=|key| key.id.clone() children=move |key| row(folder, key, chosen) /></tbody>
        </table>
        <div class="toolbar">
            <Button label="First keys" hidden=is_first on_click=move || turn(None) />
            <Button label="Next keys" testid="folder-next" hidden=move || next().is_none() on_click=move || turn(next()) />
        </div>
    }
    .into_any()
}

fn row(folder: OpenFolder, key: Memo<FolderKey>, chosen: ChosenKeys) -> AnyView {
    let cell = |content: AnyView| view! { <td>{content}</td> }.into_any();
    let span = |class, text: String| view! { <Span class text /> }.into_any();
    let facts = move || {
        let key = key.get();
        let value = key.start.map_or_else(
            |why| span("badge", why.to_owned()),
            |text| span("mono", text),
        );
        let written = match key.written {
            Some((moment_ms, author)) => vec![
                view! { <Age moment_ms /> }.into_any(),
                span("quiet", format!(" by {author}")),
            ]
            .into_any(),
            None => last_change(key.id, key.revision),
        };
        vec![
            cell(value),
            cell(span("quiet", size(key.bytes))),
            cell(written),
        ]
        .into_any()
    };
    let id = key.get().id;
    let check = checkbox(chosen, id.clone(), names::relative(&folder.prefix(), &id));
    view! { <tr data-testid="folder-key"><td><div class="folder-difference">{check} {link(folder, id, false)}</div></td> {facts}</tr> }
        .into_any()
}
