//! What a chart draws: its lines and axis, and the annotations that all charts share.

use conclave_shared::api::metrics::{MarkKind, MetricsSeries};

use super::{
    catalogue::{Chart, ChartLine, unmeasured},
    chart::{GRID_HEIGHT, GRID_WIDTH, path, share},
};
use crate::model::{order::sort, text::age};

/// Maximum number of labelled gaps; the longest are chosen.
const MAX_GAP_LABELS: usize = 4;

/// The lines and the value axis of one chart.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Plot {
    /// An SVG path for each line; empty for a hidden line.
    pub lines: Vec<String>,
    pub grid: String,
    /// The label of each grid line, and its distance from the top as a CSS percentage.
    pub ticks: Vec<(String, String)>,
    pub is_empty: bool,
}

impl Plot {
    /// Draws a chart. `only` is the name of a line to show alone; one that the chart
    /// lacks is ignored.
    #[must_use]
    pub fn of(chart: &Chart, data: &MetricsSeries, only: Option<&str>) -> Self {
        let lines = chart.lines(data);
        let only = only.filter(|only| lines.iter().any(|line| line.name == *only));
        let is_shown = |line: &ChartLine<'_>| only.is_none_or(|only| only == line.name);
        let shown = lines.iter().filter(|line| is_shown(line));
        let max = shown
            .flat_map(|line| line.points.iter().copied().flatten())
            .reduce(f64::max);
        let tick = chart.unit.tick(max.unwrap_or_default());
        let count = (max.unwrap_or_default() / tick).ceil().max(1.0);
        let draw = |line: &ChartLine<'_>| match is_shown(line) {
            true => path(line.points, count * tick),
            false => String::new(),
        };
        let mut plot = Self {
            lines: lines.iter().map(draw).collect(),
            is_empty: max.is_none(),
            ..Self::default()
        };
        for step in (0..=count as u32).map(f64::from) {
            let below = 1.0 - step / count;
            let label = chart.unit.tick_text(step * tick, tick);
            plot.ticks.push((label, format!("{}%", below * 100.0)));
            plot.grid += &format!(
                "M0 {}H{GRID_WIDTH}",
                (below * f64::from(GRID_HEIGHT)).round()
            );
        }
        plot
    }
}

/// The time axis and its annotations.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PlotFrame {
    /// SVG paths with a vertical line for each change of the leader, and of the members.
    pub leaders: String,
    pub members: String,
    /// Intervals without data: the label, then the left edge and the width as CSS percentages.
    pub gaps: Vec<[String; 3]>,
    /// Times of the first and the last sample, milliseconds since 1970.
    pub from_ms: u64,
    pub to_ms: u64,
}

impl PlotFrame {
    #[must_use]
    pub fn of(data: &MetricsSeries) -> Self {
        let (Some(&from_ms), Some(&to_ms)) = (data.times.first(), data.times.last()) else {
            return Self::default();
        };
        let mut frame = Self {
            from_ms,
            to_ms,
            ..Self::default()
        };
        for mark in &data.marks {
            let x =
                mark.time_ms.saturating_sub(from_ms) * GRID_WIDTH as u64 / (to_ms - from_ms).max(1);
            if x <= GRID_WIDTH as u64 {
                let out = match mark.kind {
                    MarkKind::Leader => &mut frame.leaders,
                    MarkKind::Member | MarkKind::Other => &mut frame.members,
                };
                out.push_str(&format!("M{x} 0V{GRID_HEIGHT}"));
            }
        }
        let mut gaps = unmeasured(data);
        sort(&mut gaps, |(from, to), (begin, end)| {
            (end - begin).cmp(&(to - from))
        });
        for (from, to) in gaps.into_iter().take(MAX_GAP_LABELS) {
            // Extend the gap to the samples on either side, where the line stops and resumes.
            let count = data.times.len();
            let begin = share(from.saturating_sub(1), count) * 100.0;
            let end = share(to.min(count - 1), count) * 100.0;
            let label = format!("no data, {}", age((to - from) as u64 * data.step_ms));
            frame
                .gaps
                .push([label, format!("{begin}%"), format!("{}%", end - begin)]);
        }
        frame
    }
}
