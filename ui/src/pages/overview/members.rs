//! The members as a table: the alternative to the diagram, also for screen readers and narrow
//! screens.

use leptos::prelude::{Get, RwSignal, With};

use super::OverviewState;
use crate::{
    api::http::member_origin,
    dom::{El, each, el},
    model::{
        overview::{
            topology::{LogSpan, NodeView},
            words,
        },
        text::{age, grouped},
    },
    parts::mark,
};

const COLUMNS: [&str; 8] = [
    "Node",
    "Role",
    "Behind",
    "Applied",
    "Last index",
    "Snapshot",
    "Last contact",
    "Address",
];

/// A row per member.
pub(super) fn table(shared: OverviewState) -> El {
    let nodes = move || shared.topology.with(|topology| topology.nodes.clone());
    let heads = COLUMNS.map(|name| el("th").attr("scope", "col").text(name));
    el("div").class("ov-members-frame").child(
        el("table")
            .class("ov-members")
            .child(
                el("caption")
                    .class("off-screen")
                    .text("Members of the cluster, as the serving node sees them"),
            )
            .child(el("thead").child(el("tr").children(heads)))
            .child(el("tbody").child(each(
                nodes,
                |node_view| node_view.node.clone(),
                move |node_view| row(shared, node_view),
            ))),
    )
}

fn row(shared: OverviewState, node_view: RwSignal<NodeView>) -> El {
    let index = move |name: &str, pick: fn(&LogSpan) -> u64| {
        el("td")
            .class("ov-number")
            .attr("data-label", name)
            .text_of(move || {
                let index = node_view.with(|p| p.log.as_ref().map(pick));
                index
                    .filter(|index| *index > 0)
                    .map_or_else(|| "–".to_owned(), grouped)
            })
    };
    el("tr")
        .testid("node-row")
        .attr_of("data-node", move || {
            Some(node_view.with(|p| p.node.clone()))
        })
        .attr_of("data-role", move || {
            Some(node_view.with(|p| p.seat.as_str().to_owned()))
        })
        .attr_of("data-reachable", move || {
            Some(node_view.with(|p| p.seat.reachable().to_owned()))
        })
        .attr_of("data-age", move || {
            let now = shared.now.get();
            node_view
                .with(|p| words::freshness(p.last_contact, now))
                .map(str::to_owned)
        })
        .child(name(node_view))
        .child(
            el("td")
                .class("ov-part")
                .child(mark(move || node_view.with(|p| p.seat)))
                .child(el("span").text_of(move || {
                    let now = shared.now.get();
                    node_view.with(|p| words::role(p, now))
                })),
        )
        .child(
            el("td")
                .class("ov-behind")
                .text_of(move || node_view.with(words::lag)),
        )
        .child(index("Applied", |log| log.applied))
        .child(index("Last index", |log| log.last))
        .child(index("Snapshot", |log| log.snapshot))
        .child(el("td").class("ov-heard").text_of(move || {
            let now = shared.now.get();
            match node_view.with(|p| p.last_contact) {
                Some(last_contact) if now.saturating_sub(last_contact) < words::OLD_MS => {
                    "Now".to_owned()
                }
                Some(last_contact) => format!("{} ago", age(now.saturating_sub(last_contact))),
                None => "Never".to_owned(),
            }
        }))
        .child(
            el("td").class("ov-address mono").child(
                el("a")
                    // No link while the table is visually hidden: its focus would be invisible.
                    .attr_of("href", move || {
                        let href = node_view.with(|p| format!("{}/ui/", member_origin(&p.http)));
                        shared.is_table.get().then_some(href)
                    })
                    .text_of(move || node_view.with(|p| p.http.clone())),
            ),
        )
}

fn name(node_view: RwSignal<NodeView>) -> El {
    el("th")
        .attr("scope", "row")
        .child(
            el("span")
                .class("mono")
                .text_of(move || node_view.with(|p| p.node.clone())),
        )
        .child(
            el("span")
                .class("ov-you")
                .text("this node")
                .shown_if(move || node_view.with(|p| p.serving)),
        )
}
