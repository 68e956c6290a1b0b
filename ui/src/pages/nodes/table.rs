//! The members table. A row opens the member's details below it.

use conclave_shared::verdict::{MemberProblem, member_problems};
use leptos::prelude::*;
use wasm_bindgen::JsCast;
use web_sys::{Element, MouseEvent};

use super::{Nodes, detail::NodeDetail};
use crate::{
    api::Health,
    model::{member::MemberView, nodes::notes::notes, seats::NodeRole},
    parts::{Icon, Line, Mark, Name, Rows, Span, ViewState, aria, member_href},
};

const LABEL: &str = "Members of the cluster";
/// The heading and the class of each column.
const COLUMNS: [(&str, &str); 7] = [
    ("Node", "nodes-name"),
    ("Role", "nodes-role"),
    ("Data", "nodes-data"),
    ("Free disk", "end"),
    ("Free memory", "end"),
    ("Version", "end nodes-version"),
    ("Dashboard", "nodes-address"),
];

#[component]
pub(super) fn NodeTable(nodes: Nodes) -> impl IntoView {
    let is_empty = move || nodes.topology.read().nodes.is_empty();
    let health = Health::from_context();
    let problems = Memo::new(move |_| {
        // During an outage, the serving node's view of the others says nothing about them.
        let status = nodes.live.status.get().filter(|_| !health.is_stale.get());
        match (status, nodes.live.cluster.get()) {
            (Some(status), Some(cluster)) => member_problems(&status, &cluster),
            _ => Vec::new(),
        }
    });
    let note = move || match nodes.selected.get() {
        _ if is_empty() => "Connecting…".to_owned(),
        Some(name) if nodes.row(&name).is_none() => {
            format!("{name} is not a member of this cluster.")
        }
        _ => String::new(),
    };
    view! {
        <div class="scroll" tabindex="0" role="region" aria-label=LABEL hidden=is_empty>
            <table class="table nodes-table" aria-label=LABEL>
                <thead><tr>{COLUMNS.map(|(text, class)| view! { <th scope="col" class=class>{text}</th> })}<td class="nodes-open"></td></tr></thead>
                <Rows each=move || nodes.topology.read().nodes.clone() key=|row| row.node.clone() let:row>
                    <NodeLines nodes row problems />
                </Rows>
            </table>
        </div>
        <Line class="quiet" testid="node-gone" text=note />
    }
    .into_any()
}

/// A member's row, and below it the details while they are open.
#[component]
fn NodeLines(
    nodes: Nodes,
    row: Memo<MemberView>,
    problems: Memo<Vec<MemberProblem>>,
) -> impl IntoView {
    let (route, health) = (ViewState::from_context(), Health::from_context());
    let name = row.get_untracked().node;
    let cell = move |column: usize, testid: &'static str, text: fn(&MemberView) -> String| {
        let (label, class) = COLUMNS[column];
        view! { <td class=class data-label=label><Span testid text=move || text(&row.read()) /></td> }.into_any()
    };
    let note = Memo::new(move |_| notes(&problems.read(), &row.read().node));
    // The role already says that a member is unreachable.
    let has_warning = move || !note.read().is_empty() && row.read().seat != NodeRole::Unreachable;
    let role = move || match health.verdict.get() {
        Some(verdict) if verdict.kind == "cut-off" && row.read().serving => "Cut off",
        _ => row.read().seat.word(),
    };
    let is_open = Memo::new(move |_| nodes.selected.read().as_ref() == Some(&row.read().node));
    let toggled = move || (!is_open.get()).then(|| row.get().node);
    let click = move |event: MouseEvent| {
        let target = event.target().map(JsCast::unchecked_into::<Element>);
        if target.is_some_and(|it| matches!(it.closest("a"), Ok(None))) {
            route.open("node", toggled().as_deref());
        }
    };
    let detail = move || {
        let detail = || view! { <tr class="nodes-detail"><td colspan="8"><NodeDetail nodes row note /></td></tr> };
        is_open.get().then(|| untrack(detail).into_any())
    };
    view! {
        <tbody>
            <tr
                class="nodes-row"
                data-testid="node-row"
                data-node=name.clone()
                data-role=move || row.read().seat.as_str()
                data-reachable=move || row.read().seat.reachable()
                data-serving=move || row.read().serving
                data-old=move || health.is_stale.get() && health.other_leader.read().is_none()
                aria-current=move || is_open.get().then_some("true")
                on:click=click
            >
                <th scope="row" class="nodes-name">
                    <a class="with-icon plain" data-testid="node-open" data-row="" data-noscroll aria-expanded=move || aria(is_open.get()) href=move || route.link("node", toggled().as_deref())>
                        <Mark role=move || row.read().seat />
                        <Name text=name.clone() />
                        <span class="warn" data-testid="node-warning" role="img" aria-label="has a problem" hidden=move || !has_warning()><Icon name="warn" /></span>
                    </a>
                </th>
                <td class="nodes-role"><Span testid="node-part" text=move || role().to_owned() /></td>
                {cell(2, "node-applied", MemberView::lag_text)}
                {cell(3, "node-disk", MemberView::disk_text)}
                {cell(4, "node-memory", MemberView::memory_text)}
                {cell(5, "node-version", MemberView::version_text)}
                <td class="nodes-address">
                    <a class="with-icon plain mono" data-testid="node-dashboard" href=move || member_href(&row.read().http, &route.address.read())>
                        <Name text=move || row.get().http /><Icon name="external" />
                    </a>
                </td>
                <td class="nodes-open"><Icon name="chevron-right" /></td>
            </tr>
            {detail}
        </tbody>
    }
    .into_any()
}
