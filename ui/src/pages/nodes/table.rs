//! The members table.

use conclave_shared::verdict::{MemberProblem, member_problems};
use leptos::prelude::*;

use super::Nodes;
use crate::{
    api::Health,
    model::{address::Screen, member::MemberView, nodes::notes::notes},
    pages::overview::role_label,
    parts::{Icon, Line, Mark, Rows, Span, ViewState, link_to, member_href},
};

const LABEL: &str = "Members of the cluster";
const HEADINGS: [&str; 7] = [
    "Node",
    "Role",
    "Data",
    "Disk",
    "Memory",
    "Version",
    "Dashboard",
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
    view! {
        <Line class="waiting" text=move || if is_empty() { "Connecting…" } else { "" } />
        <div class="scroll" tabindex="0" role="region" aria-label=LABEL hidden=is_empty>
            <table class="table nodes-table" aria-label=LABEL>
                <thead><tr>{HEADINGS.map(|text| view! { <th scope="col">{text}</th> })}</tr></thead>
                <Rows each=move || nodes.topology.read().nodes.clone() key=|row| row.node.clone() let:row>
                    <NodeLines nodes row problems />
                </Rows>
            </table>
        </div>
    }
}

/// A member's row, and below it its problems.
#[component]
fn NodeLines(
    nodes: Nodes,
    row: Memo<MemberView>,
    problems: Memo<Vec<MemberProblem>>,
) -> impl IntoView {
    let (route, health, name) = (
        ViewState::from_context(),
        Health::from_context(),
        row.get_untracked().node,
    );
    let cell = move |column: usize, testid: &'static str, text: fn(&MemberView) -> String| {
        view! { <td data-label=HEADINGS[column]><Span testid text=move || text(&row.read()) /></td> }
    };
    let note = Memo::new(move |_| notes(&problems.read(), &row.read().node));
    let slow_sync = move || match row.read().has_slow_disk() {
        true => row.read().sync_text(),
        false => String::new(),
    };
    view! {
        <tbody>
            <tr
                class="nodes-row"
                data-testid="node-row"
                data-node=name.clone()
                data-role=move || row.read().seat.as_str()
                data-reachable=move || row.read().seat.reachable()
                data-old=move || health.is_stale.get() && health.other_leader.read().is_none()
                aria-current=move || (route.address.read().get("node") == Some(&row.read().node)).then_some("true")
            >
                <th scope="row" class="nodes-name">
                    <Mark role=move || row.read().seat />
                    <a data-testid="node-open" data-noscroll href=link_to(Screen::Nodes, "node", &name)>{name.clone()}</a>
                    <Span class="nodes-second" text=move || if row.read().serving { "serves this page" } else { "" } />
                </th>
                <td data-label="Role"><Span class="nodes-part" testid="node-part" text=role_label(row, nodes.live.now) /></td>
                {cell(2, "node-applied", MemberView::lag_text)}
                <td data-label="Disk">
                    <Span testid="node-disk" text=move || row.read().disk_text() />
                    <Span class="nodes-second" text=slow_sync />
                </td>
                {cell(4, "node-memory", MemberView::memory_text)}
                {cell(5, "node-version", |it| it.status.as_ref().map_or("–".to_owned(), |it| it.0.version.clone()))}
                <td>
                    <a class="nodes-link mono" data-testid="node-dashboard" href=move || member_href(&row.read().http, &route.address.read())>
                        <Icon name="external" /><Span text=move || row.get().http />
                    </a>
                </td>
            </tr>
            <tr class="nodes-note" hidden=move || note.read().is_empty()>
                <td colspan="7"><Icon name="info" /><Span testid="node-note" text=note /></td>
            </tr>
        </tbody>
    }
}
