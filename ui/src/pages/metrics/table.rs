//! A chart as a table. Cells are updated in place, so that reading and scrolling are not
//! interrupted.

use leptos::prelude::*;

use super::{second_of, state::MetricsScreen};
use crate::model::metrics::{
    catalogue::{Chart, ChartLine},
    table::{MAX_ROWS, cell},
};

#[component]
pub(super) fn ChartTable(state: MetricsScreen, chart: &'static Chart) -> impl IntoView {
    let heads = move || {
        state.tick.track();
        let head = |line: ChartLine<'_>| view! { <th class="end" scope="col">{line.name.into_owned()}</th> };
        state.read(|data| chart.lines(data).into_iter().map(head).collect_view())
    };
    let rows = move || {
        state.tick.track();
        state.read(|data| {
            let (lines, seconds) = (chart.lines(data), data.times.len().div_ceil(MAX_ROWS).max(1));
            let row = |row: usize| {
                let to = data.times.len().saturating_sub(row * seconds);
                let begin = second_of(data.times[to.saturating_sub(seconds)]);
                let value = |line: &ChartLine<'_>| {
                    let value = cell(line.points, row, seconds, line.aggregation);
                    view! { <td class="end">{value.map_or_else(|| "–".to_owned(), |it| chart.unit.text(it))}</td> }
                };
                let values = lines.iter().map(value).collect_view();
                view! { <tr><th scope="row" >{begin}</th>{values}</tr> }
            };
            (0..data.times.len().div_ceil(seconds)).map(row).collect_view()
        })
    };
    view! {
        <div class="metrics-table" tabindex="0" role="region" aria-label=format!("{}, as a table", chart.title)>
            <table class="table" data-testid="table">
                <thead><tr><th scope="col">"From"</th>{heads}</tr></thead>
                <tbody>{rows}</tbody>
            </table>
        </div>
    }
}
