//! The members table.

use conclave_shared::NodeStatus;
use leptos::prelude::*;

use super::Nodes;
use crate::{
    model::{
        address::Screen,
        member::MemberView,
        nodes::{
            CrossCheck, Evidence,
            cross_check::{NOTHING, multi},
        },
        seats::NodeRole,
        text::{age, grouped},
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
                <Rows each=move || nodes.rows.get() key=|row| row.member.node.clone() let:row>
                    <NodeLines row source />
                </Rows>
            </table>
        </div>
    }
}

/// A member's row, and below it any notes, such as clock skew.
#[component]
fn NodeLines(row: Memo<CrossCheck>, source: Memo<String>) -> impl IntoView {
    let (route, name) = (ViewState::from_context(), row.get_untracked().member.node);
    let of =
        move |text: fn(&MemberView) -> String| Signal::derive(move || text(&row.read().member));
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
    let evidence = move |label: Signal<String>, of: fn(&CrossCheck) -> &Evidence| {
        view! {
            <td class="nodes-evidence" data-label=label>
                <span><Mark role=move || of(&row.read()).seat /><Span text=move || of(&row.read()).word.clone() /></span>
                <Span class="nodes-second" text=move || of(&row.read()).more.clone() />
            </td>
        }
    };
    let dashboard = format!("Open the dashboard of {name}");
    view! {
        <tbody>
            <tr
                class="nodes-row"
                data-testid="node-row"
                data-node=name.clone()
                data-role=move || row.read().member.seat.as_str()
                data-reachable=move || row.read().member.seat.reachable()
                data-heard=move || row.read().serving_view.seat.reachable()
                data-probe=move || row.read().browser.seat.reachable()
                data-old=move || row.read().is_old
                aria-current=move || (route.address.read().get("node") == Some(&row.read().member.node)).then_some("true")
            >
                <th scope="row" class="nodes-name">
                    <Mark role=move || row.read().member.seat />
                    <div>
                        <a data-testid="node-open" data-noscroll href=link_to(Screen::Nodes, "node", &name)>{name.clone()}</a>
                        <Span class="nodes-part" testid="node-part" text=move || row.read().member.seat.word() />
                        <Span class="nodes-second" text=of(membership) />
                    </div>
                </th>
                {evidence(source.into(), |row| &row.serving_view)}
                {evidence("From your browser".into(), |row| &row.browser)}
                {figures("Leader contact, multi-master keys", "", Some("node-multi"), leader_contact, |it| reported(it, multi))}
                <td data-label="Term" class="number"><Span text=of(|it| reported(it, |own| grouped(own.term))) /></td>
                {figures("Last log, commit", "number", None, |it| reported(it, |own| grouped(own.last_log_index)), |it| reported(it, |own| grouped(own.commit_index)))}
                {figures("Applied, behind", "number", Some("node-applied"), |it| reported(it, |own| grouped(own.applied_index)), MemberView::lag_text)}
                <Addresses row />
                {figures("Version, uptime", "", None, |it| reported(it, |own| own.version.clone()), |it| reported(it, |own| age(own.uptime_ms)))}
                <td>
                    <a class="nodes-link" data-testid="node-dashboard" aria-label=dashboard href=move || member_href(&row.read().member.http, &route.address.read())>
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
fn Addresses(row: Memo<CrossCheck>) -> impl IntoView {
    let etcd = move || match row
        .read()
        .member
        .status
        .as_ref()
        .and_then(|it| it.0.etcd.as_ref())
    {
        None => String::new(),
        Some(address) => format!("etcd {address}"),
    };
    view! {
        <td data-label="HTTP, Raft" class="mono">
            <Span text=move || row.read().member.http.clone() />
            <Span class="nodes-second" text=move || row.read().member.raft.clone() />
            <Span class="nodes-second" testid="node-etcd" text=etcd />
        </td>
    }
}

/// Formats a part of the member's last status.
fn reported(member: &MemberView, text: fn(&NodeStatus) -> String) -> String {
    member
        .status
        .as_ref()
        .map_or_else(|| NOTHING.to_owned(), |(own, _)| text(own))
}

fn membership(member: &MemberView) -> String {
    let kind = if member.voter { "voter" } else { "learner" };
    let serving = if member.serving {
        ", serves this page"
    } else {
        ""
    };
    format!("{kind}, id {}{serving}", member.id)
}

fn leader_contact(member: &MemberView) -> String {
    match member.leader_contact_ms {
        _ if member.seat == NodeRole::Leader => "(is the leader)".to_owned(),
        Some(ms) => format!("{} ago", age(ms)),
        None => NOTHING.to_owned(),
    }
}
