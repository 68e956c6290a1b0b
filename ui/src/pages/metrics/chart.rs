//! A chart with its legend, and its plot or table.

use leptos::prelude::*;
use wasm_bindgen::JsCast;
use web_sys::{Element, MouseEvent};

use super::{second_of, state::MetricsScreen, table::ChartTable};
use crate::{
    api::Live,
    browser::time_of_day,
    model::metrics::{
        catalogue::{Chart, ChartLine},
        chart::{GRID_HEIGHT, GRID_WIDTH, area},
        plot::{Plot, PlotFrame},
    },
    parts::{Button, Line, Rows, Span, aria},
};

/// Number of distinct line styles.
const STYLE_COUNT: usize = 6;
/// Without a crosshair, a legend has the newest value of this many seconds. A second without a
/// request has no percentile.
const LEGEND_WINDOW_S: usize = 5;
/// A time axis that is shorter than this shows seconds, milliseconds.
const SHORT_AXIS_MS: u64 = 120_000;

#[component]
pub(super) fn ChartPanel(
    state: MetricsScreen,
    chart: &'static Chart,
    frame: Memo<PlotFrame>,
) -> impl IntoView {
    // The name of the line that the user chose to show alone.
    let only = Memo::new(move |_| {
        Some(
            state
                .only
                .get()?
                .strip_prefix(chart.id)?
                .strip_prefix(':')?
                .to_owned(),
        )
    });
    let is_table = move || {
        state
            .tables
            .get()
            .unwrap_or_default()
            .split(',')
            .any(|id| id == chart.id)
    };
    let toggle = move || {
        let now = state.tables.get().unwrap_or_default();
        let others = now
            .split(',')
            .filter(|id| !id.is_empty() && *id != chart.id);
        let tables: Vec<_> = others.chain((!is_table()).then_some(chart.id)).collect();
        state.route.set("table", &tables.join(","));
    };
    // Only the leader measures commits.
    let status = Live::from_context().status;
    let is_hidden = move || {
        state.tick.track();
        let leader = status.get().and_then(|it| it.leader.clone());
        chart.id == "commit" && state.read(|data| leader.as_ref() == Some(&data.node)) != Some(true)
    };
    view! {
        <section class="card metrics-chart" data-testid="chart" data-chart=chart.id hidden=is_hidden>
            <header>
                <h3>{chart.title}</h3>
                <Button class="quiet-button push" label="Table" testid="as-table" pressed=is_table on_click=toggle />
            </header>
            <Legend state chart only />
            <Show when=is_table fallback=move || view! { <Picture state chart frame only /> }>
                <ChartTable state chart />
            </Show>
        </section>
    }
    .into_any()
}

#[component]
fn Legend(
    state: MetricsScreen,
    chart: &'static Chart,
    only: Memo<Option<String>>,
) -> impl IntoView {
    // Each line's index, name, and value at the crosshair.
    let entries = move || {
        state.tick.track();
        let at = state.index();
        let seconds = state.cursor.get().map_or(LEGEND_WINDOW_S, |_| 1);
        let entry = |(index, line): (usize, ChartLine<'_>)| {
            let value = line
                .points
                .iter()
                .take(at + 1)
                .rev()
                .take(seconds)
                .find_map(|it| *it);
            (
                index,
                line.name.into_owned(),
                value.map_or_else(|| "–".to_owned(), |it| chart.unit.text(it)),
            )
        };
        state
            .read(|data| {
                chart
                    .lines(data)
                    .into_iter()
                    .enumerate()
                    .map(entry)
                    .collect::<Vec<_>>()
            })
            .unwrap_or_default()
    };
    let entry = move |entry: Memo<(usize, String, String)>| {
        let (index, name, _) = entry.get();
        let is_alone = move || only.read().as_ref() == Some(&entry.read().1);
        let choose = move |_| {
            let this = format!("{}:{}", chart.id, entry.read().1);
            state.route.set("only", if is_alone() { "" } else { &this });
        };
        view! {
            <button type="button" class="metrics-entry" data-testid="series" data-series=name.clone() aria-pressed=move || aria(is_alone()) on:click=choose>
                <svg class="metrics-sample" aria-hidden="true" viewBox="0 0 18 8">{line(index, "M1 4h16".into())}</svg>
                <Span class="cut" text=name.clone() />
                <Span class="number" text=move || entry.get().2 />
            </button>
        }
    };
    view! {
        <div class="metrics-legend"><Rows each=entries key=|it| format!("{} {}", it.0, it.1) children=entry /></div>
    }
}

