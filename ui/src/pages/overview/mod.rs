//! The Overview screen: verdict, cluster, recent changes, load, storage and activity.

mod activity;
mod cluster;
mod first;
mod load;
mod members;
mod recent;
mod storage;
mod table;

use conclave_shared::api::metrics::MetricsSeries;
use leptos::prelude::*;

use crate::{
    api::{ChangeFeed, Health, Live, LiveResource, Login, follow_topology},
    model::{
        access::ListedNames,
        address::{Address, Screen},
        events::filter::RowFilter,
        overview::{
            activity::{MAX_EVENTS, WriteActivity},
            table::MAX_SEATS,
            words,
        },
        topology::Topology,
    },
    parts::{Fold, Line, Span, TroublePanel, ViewState, href},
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

#[component]
pub(super) fn OverviewPage() -> impl IntoView {
    let (live, health) = (Live::from_context(), Health::from_context());
    let route = ViewState::from_context();
    let topology = follow_topology();
    let shared = OverviewState {
        topology,
        changes: ChangeFeed::start(RowFilter::default().into(), MAX_EVENTS),
        is_table: Memo::new(move |_| {
            topology.read().nodes.len() > MAX_SEATS
                || route.address.read().get("view") == Some("table")
        }),
        now: live.now,
    };
    // The data is loaded here, so that it outlasts the move of its cards into the fold.
    let (series, activity) = (load::follow(), activity::follow(shared));
    let figures = move || {
        if health.is_stale.get() {
            view! { <Fold label="Load, storage and activity" testid="figures">{figures(shared, series, activity)}</Fold> }.into_any()
        } else {
            figures(shared, series, activity)
        }
    };
    let last_contact = move || Some(shared.topology.read().last_contact).filter(|at| *at > 0);
    let freshness = move || words::freshness(Some(last_contact()?), shared.now.get());
    view! {
        <div
            class="screen overview"
            data-view=move || if shared.is_table.get() { "table" } else { "picture" }
            data-age=freshness
            data-stale=move || health.is_stale.get()
        >
            <h1 class="off-screen" tabindex="-1">"Overview"</h1>
            <Lead />
            <TroublePanel />
            <first::FirstSteps />
            <div class="ov-grid">
                <cluster::ClusterCard shared />
                <recent::RecentCard shared />
                {figures}
            </div>
        </div>
    }
}

/// The cards that an outage folds away, because their figures are old then.
fn figures(
    shared: OverviewState,
    series: LiveResource<MetricsSeries>,
    activity: Memo<WriteActivity>,
) -> AnyView {
    view! {
        <load::LoadCard series />
        <storage::StorageCard shared />
        <activity::ActivityCard shared activity />
    }
    .into_any()
}

/// The verdict, unless the panel gives it.
#[component]
fn Lead() -> impl IntoView {
    let (live, health) = (Live::from_context(), Health::from_context());
    let lead = move || match health.verdict.get() {
        Some(verdict) => words::lead(verdict),
        None => ("Connecting…".to_owned(), String::new()),
    };
    view! {
        <div class="ov-lead" hidden=move || health.trouble().is_some()>
            <p data-testid="headline" data-tone=move || health.verdict.get().map(|it| it.tone.as_str())>
                <Span class="ov-title" text=move || lead().0 />
                <Span class="quiet" text=move || format!(" {}", lead().1) />
            </p>
            <p class="ov-try" data-testid="demo-hint" hidden=move || !live.status.get().is_some_and(|it| it.demo)>
                <b class="strong">"Try it:"</b>" press "<kbd>"k"</kbd>" in the terminal to kill the leader."
            </p>
        </div>
    }
    .into_any()
}

/// A titled part of the screen. `note` follows the title, and `aside` ends its line.
#[component]
fn Card(
    name: &'static str,
    title: &'static str,
    #[prop(optional, into)] note: Signal<String>,
    aside: AnyView,
    children: Children,
) -> impl IntoView {
    view! {
        <section class=format!("card {name}") aria-labelledby=name>
            <header><h2 id=name>{title}</h2><Line class="hint" text=note />{aside}</header>
            {children()}
        </section>
    }
    .into_any()
}

/// A card's link to the screen that has more.
fn more(label: &'static str, screen: Screen) -> AnyView {
    view! { <a class="plain" href=href(&Address::of(screen))>{label}</a> }.into_any()
}

/// A large figure and the words after it.
#[component]
fn Figure(testid: &'static str, #[prop(into)] text: Signal<(String, String)>) -> impl IntoView {
    view! {
        <p class="ov-figure" data-testid=testid>
            <Span text=move || text.get().0 />
            <Span text=move || format!(" {}", text.read().1) />
        </p>
    }
    .into_any()
}

/// A bar that is filled to a percentage. The figure must stand beside it.
#[component]
fn ShareBar(#[prop(into)] percent: Signal<Option<u64>>) -> impl IntoView {
    view! {
        <span
            class="ov-share"
            hidden=move || percent.get().is_none()
            style=("--share", move || format!("{}%", percent.get().unwrap_or(0).min(100)))
        ></span>
    }
    .into_any()
}

/// Returns the first prefix of keys that the token may read: empty for all keys, `None` for none.
fn readable_prefix() -> Option<String> {
    let first = Login::of_tab().read(|token| token.complete(ListedNames::Keys, "", ""));
    first.unwrap_or_else(|| Some(String::new()))
}
