//! The log ribbon: one row per member over the last log entries. New entries appear on the right,
//! where a lagging member shows a gap.

use leptos::prelude::{Get, RwSignal, Set, With, WithUntracked};
use wasm_bindgen::JsCast;
use web_sys::{Element, MouseEvent};

use super::OverviewState;
use crate::{
    api::Feed,
    dom::{El, View, each, el},
    model::{
        address::{Address, Screen},
        overview::{
            recent::line,
            ribbon::{COLUMNS, Extent, column, extent, index, ticks},
            topology::NodeView,
            words,
        },
        seats::NodeRole,
        text::grouped,
    },
    route::Route,
};

/// Maximum number of axis ticks.
const TICKS: usize = 5;
/// Number of recent events searched for a column's event. One index may have several.
const NAMED: usize = 1_000;
/// Maximum number of term boundaries drawn.
const RULES: usize = 4;

/// Draws the ribbon.
pub(super) fn ribbon(shared: OverviewState) -> El {
    let topology = shared.topology;
    let pointed = RwSignal::new(None::<u64>);
    let rows = each(
        move || topology.with(|topology| topology.nodes.clone()),
        |view| view.node.clone(),
        move |view| row(shared, view, pointed),
    );
    el("section")
        .class("ov-ribbon")
        .attr("aria-labelledby", "ov-log")
        .testid("ribbon")
        .style_of("--rows", move || {
            topology.with(|topology| topology.nodes.len()).to_string()
        })
        .child(
            el("div")
                .class("ov-ribbon-head")
                .child(el("h2").attr("id", "ov-log").text("Log"))
                .child(
                    el("span")
                        .class("ov-readout")
                        .testid("readout")
                        .text_of(move || readout(shared, pointed)),
                ),
        )
        .child(el("div").class("ov-rows").child(rows))
        .child(axis(shared))
        .child(legend())
}

fn row(shared: OverviewState, view: RwSignal<NodeView>, pointed: RwSignal<Option<u64>>) -> El {
    let topology = shared.topology;
    let extent = move || {
        let head = topology.with(|topology| topology.head);
        view.with(|p| p.log.map_or_else(Extent::default, |log| extent(&log, head)))
    };
    let route = Route::from_context();
    let at = move |event: web_sys::Event| {
        let head = topology.try_with_untracked(|topology| topology.head)?;
        column_of(&event).and_then(|column| index(column, head))
    };
    el("div")
        .class("ov-row")
        .testid("ribbon-row")
        .attr_of("data-node", move || Some(view.with(|p| p.node.clone())))
        .attr_of("data-seat", move || {
            Some(view.with(|p| p.seat.as_str().to_owned()))
        })
        .attr_of("data-age", move || {
            let now = shared.now.get();
            view.with(|p| words::freshness(p.last_contact, now))
                .map(str::to_owned)
        })
        .attr_of("data-last", move || {
            view.with(|p| p.log.map(|log| log.last.to_string()))
        })
        .attr_of("data-stored", move || Some(extent().stored.to_string()))
        .attr_of("data-applied", move || Some(extent().applied.to_string()))
        .child(
            el("span")
                .class("ov-row-name mono")
                .child(el("bdi").text_of(move || view.with(|p| p.node.clone()))),
        )
        .child(
            el("div")
                .class("ov-track")
                .style_of("--applied", move || extent().applied.to_string())
                .style_of("--stored", move || extent().stored.to_string())
                .style_of("--known", move || {
                    known(topology.with(|s| s.head)).to_string()
                })
                .child(el("i").class("ov-missing"))
                .child(el("i").class("ov-stored"))
                .child(el("i").class("ov-applied"))
                .child(
                    el("i")
                        .class("ov-post")
                        .shown_if(move || extent().post.is_some())
                        .style_of("--at", move || {
                            extent().post.unwrap_or_default().to_string()
                        }),
                )
                .on("pointermove", move |event| pointed.set(at(event)))
                .on("pointerleave", move |_| pointed.set(None))
                .on("click", move |event| {
                    if let Some(index) = at(event) {
                        let since = index.saturating_sub(1).to_string();
                        route.go(Address::of(Screen::Events).with("since", Some(&since)));
                    }
                }),
        )
        .child(el("span").class("ov-row-end").text_of(move || {
            view.with(|p| match (p.log, p.lag) {
                (None, _) => "unknown".to_owned(),
                (Some(_), Some(lag @ 1..)) if p.seat != NodeRole::Leader => {
                    format!("−{}", grouped(lag))
                }
                (Some(log), _) => grouped(log.applied),
            })
        }))
}

