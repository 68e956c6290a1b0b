//! Summarizes the results of all reads.

use std::collections::BTreeMap;

use conclave_shared::ErrorCode;

use super::cell::{Cell, LabRead};
use crate::model::text::listed;

/// Indexes into `MemberReads::cells`.
const STALE_INDEX: usize = 0;
const DEFAULT_INDEX: usize = 1;
const CONSISTENT_INDEX: usize = 2;

/// One member's answers.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct MemberReads {
    pub node: String,
    pub http: String,
    /// The results of the `stale`, `default` and `consistent` reads, in that order.
    pub cells: [Cell; 3],
}

impl MemberReads {
    fn is_cut_off(&self) -> bool {
        let refuses = matches!(
            self.cells[CONSISTENT_INDEX],
            Cell::Refused {
                code: Some(
                    ErrorCode::NoLeader | ErrorCode::OutcomeUnknown | ErrorCode::NotCaughtUp
                ),
                ..
            }
        );
        refuses
            && self.cells[STALE_INDEX].read().is_some()
            && self.cells[DEFAULT_INDEX].read().is_none()
    }

    fn is_out_of_reach(&self) -> bool {
        matches!(self.cells[STALE_INDEX], Cell::OutOfReach { .. })
    }
}

/// Returns the latest default or consistent read. A stale read proves nothing about the newest value.
#[must_use]
pub fn confirmed(lines: &[MemberReads]) -> Option<&LabRead> {
    lines
        .iter()
        .flat_map(|line| &line.cells[DEFAULT_INDEX..])
        .filter_map(Cell::read)
        .max_by_key(|read| read.state)
}

/// Returns the number of bytes with which all values begin, if some of them differ; else 0.
#[must_use]
pub fn common_start(lines: &[MemberReads]) -> usize {
    let reads = lines
        .iter()
        .flat_map(|line| &line.cells)
        .filter_map(Cell::read);
    let mut values = reads.filter_map(|read| read.value.as_deref());
    let first = values.next().unwrap_or_default();
    let shared = |other: &str| {
        first
            .bytes()
            .zip(other.bytes())
            .take_while(|(a, b)| a == b)
            .count()
    };
    values
        .filter(|other| *other != first)
        .map(shared)
        .min()
        .unwrap_or(0)
}

/// Summarizes the responses, with one sentence for each kind of them; `None` while some are missing.
#[must_use]
pub fn verdict(lines: &[MemberReads]) -> Option<String> {
    let is_waiting = lines
        .iter()
        .flat_map(|line| &line.cells)
        .any(|cell| matches!(cell, Cell::Empty | Cell::Asking));
    if lines.is_empty() || is_waiting {
        return None;
    }
    let newest = confirmed(lines);
    let mut groups = BTreeMap::<ReadPattern, Vec<&str>>::new();
    for line in lines {
        groups
            .entry(ReadPattern::of(line, newest))
            .or_default()
            .push(&line.node);
    }
    if lines.len() > 1 && groups.keys().eq([&ReadPattern::Newest]) {
        return Some("All nodes return the newest value at every level.".to_owned());
    }
    Some(
        Vec::from_iter(
            groups
                .iter()
                .map(|(pattern, nodes)| pattern.sentence(nodes)),
        )
        .join(" "),
    )
}

/// What the three reads of one member show.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum ReadPattern {
    CutOffAndOld,
    CutOff,
    Old,
    Changing,
    Newest,
    SomeFailed,
    Diverted,
    Refused,
    OutOfReach,
}

impl ReadPattern {
    fn of(line: &MemberReads, newest: Option<&LabRead>) -> Self {
        let reads = || line.cells.iter().filter_map(Cell::read);
        let differs = |read: &LabRead| newest.is_some_and(|it| it.revision != read.revision);
        let is_old = line.cells[STALE_INDEX]
            .read()
            .is_some_and(|it| differs(it) && Some(it.state) < newest.map(|it| it.state));
        match reads().count() {
            0 if line.is_out_of_reach() => Self::OutOfReach,
            0 => Self::Refused,
            _ if reads().any(|it| it.is_diverted(&line.node)) => Self::Diverted,
            _ if line.is_cut_off() && is_old => Self::CutOffAndOld,
            _ if line.is_cut_off() => Self::CutOff,
            1 | 2 => Self::SomeFailed,
            _ if is_old => Self::Old,
            _ if reads().any(differs) => Self::Changing,
            _ => Self::Newest,
        }
    }

