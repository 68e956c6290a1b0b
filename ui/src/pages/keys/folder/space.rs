//! The Space tab: the bytes that a folder takes, and its largest subfolders and keys.

use conclave_shared::api::folders::Usage;
use leptos::prelude::*;

use super::{OpenFolder, contents::link, status};
use crate::{
    api::{LiveResource, folders},
    model::{
        folder::rows::{SpaceBar, bars},
        plan::counted,
        text::{count, size},
    },
    parts::{Line, Rows, Span},
};

pub(super) fn tab(folder: OpenFolder) -> AnyView {
    let usage = folder.load::<Usage>(async |prefix, _| folders::usage(prefix).await);
    let total = |usage: &Usage| {
        format!(
            "{}, {}. Names and values take {}.",
            counted(usage.keys),
            count(usage.folder_count, "subfolder", "subfolders"),
            size(usage.bytes)
        )
    };
    view! {
        {status(*usage)}
        <Line testid="folder-total" text=move || usage.look(total) />
        <div class="folder-charts">{chart(folder, usage, true)} {chart(folder, usage, false)}</div>
    }
    .into_any()
}

fn chart(folder: OpenFolder, usage: LiveResource<Usage>, of_folders: bool) -> AnyView {
    let (title, testid) = if of_folders {
        ("Largest subfolders", "space-folder")
    } else {
        ("Largest keys", "space-key")
    };
    let all = move || usage.look(|it| bars(it, of_folders));
    let bar = move |bar: Memo<SpaceBar>| {
        view! {
            <li data-testid=testid style=("--share", move || format!("{}%", bar.read().percent))>
                {link(folder, bar.get().id, of_folders)}
                <Span class="quiet" text=move || bar.get().amount />
            </li>
        }
    };
    view! {
        <div hidden=move || all().is_empty()>
            <h2>{title}</h2>
            <ol><Rows each=all key=|bar| bar.id.clone() children=bar /></ol>
        </div>
    }
    .into_any()
}