/// Returns the number of columns that have a log entry.
const fn known(head: u64) -> u64 {
    if head < COLUMNS { head } else { COLUMNS }
}

/// Which column the pointer is on.
#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_precision_loss,
    clippy::cast_sign_loss,
    reason = "a share of 256 columns"
)]
fn column_of(event: &web_sys::Event) -> Option<u64> {
    let event: &MouseEvent = event.dyn_ref()?;
    let track: Element = event.current_target()?.dyn_into().ok()?;
    let share = f64::from(event.offset_x()) / f64::from(track.client_width().max(1));
    Some((share.clamp(0.0, 0.999) * COLUMNS as f64) as u64)
}

/// Describes the log entry under the pointer.
fn readout(shared: OverviewState, pointed: RwSignal<Option<u64>>) -> String {
    let Some(index) = pointed.get() else {
        return "The last 256 entries of each member".to_owned();
    };
    let what = Feed::from_context().look(|ring| {
        let mut rows = ring.last(NAMED);
        rows.find(|row| row.news.revision() == Some(index))
            .map(|row| line(row.id, &row.news))
    });
    let what = what.map(|line| format!("{} {}", line.kind, line.what));
    let term = shared.topology.with(|topology| {
        let mut begins = topology.terms.iter().rev();
        begins
            .find(|(first, _)| *first <= index)
            .map(|(_, term)| format!(", term {term}"))
    });
    let what = what.map(|what| format!(": {what}")).unwrap_or_default();
    format!("{}{}{what}", grouped(index), term.unwrap_or_default())
}

/// Draws a tick at every 64th index and a vertical line at the start of each term.
fn axis(shared: OverviewState) -> El {
    let topology = shared.topology;
    let tick = move |number: usize| {
        let at = move || topology.with(|topology| ticks(topology.head).get(number).copied());
        mark_at("ov-tick-mark", shared, at, grouped)
    };
    let rule = move |number: usize| {
        let at =
            move || topology.with(|topology| topology.terms.get(number).map(|(first, _)| *first));
        let term = move |first: u64| {
            let terms = topology.with(|topology| topology.terms.clone());
            let mut found = terms.iter().filter(|(begin, _)| *begin == first);
            found
                .next_back()
                .map_or_else(String::new, |(_, term)| format!("term {term}"))
        };
        mark_at("ov-rule", shared, at, term)
    };
    el("div")
        .class("ov-axis")
        .attr("aria-hidden", "true")
        .child(
            el("div")
                .class("ov-axis-track")
                .children((0..TICKS).map(tick))
                .children((0..RULES).map(rule)),
        )
}

/// An axis mark at a log index, shown while the index is in range.
fn mark_at(
    class: &str,
    shared: OverviewState,
    at: impl Fn() -> Option<u64> + Copy + 'static,
    word: impl Fn(u64) -> String + 'static,
) -> El {
    let view = move || {
        let head = shared.topology.with(|topology| topology.head);
        column(at()?, head)
    };
    el("span")
        .class(class)
        .shown_if(move || view().is_some())
        .style_of("--at", move || view().unwrap_or_default().to_string())
        .text_of(move || at().map(&word).unwrap_or_default())
}

fn legend() -> El {
    let entry = |class: &str, word: &str| {
        el("span")
            .class("ov-legend-entry")
            .child(el("i").class(class))
            .text(word)
    };
    let all: View = vec![
        entry("ov-applied", "applied"),
        entry("ov-stored", "stored, not committed"),
        entry("ov-missing", "missing"),
        entry("ov-post", "snapshot"),
    ]
    .into();
    el("p").class("ov-legend").child(all)
}
