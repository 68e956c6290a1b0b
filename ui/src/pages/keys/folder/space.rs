//! The Space tab: the bytes that a folder takes, its quotas, and its largest subfolders and keys.

use conclave_shared::api::{folders::Usage, quotas::QuotaInfo};
use leptos::prelude::*;

use super::{OpenFolder, contents::link};
use crate::{
    api::folders,
    model::{
        folder::rows::{SpaceBar, bars, quota_bar},
        invisible::visible,
        plan::counted,
        text::{count, size},
    },
    parts::{Line, LoadStatus, Name, Rows, Span},
};

pub(super) fn tab(folder: OpenFolder) -> AnyView {
    let usage = folder.load::<Usage>(async |prefix, _| folders::usage(prefix).await);
    let quotas = folder.load::<Vec<QuotaInfo>>(async |prefix, _| folders::quotas(prefix).await);
    let of_quotas = Signal::derive(move || quotas.look(|it| it.iter().map(quota_bar).collect()));
    let largest = move |of_folders| Signal::derive(move || usage.look(|it| bars(it, of_folders)));
    // A failure of both reads is told once.
    let state = move || usage.state().and(quotas.state());
    let retry = move || {
        usage.refetch();
        quotas.refetch();
    };
    let total = |usage: &Usage| {
        format!(
            "{}, {}. Names and values take {}.",
            counted(usage.keys),
            count(usage.folder_count, "subfolder", "subfolders"),
            size(usage.bytes)
        )
    };
    view! {
        <LoadStatus state retry testid="folder-problem" />
        <Line testid="folder-total" text=move || usage.look(total) />
        <div class="folder-charts">
            {chart(folder, "Quotas", "space-quota", of_quotas, None)}
            {chart(folder, "Largest subfolders", "space-folder", largest(true), Some(true))}
            {chart(folder, "Largest keys", "space-key", largest(false), Some(false))}
        </div>
    }
    .into_any()
}

/// `of_folders` says what the bars link to. A quota's prefix need not be a folder, and has no link.
fn chart(
    folder: OpenFolder,
    title: &'static str,
    testid: &'static str,
    all: Signal<Vec<SpaceBar>>,
    of_folders: Option<bool>,
) -> AnyView {
    let all = move || all.get();
    let bar = move |bar: Memo<SpaceBar>| {
        let id = bar.get().id;
        let name = match of_folders {
            Some(is_folder) => link(folder, id, is_folder),
            None if id.is_empty() => view! { <Name text="All keys" /> }.into_any(),
            None => view! { <Name text=visible(&id) /> }.into_any(),
        };
        view! {
            <li data-testid=testid style=("--share", move || format!("{}%", bar.read().percent))>
                {name}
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
