//! The cluster diagram. Members keep their position; only acknowledgements and the leader's ring
//! are animated.

use leptos::{html, prelude::*};
use leptos_use_element_size::use_element_size;

use super::{OverviewState, readable_prefix};
use crate::{
    api::Health,
    model::{
        member::MemberView,
        overview::{
            table::{Layout, SEAT},
            words,
        },
        seats::NodeRole,
    },
    parts::{Rows, aria},
};

/// Lag in entries from which a member is drawn as far behind.
const FAR_BEHIND: u64 = 256;

fn px(length: f64) -> String {
    format!("{length:.1}")
}

fn translate(x: f64, y: f64) -> String {
    format!("translate({} {})", px(x), px(y))
}

/// Draws the diagram at the available width.
#[component]
pub(super) fn RoundTable(shared: OverviewState) -> impl IntoView {
    let frame = NodeRef::<html::Div>::new();
    let (width, topology) = (use_element_size(frame).width, shared.topology);
    let layout = Memo::new(move |_| Layout::of(topology.read().nodes.len(), width.get().round()));
    let of = move |pick: fn(&Layout) -> f64| move || px(pick(&layout.read()));
    let label = move || words::picture(&topology.read(), shared.now.get());
    let followers = move || {
        let topology = topology.read();
        let is_led = |it: &&MemberView| {
            topology
                .leader()
                .is_some_and(|leader| leader.node != it.node)
        };
        topology
            .nodes
            .iter()
            .filter(is_led)
            .cloned()
            .collect::<Vec<_>>()
    };
    view! {
        <div class="ov-table-frame" node_ref=frame>
            <svg
                class="ov-table"
                data-testid="round-table"
                role="img"
                aria-label=label
                viewBox=move || format!("0 0 {} {}", px(layout.read().width), px(layout.read().height))
                width=of(|it| it.width)
                height=of(|it| it.height)
            >
                <circle class="ov-top" cx=of(|it| it.x) cy=of(|it| it.y) r=of(|it| it.radius) />
                <Rows each=followers key=|it| it.node.clone() let:member>
                    <Chord shared layout member />
                </Rows>
                <Centre shared layout />
                <Rows each=move || topology.read().nodes.clone() key=|it| it.node.clone() let:member>
                    <Seat shared layout member />
                </Rows>
                <LeaderRing shared layout />
            </svg>
        </div>
    }
}

/// A line from the leader to another member, on which acknowledgements are animated.
#[component]
fn Chord(shared: OverviewState, layout: Memo<Layout>, member: Memo<MemberView>) -> impl IntoView {
    let chord = move || {
        let leader = shared.topology.read().leader().map(|leader| leader.at);
        leader
            .and_then(|leader| layout.read().chord(leader, member.read().at))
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
            <rect
                class="ov-tick"
                x="-5"
                y="-1.5"
                width="10"
                height="3"
                rx="1.5"
                style=("--length", move || px(chord().3) + "px")
                data-beat=beat
            />
        </g>
    }
}

/// A member's icon and label.
#[component]
fn Seat(shared: OverviewState, layout: Memo<Layout>, member: Memo<MemberView>) -> impl IntoView {
    let node = member.get_untracked().node;
    let spot = move || layout.read().seats.get(member.read().at).copied();
    let arc = move || words::arc(&member.read());
    let lag = Signal::derive(move || member.read().lag_text());
    let sync = Signal::derive(move || member.read().sync_text());
    // The leader's ring is drawn separately, so that it can move.
    let mark = move || match member.read().seat {
        NodeRole::Leader => "#mark-follower".to_owned(),
        role => format!("#mark-{}", role.as_str()),
    };
    let line =
        move |class: &'static str, down: f64, text: Signal<String>, title: Option<String>| {
            view! {
                <text
                    class=class
                    data-testid=class.strip_prefix("ov-label-")
                    x=move || spot().map(|spot| px(spot.text_x()))
                    y=move || spot().map(|spot| px(spot.label.1 + down))
                    text-anchor=move || spot().map(|spot| spot.anchor.as_str())
                >
                    {text}
                    {title.map(|title| leptos::svg::title().child(title))}
                </text>
            }
        };
    let role = role_label(member, shared.now);
    view! {
        <g
            class="ov-seat"
            data-testid="seat"
            data-node=node.clone()
            data-role=move || member.read().seat.as_str()
            data-differs=move || member.read().data_differs
            data-slow=move || member.read().has_slow_disk()
            data-age=move || words::freshness(member.read().last_contact, shared.now.get())
        >
            <g transform=move || spot().map(|spot| translate(spot.x, spot.y))>
                <circle class="ov-well" r="25" />
                <circle
                    class="ov-arc"
                    r=px(SEAT - 1.5)
                    pathLength="100"
                    transform="rotate(-90)"
                    data-lag=move || member.read().lag.map(|lag| lag.to_string())
                    data-far={move || member.read().lag >= Some(FAR_BEHIND)}
                    stroke-dasharray=move || px(arc()) + " 100"
                    hidden={move || arc() <= 0.0}
                />
                <use class="ov-mark" x="-22" y="-22" width="44" height="44" href=mark />
                <path
                    class="ov-here"
                    d="M-4.5 -29.5L0 -36L4.5 -29.5z"
                    transform=move || spot().map(|spot| format!("rotate({})", px(spot.angle)))
                    hidden=move || !member.read().serving
                />
            </g>
            <g class="ov-label">
                {line("ov-label-name", 13.0, words::clipped(&node).into(), Some(node.clone()))}
                {line("ov-label-role", 29.0, role, None)}
                {line("ov-label-lag", 45.0, lag, None)}
                {line("ov-label-sync", 61.0, sync, None)}
            </g>
        </g>
    }
}

/// A member's role. While the page's data is stale, the panel has the one age and the one leader.
pub(in crate::pages) fn role_label(member: Memo<MemberView>, now: RwSignal<u64>) -> Signal<String> {
    let health = Health::from_context();
    let is_cut_off = move || {
        member.read().serving && health.verdict.get().is_some_and(|it| it.kind == "cut-off")
    };
    Signal::derive(move || match member.read().seat {
        _ if is_cut_off() => "Cut off".to_owned(),
        seat if health.is_stale.get() => seat.word().to_owned(),
        _ => words::role(&member.read(), now.get()),
    })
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
        <g transform=move || translate(layout.read().x, layout.read().y)>
            <g
                class="ov-seal"
                data-testid="seal"
                data-shown=move || aria(leader().is_some_and(|it| it.seat == NodeRole::Leader))
                style=("transform", move || format!("rotate({}deg)", px(angle.get())))
            >
                <g transform=move || translate(0.0, -layout.read().radius)>
                    <circle r="20" />
                    <path d="M0 15.5v9" />
                </g>
            </g>
        </g>
    }
}

/// The centre of the diagram: the write rate.
#[component]
fn Centre(shared: OverviewState, layout: Memo<Layout>) -> impl IntoView {
    let health = Health::from_context();
    let rate = move || {
        let log = shared.changes.log.read();
        if health.is_stale.get() || log.covered.is_none() || readable_prefix().is_none() {
            "–".to_owned()
        } else {
            words::number(log.rate(shared.now.get()))
        }
    };
    let unit = || {
        if readable_prefix().is_some_and(|it| !it.is_empty()) {
            " writes/s to your keys"
        } else {
            " writes/s"
        }
    };
    view! {
        <g class="ov-centre" data-testid="rate" text-anchor="middle" transform=move || translate(layout.read().x, layout.read().y)>
            <text class="ov-centre-count" y="12">{rate}</text>
            <text y="34">{unit}</text>
        </g>
    }
}
