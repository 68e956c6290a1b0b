//! The small chart of the load: which samples it shows, and its SVG paths.

use conclave_shared::api::metrics::MAX_RANGE_S;

/// The chart's size in its own units. The page stretches it.
pub const WIDTH: usize = 1_000;
pub const HEIGHT: u32 = 200;
/// Most points of the chart.
const MAX_POINTS: u64 = 60;

/// Returns the range and the step to request from a node of this age, in seconds. A young node has
/// a point for each second.
#[must_use]
pub fn range_and_step(uptime_ms: u64) -> (u64, u64) {
    let range = (uptime_ms / 1_000 + 5).min(MAX_RANGE_S);
    (range, range.div_ceil(MAX_POINTS))
}

/// Returns the points from the first sample on.
#[must_use]
pub fn since_first(points: &[Option<f64>]) -> &[Option<f64>] {
    &points[points.iter().take_while(|it| it.is_none()).count()..]
}

/// Returns the paths of the line and of the area below it. Zero is at the bottom; a missing point
/// breaks both. A single point fills the width.
#[must_use]
pub fn paths(points: &[Option<f64>]) -> (String, String) {
    if let [only] = points {
        return paths(&[*only, *only]);
    }
    // A few requests a second must not look like a peak.
    let most = points.iter().flatten().copied().fold(2.0, f64::max);
    let (mut line, mut area) = (String::new(), String::new());
    let mut at = 0;
    for run in points.split(Option::is_none) {
        let (mut corners, left) = (
            String::new(),
            at * WIDTH / points.len().saturating_sub(1).max(1),
        );
        for value in run.iter().flatten() {
            let y = HEIGHT - (value / most * f64::from(HEIGHT)) as u32;
            corners += &format!(" {} {y}", at * WIDTH / (points.len() - 1));
            at += 1;
        }
        if !run.is_empty() {
            // `h0` makes a lone point a dot.
            line += &format!("M{corners}h0");
            area += &format!("M{corners}V{HEIGHT}H{left}z");
        }
        at += 1;
    }
    (line, area)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_highest_point_touches_the_top_and_zero_the_bottom() {
        let (line, area) = paths(&[Some(0.0), Some(4.0)]);
        assert_eq!(line, "M 0 200 1000 0h0");
        assert_eq!(area, "M 0 200 1000 0V200H0z");
    }

    #[test]
    fn a_missing_point_breaks_the_line() {
        let (line, _) = paths(&[Some(1.0), None, Some(1.0)]);
        assert_eq!(line, "M 0 100h0M 1000 100h0");
    }

    #[test]
    fn the_first_sample_is_already_a_line() {
        assert_eq!(paths(since_first(&[None, None])).0, "");
        assert_eq!(paths(since_first(&[None, Some(8.0)])).0, "M 0 0 1000 0h0");
    }

    #[test]
    fn the_step_grows_with_the_age_of_the_node() {
        assert_eq!(
            [0, 55_000, 56_000, 86_400_000].map(range_and_step),
            [(5, 1), (60, 1), (61, 2), (900, 15)]
        );
    }
}
