//! The Keys tab: a folder's subfolders, and its keys with the start of their values.

use leptos::prelude::*;

use super::{
    OpenFolder,
    differences::{checkbox, last_change},
    if_known, status,
};
use crate::{
    api::{Live, LiveResource, folders},
    browser::monotonic_ms,
    model::folder::{
        names,
        rows::{FolderKey, FolderPage, Subfolder},
    },
    parts::{Age, Button, ClientText, Icon, Line, Name, Rows, Span, href, unless_hidden},
};

pub(super) fn tab(folder: OpenFolder) -> AnyView {
    let range = Memo::new(move |_| {
        let address = folder.route.address.read();
        let text = |name| address.get(name).unwrap_or_default();
        [names::delimiter(&address), text("start"), text("listed")].map(str::to_owned)
    });
    let shown = move || {
        let range = range.get();
        untrack(|| table(folder, range))
    };
    shown.into_any()
}

/// A link to a subfolder or a key.
pub(super) fn link(folder: OpenFolder, id: String, is_folder: bool) -> AnyView {
    let text = names::relative(&folder.prefix(), &id);
    let name = if is_folder { "folder" } else { "file" };
    let target = move || {
        if is_folder {
            href(&names::address_of(folder.route.address.get(), Some(&id)))
        } else {
            folder.route.link("key", Some(&id))
        }
    };
    view! { <a class="with-icon plain mono" data-kind=name data-noscroll href=target><Icon name /><Name text /></a> }.into_any()
}

/// `range` is as in [`folders::page`].
fn table(folder: OpenFolder, range: [String; 3]) -> AnyView {
    let is_first = range[1].is_empty();
    let page = folder
        .load::<FolderPage>(async move |prefix, known| folders::page(prefix, &range, known).await);
    let has_rows = move || page.look(|it| it.folders.len() + it.keys.len() > 0);
    let is_last = move || !page.look(|it| it.next.is_some());
    let note = move || match page.has_data() && !has_rows() {
        true if is_first => "This folder has no keys. History shows those that were deleted.",
        true => "There are no further keys.",
        false => "",
    };
    let turn = move |start: Option<String>| {
        let address = folder.route.address.get_untracked();
        let last = page.look(|it| Some(it.folders.last()?.prefix.clone()));
        let listed = last
            .as_deref()
            .or(address.get("listed"))
            .filter(|_| start.is_some());
        let next = address.clone().with("start", start.as_deref());
        folder.route.go(&next.with("listed", listed), false);
        folder.focus("#folder-keys");
    };
    view! {
        {status(*page)}
        <Line class="quiet" testid="folder-empty" text=move || if_known(*page, true, note().to_owned()) />
        <table class="table folder-table" aria-label="Keys of the folder" hidden=move || !has_rows()>
            <thead><tr><th>"Name"</th><th>"Value"</th><th>"Last change"</th></tr></thead>
            <tbody>
                <Rows each=move || page.look(|it| it.folders.clone()) key=|it| it.prefix.clone() children=move |it| subfolder_row(folder, it) />
                <Rows each=move || page.look(|it| it.keys.clone()) key=|it| it.id.clone() children=move |it| key_row(folder, page, it) />
            </tbody>
        </table>
        <div class="toolbar" hidden=move || is_first && is_last()>
            <Button label="First keys" hidden=is_first on_click=move || turn(None) />
            <Button label="Next keys" testid="folder-next" hidden=is_last on_click=move || turn(page.look(|it| it.next.clone())) />
        </div>
    }
    .into_any()
}

fn row(testid: &'static str, name: Vec<AnyView>, value: AnyView, change: AnyView) -> AnyView {
    view! { <tr data-testid=testid><th scope="row"><div>{name}</div></th><td>{value}</td><td>{change}</td></tr> }.into_any()
}

fn subfolder_row(folder: OpenFolder, subfolder: Memo<Subfolder>) -> AnyView {
    let name = link(folder, subfolder.get().prefix, true);
    let amount = view! { <Span text=move || subfolder.get().amount /> }.into_any();
    row("folder-child", vec![name], amount, ().into_any())
}

fn key_row(folder: OpenFolder, page: LiveResource<FolderPage>, key: Memo<FolderKey>) -> AnyView {
    let (id, now) = (key.get().id, Live::from_context().now);
    let check = move || {
        folder.is_selecting.get().then(|| {
            let id = key.get_untracked().id;
            checkbox(
                folder.selected,
                id.clone(),
                names::relative(&folder.prefix(), &id),
            )
        })
    };
    let expiry = move || {
        now.track();
        key.read()
            .expiry((monotonic_ms() as u64).saturating_sub(page.read_ms()))
    };
    let badge = move || {
        let expires = key.read().ttl_ms.is_some() || key.read().has_lease;
        expires
            .then(|| view! { <span class="badge"><Icon name="clock" /><Span text=expiry /></span> })
    };
    let value = move || {
        let key = key.get();
        let class = if key.start.is_ok() { "mono" } else { "quiet" };
        let lock = (key.start == Err("secret")).then(|| view! { <Icon name="locks" /> }.into_any());
        let text = key
            .start
            .clone()
            .map_or_else(|_| key.preview(), unless_hidden);
        view! { {lock} <Span class text /> }.into_any()
    };
    // The rest of a TTL differs in each listing, and must not repeat the look-up of the author.
    let version = Memo::new(move |_| (key.read().revision, key.get().written));
    let change = move || match version.get() {
        (_, Some((moment_ms, author))) => {
            view! { <Age moment_ms /> <ClientText text=format!(" by {author}") /> }.into_any()
        }
        (revision, None) => last_change(key.get_untracked().id, revision),
    };
    let name = vec![check.into_any(), link(folder, id, false), badge.into_any()];
    row("folder-key", name, value.into_any(), change.into_any())
}