fn gap([label, left, width]: [String; 3]) -> impl IntoView {
    view! { <div class="metrics-gap" style:left=left style:width=width><span class="metrics-gap-word">{label}</span></div> }
}

fn tick((label, top): (String, String)) -> impl IntoView {
    view! { <span class="metrics-tick" style:top=top>{label}</span> }
}

fn line(index: usize, path: Signal<String>) -> impl IntoView {
    view! { <path class="metrics-line" data-line=(index % STYLE_COUNT).to_string() d=path /> }
}

/// The plot with its pointer handlers, and its time axis.
#[component]
fn Picture(
    state: MetricsScreen,
    chart: &'static Chart,
    frame: Memo<PlotFrame>,
    only: Memo<Option<String>>,
) -> impl IntoView {
    let plot = Memo::new(move |_| {
        state.drawn.track();
        let only = only.get();
        state
            .read(|data| Plot::of(chart, data, only.as_deref()))
            .unwrap_or_default()
    });
    let point = move |event: &MouseEvent| {
        let bounds = event
            .current_target()?
            .unchecked_into::<Element>()
            .get_bounding_client_rect();
        let share = (f64::from(event.client_x()) - bounds.left()) / bounds.width().max(1.0);
        state.read(|data| {
            (share.clamp(0.0, 1.0) * data.times.len().saturating_sub(1) as f64).round() as u64
        })
    };
    let hover = move |at: Option<u64>| {
        if state.held.read_untracked().is_none() {
            state.cursor.set(at);
        }
    };
    let click = move |event: MouseEvent| match state.held.get_untracked() {
        Some(_) => state.let_go(),
        None => {
            state.cursor.set(point(&event));
            state.hold();
        }
    };
    let path = move |index| {
        line(
            index,
            Signal::derive(move || plot.read().lines.get(index).cloned().unwrap_or_default()),
        )
    };
    let clock = move |time_ms: u64| match frame.with(|it| it.to_ms.saturating_sub(it.from_ms)) {
        _ if time_ms == 0 => String::new(),
        ..SHORT_AXIS_MS => second_of(time_ms),
        _ => time_of_day(time_ms),
    };
    let view_box = || format!("0 0 {GRID_WIDTH} {GRID_HEIGHT}");
    view! {
        <div
            class="metrics-plot"
            data-testid="plot"
            role="img"
            aria-label=format!("Line chart: {}", chart.title)
            on:pointermove=move |event| hover(point(&event))
            on:pointerleave=move |_| hover(None)
            on:click=click
        >
            <svg viewBox=view_box() preserveAspectRatio="none" aria-hidden="true">
                <path class="metrics-area" d=move || plot.read().lines.first().map(|it| area(it)) />
                <path class="metrics-lines" d=move || plot.read().grid.clone() />
            </svg>
            {move || frame.get().gaps.into_iter().map(gap).collect_view()}
            <svg viewBox=view_box() preserveAspectRatio="none" aria-hidden="true">
                <path class="metrics-mark" data-kind="leader" d=move || frame.get().leaders />
                <path class="metrics-mark" data-kind="member" d=move || frame.get().members />
                {(0..chart.most_lines()).map(path).collect_view()}
            </svg>
            {move || plot.read().ticks.iter().cloned().map(tick).collect_view()}
            <div class="metrics-cursor"></div>
            <Line class="metrics-empty" text=move || if plot.read().is_empty { chart.empty } else { "" } />
        </div>
        <div class="metrics-times" aria-hidden="true">
            <Span text=move || clock(frame.with(|it| it.from_ms)) />
            <Span text=move || clock(frame.with(|it| it.to_ms)) />
        </div>
    }
}
