//! A node's log position relative to the cluster's newest entries, as segments of a bar.

use conclave_shared::NodeStatus;

/// Number of most recent log entries that the bar covers.
pub const SHOWN: u64 = 256;

/// State of a range of log entries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogPart {
    /// Applied to the node's state machine.
    Applied,
    /// Committed and on the node's disk, but not yet applied.
    Committed,
    /// On the node's disk, but not known to be committed.
    Stored,
    /// Committed elsewhere; this node does not have it.
    Missing,
}

impl LogPart {
    /// Returns the value of `data-part`.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Applied => "applied",
            Self::Committed => "committed",
            Self::Stored => "stored",
            Self::Missing => "missing",
        }
    }
}

/// The bar's segments, with offsets counted in entries from the left edge.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogBar {
    /// Log index at the left edge; the right edge is `from + SHOWN`.
    pub from: u64,
    pub parts: Vec<(LogPart, u64, u64)>,
    /// Offset of the snapshot's last index, if it lies within the bar.
    pub snapshot: Option<u64>,
}

impl LogBar {
    /// Lays out a node's log against the newest index that any member reported.
    #[must_use]
    pub fn of(status: &NodeStatus, newest: u64) -> Self {
        let newest = newest.max(status.last_log_index);
        let from = (newest + 1).saturating_sub(SHOWN);
        let offset = |index: u64| (index + 1).saturating_sub(from).min(SHOWN);
        let committed = status.commit_index.min(status.last_log_index);
        let ends = [
            (LogPart::Applied, status.applied_index),
            (LogPart::Committed, committed),
            (LogPart::Stored, status.last_log_index),
            (LogPart::Missing, newest),
        ];
        let mut begin = 0;
        let mut parts = Vec::new();
        for (part, index) in ends {
            let end = offset(index);
            if end > begin {
                parts.push((part, begin, end));
                begin = end;
            }
        }
        let snapshot = Some(offset(status.snapshot_index)).filter(|offset| *offset > 0);
        Self {
            from,
            parts,
            snapshot,
        }
    }

    /// Returns the text alternative of the bar.
    #[must_use]
    pub fn sentence(&self) -> String {
        let of = |part: LogPart| {
            let found = self.parts.iter().find(|(p, _, _)| *p == part);
            found.map_or(0, |(_, begin, end)| end - begin)
        };
        let waiting = of(LogPart::Committed) + of(LogPart::Stored);
        let missing = of(LogPart::Missing);
        match (waiting, missing) {
            (0, 0) => "Up to date.".to_owned(),
            (0, missing) => format!("{} missing.", entries(missing)),
            (waiting, 0) => format!("{} not applied yet.", entries(waiting)),
            (waiting, missing) => format!(
                "{} not applied yet, {} missing.",
                entries(waiting),
                entries(missing)
            ),
        }
    }
}

fn entries(count: u64) -> String {
    match count {
        1 => "1 entry".to_owned(),
        SHOWN.. => format!("{SHOWN} entries or more"),
        _ => format!("{count} entries"),
    }
}

#[cfg(test)]
mod tests {
    use conclave_shared::api::cluster::Role;

    use super::*;
    use crate::model::seats::tests::status;

    fn log(applied: u64, commit: u64, last: u64) -> NodeStatus {
        let mut status = status(Role::Follower, 3);
        (status.applied_index, status.commit_index) = (applied, commit);
        status.last_log_index = last;
        status
    }

    #[test]
    fn a_node_that_has_everything_fills_the_bar() {
        let position = LogBar::of(&log(1_000, 1_000, 1_000), 1_000);
        assert_eq!(position.from, 745);
        assert_eq!(position.parts, [(LogPart::Applied, 0, 256)]);
        assert!(position.sentence().contains("Up to date"));
    }

    #[test]
    fn each_part_follows_the_one_before() {
        let position = LogBar::of(&log(990, 995, 998), 1_000);
        assert_eq!(
            position.parts,
            [
                (LogPart::Applied, 0, 246),
                (LogPart::Committed, 246, 251),
                (LogPart::Stored, 251, 254),
                (LogPart::Missing, 254, 256),
            ]
        );
        assert_eq!(
            position.sentence(),
            "8 entries not applied yet, 2 entries missing."
        );
    }

    #[test]
    fn a_young_log_fills_a_part_of_the_bar() {
        let position = LogBar::of(&log(10, 10, 10), 10);
        assert_eq!(position.from, 0);
        assert_eq!(position.parts, [(LogPart::Applied, 0, 11)]);
    }

    #[test]
    fn a_node_far_behind_has_nothing_of_what_is_shown() {
        let position = LogBar::of(&log(10, 10, 10), 10_000);
        assert_eq!(position.parts, [(LogPart::Missing, 0, 256)]);
        assert!(position.sentence().contains("256 entries or more"));
    }
}
