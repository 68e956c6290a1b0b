//! The status line on every screen: serving node, role, leader and connection state.

use leptos::prelude::{Get, With};

use crate::{
    api::Live,
    dom::{El, View, el},
    model::{
        connection::StreamStatus,
        live::{status::is_cut_off, trouble::copy_age_ms},
        seats::{NodeRole, own_seat, rows},
        text::{age, grouped},
    },
    parts::mark,
};
use conclave_shared::NodeStatus;

/// Returns the line's content; the shell positions it.
pub(crate) fn status_line() -> View {
    let live = Live::from_context();
    View::from(vec![
        el("dl")
            .class("facts")
            .shown_if(move || live.status.with(Option::is_some))
            .children([served(live), leader(live), term(live), commit(live)])
            .into(),
        connection(live),
    ])
}

/// A reactive text derived from the node's status; empty until the first status arrives.
fn of(live: Live, text: impl Fn(&NodeStatus) -> String + 'static) -> impl Fn() -> String + 'static {
    move || {
        live.status
            .with(|status| status.as_deref().map_or_else(String::new, &text))
    }
}

fn fact(word: &str, name: &str, value: El) -> El {
    el("div")
        .class(&format!("fact {name}"))
        .child(el("dt").text(word))
        .child(value)
}

fn served(live: Live) -> El {
    let role = |status: &NodeStatus| {
        let role = status.role.as_str();
        let noted = if status.read_only { ", read-only" } else { "" };
        format!("{role}{noted}")
    };
    let value = el("dd")
        .child(
            el("span")
                .testid("node-name")
                .class("strong")
                .text_of(of(live, |s| s.node.clone())),
        )
        .child(
            el("span")
                .class("quiet")
                .text("(")
                .child(el("span").testid("node-role").text_of(of(live, role)))
                .text(")"),
        )
        .attr_of("title", move || {
            Some(of(live, |s| {
                format!("Cluster {} in {}", s.cluster_id, s.env)
            })())
        });
    fact("Served by", "served", value)
}

/// Shows the leader, its icon and, if it is unconfirmed, for how long.
fn leader(live: Live) -> El {
    let seat = move || {
        live.status
            .with(|status| status.as_deref().map_or(NodeRole::Unknown, leading))
    };
    let name = |status: &NodeStatus| status.leader.clone().unwrap_or_else(|| "none".to_owned());
    let doubt = move |status: &NodeStatus| match leading(status) {
        NodeRole::Unconfirmed => {
            let ago = status.quorum_ack_age_ms;
            ago.map_or_else(
                || "unconfirmed".to_owned(),
                |ago| format!("unconfirmed {}", age(ago)),
            )
        }
        _ => String::new(),
    };
    let value = el("dd")
        .child(mark(seat))
        .child(el("span").testid("leader").text_of(of(live, name)))
        .child(
            el("span")
                .class("quiet")
                .testid("unconfirmed")
                .text_of(of(live, doubt)),
        );
    let known = move || live.status.with(|status| status.as_ref()?.leader.clone());
    fact("Leader", "led", value).attr_of("data-known", move || Some(known().is_some().to_string()))
}

/// Returns the leader's state from the serving node's point of view.
fn leading(status: &NodeStatus) -> NodeRole {
    if status.leader.as_deref() == Some(status.node.as_str()) {
        return own_seat(status);
    }
    let rows = rows(status);
    let row = rows.iter().find(|row| row.seat == NodeRole::Leader);
    match row {
        Some(_) if is_cut_off(status) => NodeRole::Unconfirmed,
        Some(_) => NodeRole::Leader,
        None => NodeRole::Unknown,
    }
}

fn term(live: Live) -> El {
    let value = el("dd")
        .class("number")
        .testid("term")
        .text_of(of(live, |status| grouped(status.term)));
    fact("Term", "figure-fact", value)
}

fn commit(live: Live) -> El {
    let value = el("dd")
        .class("number")
        .testid("commit")
        .text_of(of(live, |status| grouped(status.commit_index)));
    fact("Commit", "figure-fact", value)
}

/// The stream's state and the time since the last contact.
fn connection(live: Live) -> View {
    let word = move || match live.connection.get() {
        StreamStatus::Live => live
            .status
            .with(|status| status.as_deref().and_then(stale))
            .unwrap_or_else(|| "Live".to_owned()),
        StreamStatus::Reconnecting(0) => "Connecting".to_owned(),
        StreamStatus::Reconnecting(attempts) => format!("Reconnecting ({attempts})"),
        StreamStatus::Paused => "Paused".to_owned(),
        StreamStatus::Offline => "Offline".to_owned(),
    };
    let silence = move || match live.silence.get() {
        0 => String::new(),
        silent => format!("no contact for {}", age(silent)),
    };
    el("p")
        .class("connection")
        .attr_of("data-stale", move || {
            let is_stale = live
                .status
                .with(|status| status.as_deref().is_some_and(is_cut_off));
            is_stale.then(String::new)
        })
        .child(el("span").class("pulse").attr("aria-hidden", "true"))
        .child(el("span").testid("connection").text_of(word))
        .child(
            el("span")
                .class("silence quiet")
                .testid("silence")
                .text_of(silence),
        )
        .into()
}

/// Returns the label for a node that is reachable but cut off from the quorum.
fn stale(status: &NodeStatus) -> Option<String> {
    is_cut_off(status).then(|| match copy_age_ms(status) {
        Some(old) => format!("Stale {}", age(old)),
        None => "Stale".to_owned(),
    })
}
