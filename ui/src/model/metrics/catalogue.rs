//! The charts, with their series and labels.

use std::borrow::Cow;

use conclave_shared::api::metrics::{Aggregation, MetricsSeries, SeriesName};

use super::unit::Unit;

/// One chart.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Chart {
    /// Identifier in URLs.
    pub id: &'static str,
    pub title: &'static str,
    pub unit: Unit,
    /// Series and their labels.
    pub series: &'static [(SeriesName, &'static str)],
    /// Whether the chart includes a lag line for each follower.
    pub followers: Followers,
    /// Text shown when there is no data.
    pub empty: &'static str,
}

/// Whether a chart has a line for each follower.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Followers {
    Left,
    Shown,
}

/// One line of a chart.
#[derive(Debug, Clone, PartialEq)]
pub struct ChartLine<'a> {
    pub name: Cow<'static, str>,
    pub points: &'a [Option<f64>],
    pub aggregation: Aggregation,
}

/// Maximum number of followers in a node's metrics.
const MAX_FOLLOWERS: usize = 8;

const NO_SAMPLE: &str = "No data in this range.";

/// All charts in their order, below the heading of their group.
pub const GROUPS: [(&str, &[Chart]); 4] = [
    ("Load", LOAD),
    ("Latency", LATENCY),
    ("Replication", REPLICATION),
    ("Contents", CONTENTS),
];

const LOAD: &[Chart] = &[
    chart(
        "requests",
        "Requests",
        Unit::PerSecond,
        &[
            (SeriesName::RequestsPerS, "all"),
            (SeriesName::ErrorsPerS, "status 500 or above"),
        ],
        NO_SAMPLE,
    ),
    chart(
        "writes",
        "Writes",
        Unit::PerSecond,
        &[(SeriesName::WritesPerS, "received by this node")],
        NO_SAMPLE,
    ),
    chart(
        "reads",
        "Reads",
        Unit::PerSecond,
        &[
            (SeriesName::ReadsDefaultPerS, "default"),
            (SeriesName::ReadsConsistentPerS, "consistent"),
            (SeriesName::ReadsStalePerS, "stale"),
        ],
        NO_SAMPLE,
    ),
];

const LATENCY: &[Chart] = &[
    chart(
        "answers",
        "Response time",
        Unit::Millis,
        &[(SeriesName::RequestP99Ms, "p99")],
        "No requests in this range.",
    ),
    chart(
        "disk",
        "Disk sync and apply",
        Unit::Millis,
        &[
            (SeriesName::FsyncP99Ms, "fsync p99"),
            (SeriesName::ApplyP99Ms, "apply p99"),
        ],
        "No writes in this range.",
    ),
    chart(
        "commit",
        "Commit time",
        Unit::Millis,
        &[
            (SeriesName::CommitP99Ms, "p99"),
            (SeriesName::CommitP50Ms, "p50"),
        ],
        "No commits on this node. Only the leader measures them.",
    ),
];

const REPLICATION: &[Chart] = &[
    chart(
        "entries",
        "Log entries applied",
        Unit::PerSecond,
        &[(SeriesName::AppliedPerS, "all writes, and TTL ticks")],
        NO_SAMPLE,
    ),
    Chart {
        followers: Followers::Shown,
        ..chart(
            "lag",
            "Lag in log entries",
            Unit::Count,
            &[
                (SeriesName::ApplyLagEntries, "not applied on this node"),
                (SeriesName::ReplicationLagEntries, "slowest follower"),
            ],
            NO_SAMPLE,
        )
    },
    chart(
        "term",
        "Elections",
        Unit::Count,
        &[(SeriesName::Term, "current term")],
        NO_SAMPLE,
    ),
];

