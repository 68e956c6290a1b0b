//! Draws the ratios of the recorded benchmark report as a bar chart.

use std::{fmt::Write as _, fs};

use anyhow::{Context, Result, ensure};
use xtask::workspace::Workspace;

const REPORT: &str = "tests/tools/measure/results/benchmarks.md";
const CHART: &str = "docs/benchmarks.svg";

/// The layout, in pixels. Labels end where the bars begin.
const WIDTH: u32 = 760;
const LINE: u32 = 24;
const BARS_LEFT: f64 = 280.0;
const BARS_WIDTH: f64 = 430.0;

const STYLE: &str = "\
svg { --paper: #fff; --ink: #1f2328; --bar: #8fb8e8 }
@media (prefers-color-scheme: dark) { svg { --paper: #0d1117; --ink: #e6edf3; --bar: #2f62a3 } }
text { font: 13px system-ui, sans-serif; fill: var(--ink) }
rect { fill: var(--bar) }
path { stroke: var(--ink) }
.paper { fill: var(--paper) }
.title { font-weight: 600 }
.label { text-anchor: end }
.equal { stroke-dasharray: 2 3 }";

/// The rows that were measured beside one peer.
#[derive(Debug, PartialEq)]
struct Comparison {
    title: String,
    rows: Vec<RatioRow>,
}

/// Conclave's rate divided by the peer's. `low` and `high` are the extremes of single rounds.
#[derive(Debug, PartialEq)]
struct RatioRow {
    name: String,
    median: f64,
    low: f64,
    high: f64,
}

/// Writes the chart of the recorded report.
///
/// # Errors
///
/// The report is missing or has no ratios, or the chart cannot be written.
pub(crate) fn write(workspace: &Workspace) -> Result<()> {
    let report = fs::read_to_string(workspace.root().join(REPORT)).context(REPORT)?;
    fs::write(workspace.root().join(CHART), draw(&report)?).context(CHART)
}

fn comparisons(report: &str) -> Vec<Comparison> {
    let mut found = Vec::new();
    for section in report.split("\n## ") {
        let heading = section.lines().next().unwrap_or_default();
        let beside = section.lines().find(|line| line.starts_with("beside "));
        if let Some((beside, _)) = beside.and_then(|line| line.split_once(',')) {
            found.push(Comparison {
                title: format!("{heading} {beside}"),
                rows: section.lines().filter_map(ratio_row).collect(),
            });
        }
    }
    found
}

/// Parses a table row with a cell such as `2.24 (1.57 to 2.54)`.
fn ratio_row(line: &str) -> Option<RatioRow> {
    let mut cells = line.strip_prefix("| ")?.split(" | ");
    let name = cells.next()?.split(" (").next()?.to_owned();
    let (median, range) = cells.find_map(|cell| cell.split_once(" ("))?;
    let (low, high) = range.strip_suffix(')')?.split_once(" to ")?;
    Some(RatioRow {
        name,
        median: median.parse().ok()?,
        low: low.parse().ok()?,
        high: high.parse().ok()?,
    })
}

fn draw(report: &str) -> Result<String> {
    let comparisons = comparisons(report);
    let rows = comparisons.iter().flat_map(|it| &it.rows);
    let highest = rows.map(|row| row.high).fold(0.0, f64::max);
    ensure!(highest > 0.0, "the report has no row with several rounds");
    let x = |ratio: f64| BARS_LEFT + BARS_WIDTH * ratio / highest.max(1.0);
    let (mut body, mut y) = (String::new(), LINE / 2);
    for Comparison { title, rows } in &comparisons {
        y += LINE;
        writeln!(
            body,
            r#"<text class="title" x="12" y="{}">{title}</text>"#,
            y - 6
        )?;
        let top = y;
        for row in rows {
            body += &bar(row, y + LINE / 2, x);
            y += LINE;
        }
        writeln!(
            body,
            r#"<path class="equal" d="M{:.0} {top}V{y}"/>"#,
            x(1.0)
        )?;
        y += LINE / 2;
    }
    Ok(format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"{WIDTH}\" height=\"{y}\" \
         viewBox=\"0 0 {WIDTH} {y}\">\n<!-- Written by `cargo xtask measure chart`. -->\n\
         <style>\n{STYLE}\n</style>\n<rect class=\"paper\" width=\"100%\" height=\"100%\"/>\n\
         {body}</svg>\n"
    ))
}

/// Draws a row's label, bar, range and figure around the height `middle`.
fn bar(row: &RatioRow, middle: u32, x: impl Fn(f64) -> f64) -> String {
    let (name, median, baseline) = (&row.name, row.median, middle + 4);
    let (label, figure) = (BARS_LEFT - 8.0, x(row.high.max(1.0)) + 8.0);
    let (top, width) = (middle - 8, x(median) - BARS_LEFT);
    let (low, high) = (x(row.low), x(row.high));
    let rounded = round_to_tenths(median);
    format!(
        r#"<text class="label" x="{label}" y="{baseline}">{name}</text>
<rect x="{BARS_LEFT}" y="{top}" width="{width:.0}" height="16"/><path d="M{low:.0} {middle}H{high:.0}"/>
<text x="{figure:.0}" y="{baseline}">{rounded:.1}</text>
"#
    )
}

/// Rounds halves up, as the manual's tables do. `{:.1}` alone prints 3.05 as 3.0.
fn round_to_tenths(ratio: f64) -> f64 {
    let hundredths = (ratio * 100.0).round();
    (hundredths / 10.0).round() / 10.0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn halves_are_rounded_up() {
        let printed = [3.04, 3.05, 2.25, 1.15].map(|it| format!("{:.1}", round_to_tenths(it)));
        assert_eq!(printed, ["3.0", "3.1", "2.3", "1.2"]);
    }

    #[test]
    fn only_rows_with_several_rounds_beside_a_peer_are_drawn() {
        let report = "# Benchmarks\n\n## HTTP API\n\nbeside etcd 3.5.30, 5 of each row, in turns\n\
            | load, 64 clients, leader | 9 | 1 | 2 | 3 | 1 | 2 | 3.00 | 0, 0 |\n\
            | get stale (etcd: serializable) | 8 | 1 | 2 | 4 | 1 | 2 | 2.00 (1.50 to 2.25) | 0, 0 |\n\
            \n## Change streams\n\n| 1 | 880 |\n";
        let wanted = Comparison {
            title: "HTTP API beside etcd 3.5.30".to_owned(),
            rows: vec![RatioRow {
                name: "get stale".to_owned(),
                median: 2.0,
                low: 1.5,
                high: 2.25,
            }],
        };
        assert_eq!(comparisons(report), [wanted]);
        assert!(draw("# Benchmarks\n").is_err());
    }

    #[test]
    fn the_chart_of_the_manual_shows_the_recorded_report() {
        let root = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..");
        let read = |path| fs::read_to_string(root.join(path)).unwrap();
        let is_current = draw(&read(REPORT)).unwrap() == read(CHART);
        assert!(is_current, "run `cargo xtask measure chart`");
    }
}
