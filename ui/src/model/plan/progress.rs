//! The counts of a plan, and how much of it is written.

use conclave_shared::plan::Difference;

use crate::model::text::grouped;

/// The numbers of added, changed and removed keys.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct WriteCounts(pub(super) [u64; 3]);

impl WriteCounts {
    #[must_use]
    pub fn total(self) -> u64 {
        self.0.iter().sum()
    }

    pub(super) const fn count(&mut self, change: Difference) {
        self.0[match change {
            Difference::Added => 0,
            Difference::Changed => 1,
            Difference::Removed => 2,
        }] += 1;
    }

    pub(super) fn include(&mut self, other: Self) {
        for (own, other) in self.0.iter_mut().zip(other.0) {
            *own += other;
        }
    }

    /// Lists the numbers above 0, each with its word.
    pub(super) fn listed(self, words: [&str; 3]) -> String {
        let mut items = Vec::new();
        for (number, word) in self.0.into_iter().zip(words) {
            if number > 0 {
                items.push(format!("{} {word}", grouped(number)));
            }
        }
        items.join(", ")
    }
}

/// What an action has certainly written.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PlanProgress {
    pub counts: WriteCounts,
    pub revisions: Vec<u64>,
    /// A further write may have been applied, so `revisions` cannot undo the whole action.
    pub is_uncertain: bool,
}

impl PlanProgress {
    /// Records one transaction. An empty one has made no revision.
    pub fn record(&mut self, revision: u64, counts: WriteCounts) {
        if counts.total() > 0 {
            self.counts.include(counts);
            self.revisions.push(revision);
        }
    }

    /// Describes the writes so far.
    #[must_use]
    pub fn sentence(&self) -> String {
        let counts = self.counts.listed(["added", "changed", "deleted"]);
        match (counts.is_empty(), self.is_uncertain) {
            (true, false) => "nothing was changed.".to_owned(),
            (true, true) => "the result is unknown. Check Events.".to_owned(),
            (false, false) => counts + ".",
            (false, true) => counts + ", and perhaps more. Check Events.",
        }
    }
}