const CONTENTS: &[Chart] = &[
    chart(
        "keys",
        "Keys",
        Unit::Count,
        &[(SeriesName::Keys, "keys")],
        NO_SAMPLE,
    ),
    chart(
        "bytes",
        "Data",
        Unit::Bytes,
        &[(SeriesName::Bytes, "keys and values")],
        NO_SAMPLE,
    ),
    chart(
        "memory",
        "Memory",
        Unit::Bytes,
        &[(SeriesName::ResidentBytes, "process")],
        NO_SAMPLE,
    ),
    chart(
        "watchers",
        "Watchers and locks",
        Unit::Count,
        &[
            (SeriesName::Watchers, "watchers"),
            (SeriesName::Locks, "locks held"),
        ],
        NO_SAMPLE,
    ),
];

const fn chart(
    id: &'static str,
    title: &'static str,
    unit: Unit,
    series: &'static [(SeriesName, &'static str)],
    empty: &'static str,
) -> Chart {
    Chart {
        id,
        title,
        unit,
        series,
        followers: Followers::Left,
        empty,
    }
}

impl Chart {
    /// Returns the chart's maximum number of lines.
    #[must_use]
    pub const fn most_lines(&self) -> usize {
        match self.followers {
            Followers::Left => self.series.len(),
            Followers::Shown => self.series.len() + MAX_FOLLOWERS,
        }
    }

    /// Returns the chart's lines, each with one point per timestamp.
    #[must_use]
    pub fn lines<'a>(&self, data: &'a MetricsSeries) -> Vec<ChartLine<'a>> {
        let own = self.series.iter().filter_map(|(series, word)| {
            Some(ChartLine {
                name: Cow::Borrowed(word),
                points: data.get(*series)?,
                aggregation: series.aggregation(),
            })
        });
        let followers = data.follower_lag.iter().map(|(node, points)| ChartLine {
            name: Cow::Owned(format!("{node} lag")),
            points,
            aggregation: Aggregation::Last,
        });
        let followers = followers.take(match self.followers {
            Followers::Left => 0,
            Followers::Shown => MAX_FOLLOWERS,
        });
        own.chain(followers).collect()
    }
}

/// Returns the intervals without samples, when the node was stopped or paused. The newest sample
/// may be late, so a trailing gap counts only once it lasts three seconds.
#[must_use]
pub fn unmeasured(data: &MetricsSeries) -> Vec<(usize, usize)> {
    let Some(points) = data.get(SeriesName::Term) else {
        return Vec::new();
    };
    let mut gaps = super::chart::gaps(points);
    gaps.retain(|(from, to)| *to < points.len() || to - from > 2);
    gaps
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;
    use crate::model::metrics::window::tests::series;

    fn charts() -> impl Iterator<Item = &'static Chart> {
        GROUPS.into_iter().flat_map(|(_, charts)| charts)
    }

    #[test]
    fn charts_have_words_of_their_own() {
        let ids: HashSet<_> = charts().map(|chart| chart.id).collect();
        assert_eq!(ids.len(), charts().count());
    }

    #[test]
    fn followers_have_lines_where_they_belong() {
        let mut data = series(10_000, &[Some(1.0)]);
        data.series
            .insert("apply_lag_entries".to_owned(), vec![Some(0.0)]);
        data.follower_lag.insert("n2".to_owned(), vec![Some(4.0)]);
        let names = |id: &str| {
            let chart = charts().find(|chart| chart.id == id).unwrap();
            let lines = chart.lines(&data);
            lines.into_iter().map(|line| line.name).collect::<Vec<_>>()
        };
        assert_eq!(names("lag"), ["not applied on this node", "n2 lag"]);
        assert_eq!(names("keys"), ["keys"]);
        assert_eq!(names("memory"), Vec::<String>::new());
    }

    #[test]
    fn a_second_that_is_still_growing_is_no_gap() {
        let mut data = series(10_000, &[None; 6]);
        let term = vec![None, Some(1.0), None, Some(1.0), Some(1.0), None];
        data.series.insert("term".to_owned(), term);
        assert_eq!(unmeasured(&data), [(0, 1), (2, 3)]);
    }
}
