//! The members table.

use leptos::prelude::*;

use super::Nodes;
use crate::{
    model::{
        address::Screen,
        nodes::{Evidence, NodeRow},
    },
    parts::{Icon, Line, Mark, Rows, Span, ViewState, link_to, member_href},
};

const LABEL: &str = "Members of the cluster";

#[component]
pub(super) fn NodeTable(nodes: Nodes) -> impl IntoView {
    let source = Memo::new(move |_| {
        format!(
            "Status per {}",
            nodes
                .live
                .status
                .get()
                .map(|it| it.node.clone())
                .unwrap_or_default()
        )
    });
    let is_empty = move || nodes.rows.read().is_empty();
    view! {
        <Line class="waiting" text=move || if is_empty() { "Connecting…" } else { "" } />
        <div class="scroll" tabindex="0" role="region" aria-label=LABEL hidden=is_empty>
            <table class="table nodes-table" aria-label=LABEL>
                <thead>
                    <tr>
                        <th scope="col">"Node" <span class="nodes-second">"role, id"</span></th>
                        <th scope="col">{source}</th>
                        <th scope="col">"From your browser" <span class="nodes-second">"round trip, age"</span></th>
                        <th scope="col">"Leader contact" <span class="nodes-second">"multi-master keys"</span></th>
                        <th scope="col" class="number">"Term"</th>
                        <th scope="col" class="number">"Last log" <span class="nodes-second">"commit"</span></th>
                        <th scope="col" class="number">"Applied" <span class="nodes-second">"behind"</span></th>
                        <th scope="col">"HTTP" <span class="nodes-second">"Raft"</span></th>
                        <th scope="col">"Version" <span class="nodes-second">"uptime"</span></th>
                        <th scope="col">"Dashboard"</th>
                    </tr>
                </thead>
                <Rows each=move || nodes.rows.get() key=|row| row.name.clone() let:row>
                    <NodeLines row source />
                </Rows>
            </table>
        </div>
    }
}

/// A member's row, and below it any notes, such as clock skew.
#[component]
fn NodeLines(row: Memo<NodeRow>, source: Memo<String>) -> impl IntoView {
    let (route, name) = (ViewState::from_context(), row.get_untracked().name);
    let of = move |text: fn(&NodeRow) -> &String| Signal::derive(move || text(&row.read()).clone());
    let figures = move |label: &'static str,
                        class: &'static str,
                        testid: Option<&'static str>,
                        first,
                        second| {
        view! {
            <td data-label=label class=class data-testid=testid>
                <Span text=of(first) />
                <Span class="nodes-second" text=of(second) />
            </td>
        }
    };
    let evidence = move |label: Signal<String>, of: fn(&NodeRow) -> &Evidence| {
        view! {
            <td class="nodes-evidence" data-label=label>
                <span><Mark role=move || of(&row.read()).seat /><Span text=move || of(&row.read()).word.clone() /></span>
                <Span class="nodes-second" text=move || of(&row.read()).more.clone() />
            </td>
        }
    };
    let part = move || {
        let NodeRow {
            voter, serving, id, ..
        } = *row.read();
        format!(
            "{}, id {id}{}",
            if voter { "voter" } else { "learner" },
            if serving { ", serves this page" } else { "" }
        )
    };
    let dashboard = format!("Open the dashboard of {name}");
    view! {
        <tbody>
            <tr
                class="nodes-row"
                data-testid="node-row"
                data-node=name.clone()
                data-role=move || row.read().seat.as_str()
                data-reachable=move || row.read().seat.reachable()
                data-heard=move || row.read().serving_view.seat.reachable()
                data-probe=move || row.read().browser.seat.reachable()
                data-old=move || row.read().is_old
                aria-current=move || (route.address.read().get("node") == Some(&row.read().name)).then_some("true")
            >
                <th scope="row" class="nodes-name">
                    <Mark role=move || row.read().seat />
                    <div>
                        <a data-testid="node-open" data-noscroll href=link_to(Screen::Nodes, "node", &name)>{name.clone()}</a>
                        <Span class="nodes-part" testid="node-part" text=move || row.read().seat.word() />
                        <Span class="nodes-second" text=part />
                    </div>
                </th>
                {evidence(source.into(), |row| &row.serving_view)}
                {evidence("From your browser".into(), |row| &row.browser)}
                {figures("Leader contact, multi-master keys", "", Some("node-multi"), |row| &row.leader_contact, |row| &row.multi)}
                <td data-label="Term" class="number"><Span text=of(|row| &row.term) /></td>
                {figures("Last log, commit", "number", None, |row| &row.last_log, |row| &row.commit)}
                {figures("Applied, behind", "number", Some("node-applied"), |row| &row.applied, |row| &row.behind)}
                <Addresses row />
                {figures("Version, uptime", "", None, |row| &row.version, |row| &row.uptime)}
                <td>
                    <a class="nodes-link" data-testid="node-dashboard" aria-label=dashboard href=move || member_href(&row.read().http, &route.address.read())>
                        <Icon name="external" /><span>"Open"</span>
                    </a>
                </td>
            </tr>
            <tr class="nodes-note" hidden=move || row.read().notes.is_empty()>
                <td colspan="10"><Icon name="info" /><Span testid="node-note" text=move || row.read().notes.join(" ") /></td>
            </tr>
        </tbody>
    }
}

#[component]
fn Addresses(row: Memo<NodeRow>) -> impl IntoView {
    let etcd = move || match &row.read().etcd {
        None => String::new(),
        Some(address) => format!("etcd {address}"),
    };
    view! {
        <td data-label="HTTP, Raft" class="mono">
            <Span text=move || row.read().http.clone() />
            <Span class="nodes-second" text=move || row.read().raft.clone() />
            <Span class="nodes-second" testid="node-etcd" text=etcd />
        </td>
    }
}
