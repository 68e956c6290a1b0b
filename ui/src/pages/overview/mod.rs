//! The Overview screen: verdict, figures, cluster diagram, log ribbon and recent changes.

mod first;
mod members;
mod ribbon;
mod side;
mod table;

use conclave_shared::{NodeStatus, Role};
use leptos::prelude::*;

use crate::{
    api::{ChangeFeed, Health, Live},
    browser::{every, monotonic_ms},
    model::{
        address::{Address, Screen},
        events::filter::RowFilter,
        overview::{topology::Topology, words},
        text::{age, count, grouped, size},
    },
    parts::{Button, Fact, Line, Title, ViewState, href},
};

/// Refresh interval of the displayed time without a leader, milliseconds.
const ELECTION_MS: u64 = 200;
/// Events kept for the recent changes, the write rate and the ribbon.
const EVENTS: usize = 1_000;

/// What the parts of the screen share.
#[derive(Debug, Clone, Copy)]
struct OverviewState {
    topology: RwSignal<Topology>,
    changes: ChangeFeed,
    /// The members are shown as a table instead of a picture.
    is_table: Memo<bool>,
    /// The serving node's clock, updated every second, or more often while there is no leader.
    now: RwSignal<u64>,
}

#[component]
pub(super) fn OverviewPage() -> impl IntoView {
    let (live, health) = (Live::from_context(), Health::from_context());
    let route = ViewState::from_context();
    let shared = OverviewState {
        topology: RwSignal::default(),
        changes: ChangeFeed::start(RowFilter::default().into(), EVENTS),
        is_table: Memo::new(move |_| route.address.read().get("view") == Some("table")),
        now: RwSignal::new(live.now.get_untracked()),
    };
    follow_heartbeats(live, health, shared);
    let last_contact = move || Some(shared.topology.read().last_contact).filter(|at| *at > 0);
    let freshness = move || words::freshness(Some(last_contact()?), shared.now.get());
    let as_of = move || match (freshness(), health.age_ms.get()) {
        (Some(_), Some(ms)) => format!(
            "Last contact {} ago. Showing the last known state.",
            age(ms)
        ),
        _ => String::new(),
    };
    let toggle = move || {
        route.set(
            "view",
            if shared.is_table.get_untracked() {
                ""
            } else {
                "table"
            },
        )
    };
    view! {
        <div
            class="screen overview"
            data-view=move || if shared.is_table.get() { "table" } else { "picture" }
            data-age=freshness
        >
            <header class="ov-head">
                <Title text="Overview">
                    <Button
                        class="quiet-button ov-toggle"
                        testid="view-as-table"
                        label="View as table"
                        pressed=shared.is_table
                        on_click=toggle
                    />
                </Title>
                <p
                    class="ov-headline"
                    data-testid="headline"
                    data-tone=move || health.verdict.get().map(|it| it.tone.as_str())
                >
                    {move || health.verdict.get().map_or("Connecting…".to_owned(), |it| it.headline)}
                </p>
                <Line class="quiet" testid="as-of" text=as_of />
                <Totals />
            </header>
            <first::FirstSteps />
            <div class="ov-grid">
                <Show when=move || last_contact().is_some()>
                    <div class="ov-main">
                        <table::RoundTable shared />
                        <members::MemberTable shared />
                        <ribbon::Ribbon shared />
                    </div>
                </Show>
                <side::SideColumn shared />
            </div>
        </div>
    }
}

/// What the serving node stores.
#[component]
fn Totals() -> impl IntoView {
    let live = Live::from_context();
    let of = move |text: fn(&NodeStatus) -> Option<String>| {
        Signal::derive(move || {
            live.status
                .get()
                .and_then(|it| text(&it))
                .unwrap_or_default()
        })
    };
    let conflicts = of(|it| {
        let conflicts = Some(it.multi.as_ref()?.conflicts).filter(|conflicts| *conflicts > 0)?;
        Some(count(conflicts, "key", "keys"))
    });
    let to_conflicts = Address::of(Screen::Keys)
        .with("space", Some("multi"))
        .with("conflicts", Some("true"));
    let multi = of(|it| {
        Some(it.multi.as_ref()?.keys)
            .filter(|keys| *keys > 0)
            .map(grouped)
    });
    view! {
        <dl class="ov-totals" data-testid="totals">
            <Fact label="Keys" testid="total-keys" value=of(|it| Some(grouped(it.keys))) />
            <Fact label="Size" value=of(|it| Some(size(it.bytes))) />
            <Fact label="Locks" value=of(|it| Some(grouped(it.locks))) />
            <Fact label="Free disk" value=of(|it| Some(size(it.disk?.free_bytes))) />
            <Fact label="Multi-master keys" value=multi />
            <div hidden=move || conflicts.read().is_empty()>
                <dt>"In conflict"</dt>
                <dd><a data-testid="total-conflicts" href=href(&to_conflicts)>{conflicts}</a></dd>
            </div>
        </dl>
    }
}

/// Records each heartbeat and keeps the screen's clock running.
fn follow_heartbeats(live: Live, health: Health, shared: OverviewState) {
    // The node's clock minus the browser's monotonic clock, at the last heartbeat.
    let offset = StoredValue::new(0.0);
    // While the verdict names a leader that the serving node cannot report, the picture does too.
    let other_leader = move || {
        let leader = health
            .other_leader
            .get()
            .filter(|_| health.is_stale.get())?;
        (live.status.get()?.role != Role::Removed).then_some(leader)
    };
    Effect::new(move || {
        if let (Some(status), Some(cluster)) = (live.status.get(), live.cluster.get()) {
            let now = live.now.get_untracked();
            offset.set_value(now as f64 - monotonic_ms());
            if untrack(other_leader).is_none() {
                shared.topology.write().observe(&status, &cluster, now);
            }
        }
    });
    Effect::new(move || {
        if let (Some(leader), Some(status), Some(cluster)) =
            (other_leader(), live.status.get(), live.cluster.get())
        {
            let probes = health.probes.all.read();
            shared.topology.write().observe_probes(
                &status.node,
                &leader,
                (*cluster).clone(),
                &probes,
            );
        }
    });
    Effect::new(move || shared.now.set(live.now.get()));
    every(ELECTION_MS, move || {
        let topology = shared.topology.read_untracked();
        if topology.leaderless.is_some() {
            let now = monotonic_ms() + offset.get_value();
            shared.now.set(topology.last_contact.max(now as u64));
        }
    });
}
