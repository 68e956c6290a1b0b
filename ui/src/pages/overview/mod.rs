//! The Overview screen: health headline, cluster diagram, log ribbon and recent events.

mod first;
mod members;
mod ribbon;
mod side;
mod table;

use std::{cell::Cell, rc::Rc};

use leptos::prelude::{Get, GetUntracked, Memo, RwSignal, Set, Update, With, WithUntracked};

use crate::{
    api::{Live, http::member_origin},
    dom::{El, View, button, effect, el, every, monotonic_ms, when},
    model::{
        headline::{Headline, Tone, of_cluster},
        live::elsewhere::{headline as without_node, leader},
        overview::{topology::Topology, words},
    },
    parts::{OutageInfo, age_of, title},
    route::Route,
};

/// Refresh interval of the displayed time without a leader, milliseconds.
const ELECTION_MS: u32 = 200;

/// What the parts of the screen share.
#[derive(Debug, Clone, Copy)]
struct OverviewState {
    topology: RwSignal<Topology>,
    headline: Memo<Headline>,
    /// The members are shown as a table instead of a picture.
    is_table: Memo<bool>,
    /// The serving node's clock, updated every second, or more often while there is no leader.
    now: RwSignal<u64>,
}

/// Shows the screen.
pub(crate) fn page() -> View {
    let live = Live::from_context();
    let elsewhere = OutageInfo::from_context();
    let route = Route::from_context();
    let view = route.query("view");
    let shared = OverviewState {
        topology: RwSignal::new(Topology::default()),
        headline: Memo::new(move |_| say(live, elsewhere)),
        is_table: Memo::new(move |_| view.with(|view| view.as_deref() == Some("table"))),
        now: RwSignal::new(live.now.get_untracked()),
    };
    listen(live, shared);
    let toggle = button("View as table")
        .class("quiet-button ov-toggle")
        .testid("view-as-table")
        .attr_of("aria-pressed", move || {
            Some(shared.is_table.get().to_string())
        })
        .on_click(move || {
            let address = route.current();
            let next = (address.get("view") != Some("table")).then_some("table");
            route.replace(address.with("view", next));
        });
    let is_known = move || shared.topology.with(|topology| topology.last_contact > 0);
    el("div")
        .class("screen overview")
        .attr_of("data-view", move || {
            Some(
                if shared.is_table.get() {
                    "table"
                } else {
                    "picture"
                }
                .to_owned(),
            )
        })
        .attr_of("data-age", move || {
            let now = shared.now.get();
            shared.topology.with(|topology| {
                let age = words::freshness(Some(topology.last_contact), now)?;
                (topology.last_contact > 0).then(|| age.to_owned())
            })
        })
        .child(head(shared, toggle).child(go_on(elsewhere, route)))
        .child(first::hint(live))
        .child(
            el("div")
                .class("ov-grid")
                .child(when(is_known, move || {
                    el("div")
                        .class("ov-main")
                        .child(table::picture(shared))
                        .child(members::table(shared))
                        .child(ribbon::ribbon(shared))
                        .into()
                }))
                .child(side::column(shared)),
        )
        .into()
}

/// The title and the headline.
fn head(shared: OverviewState, toggle: El) -> El {
    el("header")
        .class("ov-head")
        .child(
            el("div")
                .class("screen-head")
                .child(title("Overview"))
                .child(toggle),
        )
        .child(
            el("p")
                .class("ov-headline")
                .testid("headline")
                .attr_of("data-tone", move || {
                    Some(
                        shared
                            .headline
                            .with(|summary| summary.tone.as_str().to_owned()),
                    )
                })
                .text_of(move || shared.headline.with(|summary| summary.text.clone())),
        )
        .child(
            el("p")
                .class("ov-asof quiet")
                .testid("as-of")
                .shown_if(move || {
                    let now = shared.now.get();
                    let last_contact = shared.topology.with(|topology| topology.last_contact);
                    last_contact > 0 && words::freshness(Some(last_contact), now).is_some()
                })
                .child(crate::dom::icon("clock"))
                .text("Last contact ")
                .child(age_of(move || {
                    Some(shared.topology.with(|topology| topology.last_contact))
                }))
                .text(". Showing the last known state."),
        )
}

/// Links to the same page on the leader while this node is unreachable or cut off.
fn go_on(elsewhere: OutageInfo, route: Route) -> El {
    let goal = Memo::new(move |_| {
        elsewhere.trouble.get()?;
        let found = |probes: &Vec<_>| {
            let leader = leader(probes)?;
            Some((leader.node.clone(), leader.http.clone()))
        };
        elsewhere.probes.with(found)
    });
    el("a")
        .class("button")
        .testid("go-on")
        .shown_if(move || goal.with(Option::is_some))
        .attr_of("href", move || {
            let page = route.address().href();
            goal.with(|goal| Some(format!("{}{page}", member_origin(&goal.as_ref()?.1))))
        })
        .text_of(move || {
            goal.with(|goal| {
                let node = goal.as_ref().map_or("", |(node, _)| node);
                format!("Continue on {node}")
            })
        })
}

fn say(live: Live, elsewhere: OutageInfo) -> Headline {
    let (status, cluster) = (live.status.get(), live.cluster.get());
    if let (Some(status), Some(trouble)) = (&status, elsewhere.trouble.get())
        && let Some(summary) = elsewhere
            .probes
            .with(|probes| without_node(trouble, status, probes))
    {
        return summary;
    }
    match (status, cluster) {
        (Some(status), Some(cluster)) => of_cluster(&status, &cluster),
        (Some(status), None) => crate::model::headline::headline(&status),
        (None, _) => Headline {
            tone: Tone::Calm,
            text: "Connecting…".to_owned(),
        },
    }
}

/// Records each heartbeat and keeps the screen's clock running.
fn listen(live: Live, shared: OverviewState) {
    // The node's clock minus the browser's monotonic clock, at the last heartbeat.
    let offset = Rc::new(Cell::new(0.0));
    let kept = Rc::clone(&offset);
    effect(move || {
        let (Some(status), Some(cluster)) = (live.status.get(), live.cluster.get()) else {
            return;
        };
        let now = live.now.get_untracked();
        kept.set(millis(now) - monotonic_ms());
        shared
            .topology
            .update(|topology| topology.observe(&status, &cluster, now));
    });
    effect(move || shared.now.set(live.now.get()));
    let is_leaderless = Memo::new(move |_| {
        shared
            .topology
            .with(|topology| topology.leaderless.is_some())
    });
    when_true(is_leaderless, move || {
        let offset = Rc::clone(&offset);
        every(ELECTION_MS, move || {
            let now = monotonic_ms() + offset.get();
            if let Some(last_contact) = shared
                .topology
                .try_with_untracked(|topology| topology.last_contact)
            {
                shared.now.set(whole(now).max(last_contact));
            }
        });
    });
}

/// Runs `begin` whenever `is_true` becomes true, and cancels its tasks when `is_true` becomes
/// false.
fn when_true(is_true: Memo<bool>, begin: impl Fn() + 'static) {
    // An empty view whose reactive scope owns the tasks.
    let part = when(
        move || is_true.get(),
        move || {
            begin();
            View::none()
        },
    );
    part.mount(&el("div").element());
}

#[expect(
    clippy::cast_precision_loss,
    reason = "milliseconds since 1970 fit for 285,000 years"
)]
const fn millis(moment: u64) -> f64 {
    moment as f64
}

#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "a moment after 1970"
)]
const fn whole(moment: f64) -> u64 {
    moment as u64
}
