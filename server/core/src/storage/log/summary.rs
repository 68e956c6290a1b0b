//! The vote and the bounds of a log, and the order that its records must keep.

use std::io;

use super::record::LogRecord;
use crate::raft::Vote;
use crate::storage::log_facts::LogBounds;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct LogSummary {
    pub(super) vote: Option<Vote>,
    pub(super) bounds: LogBounds,
}

impl LogSummary {
    /// Applies the next record.
    ///
    /// # Errors
    ///
    /// The record cannot follow the earlier ones. No version opens such a log.
    pub(super) fn apply<P>(&mut self, record: &LogRecord<P>) -> io::Result<()> {
        let require = |holds: bool, fault: &str| {
            holds
                .then_some(())
                .ok_or_else(|| io::Error::other(fault.to_owned()))
        };
        let bounds = &mut self.bounds;
        match *record {
            LogRecord::Vote(vote) | LogRecord::Mark(vote, _) => {
                require(
                    Some(vote) >= self.vote,
                    "a vote contradicts an earlier vote",
                )?;
                self.vote = Some(vote);
            }
            LogRecord::Entry(id, _) => {
                let is_next = bounds.last.is_none() || id.index() == bounds.next();
                require(
                    is_next && Some(id) > bounds.last,
                    "an entry does not follow the last entry",
                )?;
                bounds.last = Some(id);
            }
            LogRecord::Commit(id) => {
                let is_valid = (bounds.committed..=bounds.last).contains(&Some(id));
                require(is_valid, "the commit index falls, or passes the last entry")?;
                bounds.committed = Some(id);
            }
            LogRecord::TruncateAfter(last) => {
                require(
                    last >= bounds.committed,
                    "a truncation removes committed entries",
                )?;
                bounds.last = bounds.last.min(last);
            }
            LogRecord::Purge(upto) => bounds.purge(upto),
            LogRecord::State(summary) => *self = summary,
        }
        let LogBounds {
            purged,
            last,
            committed,
        } = self.bounds;
        let mut ids = [purged, last, committed].into_iter().flatten();
        require(
            ids.all(|id| id.index() < u64::MAX),
            "a log index is too large",
        )
    }
}
