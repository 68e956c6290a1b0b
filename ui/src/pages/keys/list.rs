//! The key list: a tree grid that renders only the visible rows.
//!
//! Rows have a fixed height and are positioned by index, so the list scrolls as if all were
//! rendered. Only the active row is in the tab order.

use leptos::{attr::custom::custom_attribute, html, prelude::*};
use leptos_use_element_size::use_element_size;
use wasm_bindgen::JsCast;
use web_sys::{Element, KeyboardEvent, MouseEvent};

use super::{side::draft_dot, state::Keys};
use crate::{
    browser::copy,
    model::{
        key_id,
        keys::{
            row::{KeyRow, RowKind},
            tree::Tree,
        },
        plan::counted,
        text::grouped,
    },
    parts::{DraftKind, EditorFocus, Icon, Name, Rows, Span, aria, toast},
};

const EARLIER: &str = "Earlier keys skipped. List from the start";

#[component]
pub(super) fn KeyList(keys: Keys, hidden: Signal<bool>) -> impl IntoView {
    let list = NodeRef::<html::Div>::new();
    let size = use_element_size(list);
    Effect::new(move || {
        size.height.track();
        size.width.track();
        if let Some(list) = list.get() {
            keys.take_list(list.clone().into());
            keys.measure(row_height(&list));
        }
    });
    Effect::new(move || {
        list.track();
        keys.settle();
    });
    view! {
            <div
                node_ref=list
                class="keys-list"
                hidden=hidden
                data-testid="key-list"
                role="treegrid"
                aria-label="Keys"
                aria-rowcount=move || keys.look(Tree::size).to_string()
                on:scroll=move |_| keys.measure(None)
                on:wheel=move |_| keys.drop_goal()
                on:pointerdown=move |_| keys.drop_goal()
                on:keydown=move |event| on_key(keys, &event)
            >
                <div class="keys-space" role="rowgroup">
                    <Rows each=move || keys.rows() key=KeyRow::id let:row>
                        <ListRow keys row />
                    </Rows>
                </div>
            </div>
    }
    .into_any()
}

/// Reads the row height from the CSS variable `--row`, in pixels.
fn row_height(list: &Element) -> Option<f64> {
    let style = window().get_computed_style(list).ok()??;
    let text = style.get_property_value("--row").ok()?;
    text.trim().strip_suffix("px")?.parse().ok()
}

#[component]
fn ListRow(keys: Keys, row: Memo<KeyRow>) -> impl IntoView {
    let KeyRow {
        name, kind, depth, ..
    } = row.get_untracked();
    let class = match kind {
        RowKind::Key => "key-row",
        RowKind::Folder { .. } => "folder-row",
        RowKind::Earlier | RowKind::More { .. } => "more-row",
    };
    let named = |own: &str| (class == own).then(|| name.clone());
    let mark = move || row.read().mark;
    let flash = move || {
        Some(mark().flash)
            .filter(|it| *it > 0)
            .map(|it| if it % 2 == 0 { "even" } else { "odd" })
    };
    view! {
        <div
            role="row"
            class=class
            data-testid=class
            data-key=named("key-row")
            data-prefix=named("folder-row")
            data-level=named("more-row")
            title=move || tooltip(&row.read())
            aria-expanded=move || match row.read().kind { RowKind::Folder { is_open, .. } => Some(aria(is_open)), _ => None }
            {..custom_attribute("aria-level", (depth + 1).to_string())}
            aria-posinset=move || row.read().position.to_string()
            aria-setsize=move || row.read().of.map_or("-1".to_owned(), |of| of.to_string())
            aria-rowindex=move || (row.read().at + 1).to_string()
            aria-selected=move || mark().is_selected.then_some("true")
            tabindex=move || if mark().is_active { "0" } else { "-1" }
            data-row=move || mark().is_active
            data-flash=flash
            style=("--at", move || row.read().at.to_string())
            style=("--depth", depth.min(12).to_string())
            on:focus=move |_| {
                if let Some(row) = row.try_get_untracked().filter(|row| !row.mark.is_active) {
                    keys.go(&row.id());
                }
            }
            on:click=move |event| on_click(keys, &row.get_untracked(), &event)
        >
            <span class="keys-name" role="gridcell">{name_cell(row)}</span>
        </div>
    }
}

