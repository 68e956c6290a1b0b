//! The cluster diagram. Members keep their position; only acknowledgements and the leader's ring
//! are animated.

use leptos::prelude::*;

use super::{
    OverviewState,
    cluster::{role_label, short_names, verdict_kind},
};
use crate::{
    api::Health,
    model::{
        member::MemberView,
        overview::{
            table::{CENTRE, LINE_HEIGHT, Layout, RADIUS, WIDTH},
            words,
        },
        seats::NodeRole,
        topology::Topology,
    },
    parts::{Rows, aria},
};

fn px(length: f64) -> String {
    format!("{length:.1}")
}

fn translate(x: f64, y: f64) -> String {
    format!("translate({} {})", px(x), px(y))
}

/// Returns the member from which the lines start: the leader, or else the serving node.
fn hub(topology: &Topology) -> Option<&MemberView> {
    let serving = || topology.nodes.iter().find(|it| it.serving);
    topology.leader().or_else(serving)
}

/// Draws the diagram, with a figure and its words in the middle.
#[component]
pub(super) fn RoundTable(shared: OverviewState, figure: Memo<(String, String)>) -> impl IntoView {
    let topology = shared.topology;
    let layout = Memo::new(move |_| Layout::of(topology.read().nodes.len()));
    let names = short_names(shared, Signal::derive(move || layout.read().room));
    // Without a leader, only the broken links of the serving node are drawn.
    let linked = move || {
        let topology = topology.read();
        let mut members = topology.nodes.clone();
        members.retain(|it| {
            hub(&topology).is_some_and(|hub| hub.node != it.node)
                && (topology.leader().is_some() || it.seat == NodeRole::Unreachable)
        });
        members
    };
    view! {
        <svg
            class="ov-table"
            data-testid="round-table"
            role="img"
            aria-label=move || words::picture(&topology.read(), shared.now.get())
            viewBox=move || format!("0 0 {} {}", px(WIDTH), px(layout.read().height))
        >
            <circle class="ov-top" cx=px(CENTRE.0) cy=px(CENTRE.1) r=px(RADIUS) />
            <Rows each=linked key=|it| it.node.clone() let:member>
                <Chord shared layout member />
            </Rows>
            <g class="ov-centre" data-testid="rate" text-anchor="middle" transform=translate(CENTRE.0, CENTRE.1)>
                <circle r=move || if figure.read().0.is_empty() { "0" } else { "62" } />
                <text class="ov-centre-count" y="8">{move || figure.get().0}</text>
                <text y="32">{move || format!(" {}", figure.read().1)}</text>
            </g>
            <Rows each=move || topology.read().nodes.clone() key=|it| it.node.clone() let:member>
                <Seat shared layout names member />
            </Rows>
            <LeaderRing shared layout />
        </svg>
    }
}

/// A line from the hub to another member, on which acknowledgements are animated.
#[component]
fn Chord(shared: OverviewState, layout: Memo<Layout>, member: Memo<MemberView>) -> impl IntoView {
    let chord = move || {
        let from = hub(&shared.topology.read()).map(|hub| hub.at);
        from.and_then(|from| layout.read().chord(from, member.read().at))
            .unwrap_or_default()
    };
    // Alternating between two identical animations restarts the animation.
    let beat = move || match member.read().beats {
        0 => None,
        beats => Some(if beats % 2 == 0 { "even" } else { "odd" }),
    };
    view! {
        <g
            class="ov-chord"
            data-testid="chord"
            data-node=member.get_untracked().node
            data-seat=move || member.read().seat.as_str()
            data-beats=move || member.read().beats.to_string()
            transform=move || format!("{} rotate({})", translate(chord().0, chord().1), px(chord().2))
        >
            <line x2=move || px(chord().3) />
            <circle
                class="ov-tick"
                r="3"
                style=("--length", move || px(chord().3) + "px")
                data-beat=beat
            />
        </g>
    }
}

/// A member's icon and label.
#[component]
fn Seat(
    shared: OverviewState,
    layout: Memo<Layout>,
    names: Memo<Vec<String>>,
    member: Memo<MemberView>,
) -> impl IntoView {
    let (node, health) = (member.get_untracked().node, Health::from_context());
    let spot = move || layout.read().seats.get(member.read().at).copied();
    let mark = move || {
        let (kind, member) = (verdict_kind(health), member.read());
        match member.seat {
            // The leader's ring is drawn separately, so that it can move.
            NodeRole::Leader => NodeRole::Follower,
            NodeRole::Follower | NodeRole::Candidate if kind == "no-quorum" => {
                NodeRole::Unconfirmed
            }
            role => role,
        }
    };
    let name = move || {
        names
            .read()
            .get(member.read().at)
            .cloned()
            .unwrap_or_default()
    };
    let label = role_label(member, shared.now);
    let role = move || match label.get() {
        word if word == NodeRole::Leader.word() && !health.is_stale.get() => {
            words::leader(&shared.topology.read(), shared.now.get())
        }
        label => label,
    };
    let problem = move || {
        words::problems(&member.read())
            .into_iter()
            .next()
            .unwrap_or_default()
    };
    let label_at = move || {
        let (x, y) = spot()?.label;
        let is_raised = member.read().at == 0 && !problem().is_empty();
        Some(translate(x, if is_raised { y - LINE_HEIGHT } else { y }))
    };
    let line = |class: &'static str, row: f64, text: Signal<String>| {
        view! { <text class=class data-testid=class.strip_prefix("ov-") y=px(row * LINE_HEIGHT)>{text}</text> }.into_any()
    };
    view! {
        <g
            class="ov-seat"
            data-testid="seat"
            data-node=node.clone()
            data-role=move || member.read().seat.as_str()
            data-differs=move || member.read().data_differs
            data-age=move || words::freshness(member.read().last_contact, shared.now.get())
        >
            <g transform=move || spot().map(|spot| translate(spot.x, spot.y))>
                <circle class="ov-well" r="27" />
                <use class="ov-mark" x="-23" y="-23" width="46" height="46" href=move || format!("#mark-{}", mark().as_str()) />
            </g>
            <g class="ov-label" transform=label_at text-anchor=move || spot().map(|spot| spot.anchor)>
                {line("ov-seat-name", 0.0, Signal::derive(name))}
                {line("ov-seat-role", 1.0, Signal::derive(role))}
                {line("ov-seat-problem", 2.0, Signal::derive(problem))}
            </g>
            {leptos::svg::title().child(node.clone())}
        </g>
    }
}

/// The leader's gold ring. It moves along the circle to a new leader.
#[component]
fn LeaderRing(shared: OverviewState, layout: Memo<Layout>) -> impl IntoView {
    let leader = move || shared.topology.read().leader().cloned();
    let angle = Memo::new(move |last: Option<&f64>| {
        let last = last.copied().unwrap_or_default();
        let seat = leader().and_then(|leader| layout.read().seats.get(leader.at).copied());
        // Rotate in the direction with the smaller angle.
        seat.map_or(last, |seat| {
            last + (seat.angle - last + 180.0).rem_euclid(360.0) - 180.0
        })
    });
    view! {
        <g transform=translate(CENTRE.0, CENTRE.1)>
            <g
                class="ov-seal"
                data-testid="seal"
                data-shown=move || aria(leader().is_some_and(|it| it.seat == NodeRole::Leader))
                style=("transform", move || format!("rotate({}deg)", px(angle.get())))
            >
                <circle cy=px(-RADIUS) r="20.5" />
            </g>
        </g>
    }
}
