//! The Overview screen: verdict, cluster diagram, activity, storage and recent changes.

mod activity;
mod figures;
mod first;
mod members;
mod recent;
mod storage;
mod table;

use leptos::prelude::*;

pub(super) use table::role_label;

use crate::{
    api::{ChangeFeed, Health, Live, Login, follow_topology},
    model::{
        access::ListedNames,
        events::filter::RowFilter,
        overview::{activity::EVENTS, table::MAX_SEATS, words},
        text::grouped,
        topology::Topology,
    },
    parts::{Span, Title, ViewState},
};

/// What the parts of the screen share.
#[derive(Debug, Clone, Copy)]
struct OverviewState {
    topology: RwSignal<Topology>,
    changes: ChangeFeed,
    /// The members are shown as a table instead of a picture.
    is_table: Memo<bool>,
    /// The serving node's clock, updated every second.
    now: RwSignal<u64>,
}

/// Returns true if the members do not fit into the picture.
fn is_crowded(topology: RwSignal<Topology>) -> bool {
    topology.read().nodes.len() > MAX_SEATS
}

#[component]
pub(super) fn OverviewPage() -> impl IntoView {
    let (live, health) = (Live::from_context(), Health::from_context());
    let route = ViewState::from_context();
    let topology = follow_topology();
    let shared = OverviewState {
        topology,
        changes: ChangeFeed::start(RowFilter::default().into(), EVENTS),
        is_table: Memo::new(move |_| {
            is_crowded(topology) || route.address.read().get("view") == Some("table")
        }),
        now: live.now,
    };
    let last_contact = move || Some(shared.topology.read().last_contact).filter(|at| *at > 0);
    let freshness = move || words::freshness(Some(last_contact()?), shared.now.get());
    view! {
        <div
            class="screen overview"
            data-view=move || if shared.is_table.get() { "table" } else { "picture" }
            data-age=freshness
        >
            <header class="ov-head">
                <Title text="Overview" />
                <p
                    class="verdict ov-headline"
                    hidden=move || health.trouble().is_some()
                    data-testid="headline"
                    data-tone=move || health.verdict.get().map(|it| it.tone.as_str())
                >
                    {move || health.verdict.get().map_or("Connecting…".to_owned(), |it| it.headline)}
                </p>
            </header>
            <first::FirstSteps />
            <div class="ov-grid">
                <ClusterCard shared />
                <activity::ActivityCard shared />
                <storage::StorageCard shared />
                <recent::RecentCard shared />
                <figures::FiguresCard shared />
            </div>
        </div>
    }
}

/// A titled part of the screen. `aside` stands at the other end of the title's line.
#[component]
fn Card(
    name: &'static str,
    title: &'static str,
    aside: AnyView,
    children: Children,
) -> impl IntoView {
    view! {
        <section class=format!("ov-card {name}") aria-labelledby=name>
            <div class="ov-card-head"><h2 id=name>{title}</h2>{aside}</div>
            {children()}
        </section>
    }
    .into_any()
}

/// A bar that is filled to a percentage. The figure must stand beside it.
#[component]
fn ShareBar(#[prop(into)] percent: Signal<u64>) -> impl IntoView {
    view! { <span class="ov-share" style=("--share", move || format!("{}%", percent.get().min(100)))></span> }.into_any()
}

#[component]
fn ClusterCard(shared: OverviewState) -> impl IntoView {
    let health = Health::from_context();
    let term = move || match shared.topology.read().term {
        0 => String::new(),
        term => format!("Term {}", grouped(term)),
    };
    let tenure = move || {
        let topology = shared.topology.read();
        let is_led = topology.tenure.is_some() && !health.is_stale.get();
        if is_led || health.verdict.get().is_some_and(|it| it.kind == "electing") {
            words::tenure(&topology, shared.now.get())
        } else {
            String::new()
        }
    };
    let aside = view! {
        <Span class="ov-note" testid="term" text=term />
        <Span class="ov-note" testid="reign" text=tenure />
    };
    view! {
        <Card name="ov-cluster" title="Cluster" aside=aside.into_any()>
            <Show when=move || !shared.topology.read().nodes.is_empty()>
                <table::RoundTable shared />
                <members::MemberTable shared />
            </Show>
        </Card>
    }
}

/// Returns the first prefix of keys that the token may read: empty for all keys, `None` for none.
fn readable_prefix() -> Option<String> {
    let first = Login::of_tab().read(|token| token.complete(ListedNames::Keys, "", ""));
    first.unwrap_or_else(|| Some(String::new()))
}
