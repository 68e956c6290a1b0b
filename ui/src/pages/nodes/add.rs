//! The dialog that shows the command for one more node, and waits for that node.

use std::sync::Arc;

use conclave_shared::NodeStatus;
use leptos::prelude::*;

use crate::{
    api::{ChangeFeed, Health, Live},
    model::{events::filter::RowFilter, news::LiveEvent, nodes::join::command},
    parts::{Button, Command, Dialog, Line, ViewState},
};

/// Changes of members that are searched for the names of removed ones.
const MAX_EARLIER_CHANGES: usize = 1_000;

/// The command for a node that is none of the members, and none of the removed ones.
fn follow_command(live: Live) -> Memo<String> {
    let filter = RowFilter {
        kinds: RowFilter::kinds("member"),
        ..RowFilter::default()
    };
    let feed = ChangeFeed::start(filter.into(), MAX_EARLIER_CHANGES);
    Memo::new(move |_| {
        let log = feed.log.read();
        let mut earlier = Vec::new();
        for event in log.rows.iter().flat_map(|row| &row.events) {
            if let LiveEvent::Member(change) = event {
                earlier.push(change);
            }
        }
        let of =
            |status: Arc<NodeStatus>| command(&status, live.cluster.get().as_deref(), &earlier);
        live.status.get().map(of).unwrap_or_default()
    })
}

#[component]
pub(super) fn AddDialog() -> impl IntoView {
    let (live, route) = (Live::from_context(), ViewState::from_context());
    let members = move || {
        live.status
            .get()
            .map(|status| status.members.clone())
            .unwrap_or_default()
    };
    let newest_id = members().iter().map(|member| member.id).max();
    let (text, is_stale) = (follow_command(live), Health::from_context().is_stale);
    let obstacle = move || match live.writes_off.get().filter(|_| is_stale.get()) {
        Some(why) => format!("No node can join through this one now. {why}"),
        None => String::new(),
    };
    let about = move || {
        let host = "Replace HOST by the new machine's name or address. ";
        let secret = "FILE is a copy of the cluster's secret, DIR/secret on a member. ";
        let explained = [("HOST:", host), ("FILE", secret)].into_iter();
        let used = explained
            .filter(|(word, _)| text.read().contains(word))
            .map(|it| it.1);
        String::from_iter(used)
            + "The last word is the node's data directory, which must be new or empty."
    };
    let progress = move || {
        let joined = members()
            .into_iter()
            .filter(|member| Some(member.id) > newest_id);
        let is_replica = |id| {
            live.status
                .get()
                .is_some_and(|it| it.read_replicas.contains(&id))
        };
        let sentences = joined.map(|member| match member.voter {
            true => format!("{} has joined, and is a voter. ", member.node),
            false if is_replica(member.id) => {
                format!("{} has joined as a read replica. ", member.node)
            }
            false => format!("{} has joined, and is catching up. ", member.node),
        });
        Some(String::from_iter(sentences))
            .filter(|it| !it.is_empty())
            .unwrap_or("Waiting for the node to join…".to_owned())
    };
    let advice = move || {
        match members().iter().filter(|member| member.voter).count() {
        1 => "With two voters, any failure stops writes. Add two nodes: three voters survive 1 failure."
            .to_owned(),
        2 => "With a third voter, the cluster survives 1 failure.".to_owned(),
        3 => "Four voters survive 1 failure, as three do. Five survive 2.".to_owned(),
        voters if voters % 2 == 1 => format!(
            "{} voters survive no more failures than {voters}.",
            voters + 1
        ),
        _ => String::new(),
    }
    };
    let close = move || route.set("add", "");
    view! {
        <Dialog label="Add a node" on_close=close>
            <h2>"Add a node"</h2>
            <p>"Run this command. The node joins as a learner, and becomes a voter once it has caught up. For a read replica, which never votes, add " <code>"-non-voter"</code> "."</p>
            <Line class="warn" role="status" testid="join-obstacle" text=obstacle />
            <Command testid="join-command" text />
            <Line class="hint" text=about />
            <Line class="hint" testid="join-advice" text=advice />
            <Line role="status" testid="join-progress" text=progress />
            <div class="dialog-actions"><Button label="Close" testid="cancel" on_click=close /></div>
        </Dialog>
    }
}
