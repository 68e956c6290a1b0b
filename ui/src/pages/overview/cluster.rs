//! The card of the cluster: its members as a picture or as a table, and one figure.

use leptos::prelude::*;

use super::{
    Card, Figure, OverviewState, members::MemberTable, more, readable_prefix, table::RoundTable,
};
use crate::{
    api::{Health, Live, LiveResource, members},
    model::{
        address::Screen,
        failure::ApiError,
        member::MemberView,
        overview::{names, words},
        seats::NodeRole,
    },
};

#[component]
pub(super) fn ClusterCard(shared: OverviewState) -> impl IntoView {
    let health = Health::from_context();
    // The term of a leader whose election the page has not seen; empty if there is none.
    let unseen = Signal::derive(move || match &shared.topology.read().tenure {
        Some(tenure) if tenure.at_least && !health.is_stale.get() => tenure.term.to_string(),
        _ => String::new(),
    });
    let live = Live::from_context();
    LiveResource::new(unseen, async move |term, _| {
        learn_tenure(live, shared, term).await
    });
    let figure = Memo::new(move |_| figure(shared, health));
    view! {
        <Card name="ov-cluster" title="Cluster" aside=more("All nodes", Screen::Nodes)>
            <Show when=move || !shared.topology.read().nodes.is_empty()>
                <RoundTable shared figure />
                <div class="ov-list">
                    <Figure testid="list-figure" text=figure />
                    <MemberTable shared />
                </div>
            </Show>
        </Card>
    }
}

/// Returns the write rate, or else the voters that are up. Empty if neither is known.
fn figure(shared: OverviewState, health: Health) -> (String, String) {
    let (kind, is_stale) = (verdict_kind(health), health.is_stale.get());
    let (up, needed) = words::voters_up(&shared.topology.read().nodes);
    let voters = (up, format!("voters up, {needed} needed"));
    // A removed node no longer learns who the members are.
    if kind == "removed" {
        return Default::default();
    }
    if matches!(kind, "no-quorum" | "electing") || health.other_leader.get().is_some() {
        return voters;
    }
    if is_stale {
        return Default::default();
    }
    let Some(prefix) = readable_prefix() else {
        return voters;
    };
    // The rate is taken once a second and after each request, not after each event.
    shared.changes.is_loading.track();
    let (log, now) = (shared.changes.log.read_untracked(), shared.now.get());
    match words::rate(log.rate(now), "write") {
        _ if log.covered.is_none() => Default::default(),
        (rate, _) if !prefix.is_empty() => (rate, "writes/s to your keys".to_owned()),
        rate => rate,
    }
}

/// Reads the start of the leader's tenure from the node's timeline.
async fn learn_tenure(live: Live, shared: OverviewState, term: &str) -> Result<(), ApiError> {
    if term.is_empty() {
        return Ok(());
    }
    let timeline = members::timeline(live).await?;
    shared.topology.write().learn(&timeline.changes);
    Ok(())
}

pub(super) fn verdict_kind(health: Health) -> &'static str {
    health.verdict.read().as_ref().map_or("", |it| it.kind)
}

/// The members' names, shortened to `room` pixels, in the order of the members.
pub(super) fn short_names(shared: OverviewState, room: Signal<u32>) -> Memo<Vec<String>> {
    let whole = Memo::new(move |_| {
        let members = &shared.topology.read().nodes;
        members.iter().map(|it| it.node.clone()).collect::<Vec<_>>()
    });
    Memo::new(move |_| {
        let whole = whole.get();
        let whole: Vec<&str> = whole.iter().map(String::as_str).collect();
        names::labels(&whole, room.get())
    })
}

/// A member's role. While the page's data is stale, the panel has the one age and the one leader.
pub(super) fn role_label(member: Memo<MemberView>, now: RwSignal<u64>) -> Signal<String> {
    let health = Health::from_context();
    Signal::derive(move || {
        let (kind, member) = (verdict_kind(health), member.get());
        match (kind, member.seat) {
            ("cut-off", _) if member.serving => "Cut off".to_owned(),
            // A node without a majority still reports when it last reached each member.
            ("no-quorum", NodeRole::Unreachable) => words::role(&member, now.get()),
            ("no-quorum", _) if member.voter => "Waiting for a majority".to_owned(),
            (_, seat) if health.is_stale.get() => seat.word().to_owned(),
            _ => words::role(&member, now.get()),
        }
    })
}