    fn sentence(self, nodes: &[&str]) -> String {
        let (names, s) = (listed(nodes), if nodes.len() == 1 { "s" } else { "" });
        match self {
            Self::CutOffAndOld => format!(
                "{names} return{s} an old value for stale reads, and refuse{s} the other levels."
            ),
            Self::CutOff => {
                format!("{names} answer{s} only stale reads, whose value may be outdated.")
            }
            Self::Old => format!("{names} return{s} an old value for stale reads."),
            Self::Changing => format!("The key changed while it was read from {names}."),
            Self::Newest => format!("{names} return{s} the newest value at every level."),
            Self::SomeFailed => format!("Some reads failed on {names}."),
            Self::Diverted => format!("A proxy sent reads for {names} to other nodes."),
            Self::Refused => format!("{names} refused the reads."),
            Self::OutOfReach => format!("This browser cannot reach {names}."),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::lab::cell::{short, tests::read};

    fn line(node: &str, cells: [Cell; 3]) -> MemberReads {
        MemberReads {
            node: node.to_owned(),
            cells,
            ..MemberReads::default()
        }
    }

    fn value(revision: u64) -> Cell {
        Cell::Read(Box::new(read(revision, revision, "1")))
    }

    fn refused() -> Cell {
        Cell::Refused {
            code: Some(ErrorCode::NoLeader),
            reason: "no leader".into(),
        }
    }

    fn out_of_reach() -> Cell {
        Cell::OutOfReach {
            reason: "No response within 2 s.".to_owned(),
        }
    }

    #[test]
    fn nothing_is_proven_while_an_answer_is_missing() {
        assert_eq!(verdict(&[]), None);
        let lines = [line("n1", [value(1), Cell::Asking, value(1)])];
        assert_eq!(verdict(&lines), None);
    }

    #[test]
    fn nodes_that_all_agree_are_not_named() {
        let lines = ["n1", "n2"].map(|node| line(node, [value(7), value(7), value(7)]));
        assert_eq!(
            verdict(&lines).unwrap(),
            "All nodes return the newest value at every level."
        );
    }

    #[test]
    fn each_node_is_described_by_its_own_answers() {
        let lines = [
            line("n1", [value(7), value(7), value(7)]),
            line("n2", [value(5), value(7), value(7)]),
            line("n3", [refused(), refused(), refused()]),
            line("n4", [value(5), refused(), refused()]),
            line("n5", [out_of_reach(), out_of_reach(), out_of_reach()]),
        ];
        assert_eq!(
            verdict(&lines[..4]).unwrap(),
            "n4 returns an old value for stale reads, and refuses the other levels. n2 returns an old value \
             for stale reads. n1 returns the newest value at every level. n3 refused the reads."
        );
        assert_eq!(
            verdict(&lines[3..]).unwrap(),
            "n4 answers only stale reads, whose value may be outdated. This browser cannot reach n5."
        );
    }

    #[test]
    fn values_that_differ_late_are_shown_where_they_differ() {
        let texts =
            ["5", "50"].map(|pool| format!("host: db-1.internal\npört: 5432\npool: {pool}\n"));
        let cell = |at: usize| Cell::Read(Box::new(read(at as u64, 1, &texts[at])));
        let start = common_start(&[line("n1", [cell(0), cell(1), refused()])]);
        assert_eq!(
            texts.each_ref().map(|it| short(it, start)),
            ["… pool: 5 ", "… pool: 50 "]
        );
        assert_eq!(common_start(&[line("n1", [cell(1), cell(1), cell(1)])]), 0);
    }
}