fn tooltip(row: &KeyRow) -> String {
    let name = key_id::label(&row.name);
    match &row.kind {
        RowKind::Key => name,
        RowKind::Folder {
            count,
            is_capped: true,
            ..
        } => format!("{name} ({}+ keys)", grouped(*count)),
        RowKind::Folder { count, .. } => format!("{name} ({})", counted(*count)),
        RowKind::Earlier => EARLIER.to_owned(),
        RowKind::More {
            loaded,
            of,
            failure,
            is_held,
        } => more(*loaded, *of, failure.as_deref(), *is_held),
    }
}

fn name_cell(row: Memo<KeyRow>) -> AnyView {
    let KeyRow {
        name, kind, label, ..
    } = row.get_untracked();
    let is_folder = match kind {
        RowKind::Key => false,
        RowKind::Folder { .. } => true,
        _ => return view! { <Span class="cut" text=move || tooltip(&row.read()) /> }.into_any(),
    };
    let text = if label.is_empty() {
        "(empty name)".to_owned()
    } else {
        label
    };
    let mut parts = vec![view! { <Name text /> }.into_any()];
    if is_folder {
        let arrow = view! { <span class="keys-arrow"><Icon name="chevron-right" /></span> };
        parts.insert(0, arrow.into_any());
    }
    if key_id::is_binary(&name) {
        parts.push(view! { <Span class="badge" text="binary" /> }.into_any());
    }
    // A closed folder stands for the keys in it.
    let has_draft = move |id: &str| match row.read().kind {
        RowKind::Folder { is_open, .. } => !is_open && key_id::text(id).starts_with(&name),
        _ => id == name,
    };
    parts.push(draft_dot(DraftKind::Key, Box::new(has_draft)));
    parts.into_any()
}

fn more(loaded: u64, of: Option<u64>, failure: Option<&str>, is_held: bool) -> String {
    let loaded = match of {
        Some(of) => format!("{} of {} loaded", grouped(loaded), grouped(of)),
        None => "Loading keys".to_owned(),
    };
    match failure {
        Some(why) if of.is_none() => why.to_owned(),
        Some(why) => format!("{loaded}. {why}"),
        None if is_held => format!("{loaded}. Load more"),
        None => loaded,
    }
}

/// Runs the row's default action.
fn act(keys: Keys, row: &KeyRow) {
    match row.kind {
        RowKind::Key => keys.route.open("key", Some(&row.name)),
        RowKind::Folder { is_open, .. } => keys.select(&row.name, is_open),
        RowKind::Earlier => keys.read_earlier(&row.name),
        RowKind::More { .. } => keys.read_on(&row.name),
    }
}

fn on_click(keys: Keys, row: &KeyRow, event: &MouseEvent) {
    keys.go(&row.id());
    keys.focus();
    // A folder's arrow leaves the pane as it is.
    if let Ok(Some(_)) = event_target::<Element>(event).closest(".keys-arrow") {
        keys.toggle(&row.name);
    } else {
        act(keys, row);
    }
}

fn on_key(keys: Keys, event: &KeyboardEvent) {
    let key = event.key();
    let is_on_row = event
        .target()
        .and_then(|target| target.dyn_into::<Element>().ok())
        .is_some_and(|target| target.get_attribute("role").as_deref() == Some("row"));
    let rows = untrack(|| keys.rows());
    let row = rows.into_iter().find(|row| row.mark.is_active);
    let Some(row) = row.filter(|_| is_on_row && !event.alt_key()) else {
        return;
    };
    if event.ctrl_key() || event.meta_key() {
        if key == "c" && copy(&row.name) {
            event.prevent_default();
            keys.focus();
            toast(format!("Copied {}", row.name));
        }
        return;
    }
    let is_open = match row.kind {
        RowKind::Folder { is_open, .. } => Some(is_open),
        _ => None,
    };
    match (key.as_str(), is_open) {
        ("ArrowRight", Some(false)) | ("ArrowLeft", Some(true)) => {
            keys.toggle(&row.name);
            keys.focus();
        }
        ("Enter" | " ", _) => {
            act(keys, &row);
            keys.focus();
            // During a search, the row of a key is a hit.
            let is_search = keys.route.address.read_untracked().get("prefix").is_some();
            if is_search && matches!(row.kind, RowKind::Key) {
                EditorFocus::from_context().request(&row.name);
            }
        }
        ("ArrowRight", Some(true)) => {
            keys.step("ArrowDown");
        }
        ("ArrowLeft", _) => keys.go_up(&row),
        (key, _) if !keys.step(key) => return,
        _ => {}
    }
    event.prevent_default();
}
