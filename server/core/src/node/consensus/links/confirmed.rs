//! Tracks the log entries that members have acknowledged to this leader.
//!
//! A member that later lacks such an entry has lost acknowledged data, for example because its
//! directory is an older copy. openraft cannot handle that reply, so it is turned into an error and
//! the member counts as down.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::raft::{LogId, NodeId, Vote};

/// Each member's newest acknowledged entry, with the `Vote` (term and leader) under which it was
/// acknowledged.
#[derive(Debug, Clone, Default)]
pub(super) struct ConfirmedEntries(Arc<Mutex<BTreeMap<NodeId, (Vote, LogId)>>>);

impl ConfirmedEntries {
    pub(super) fn note(&self, member: NodeId, vote: Vote, entry: Option<LogId>) {
        let Some(entry) = entry else { return };
        let mut known = self.0.lock();
        match known.get(&member) {
            Some((leadership, newest)) if *leadership == vote && *newest >= entry => {}
            _ => drop(known.insert(member, (vote, entry))),
        }
    }

    /// Returns whether the member has acknowledged `entry`, or a later one, to this leader.
    pub(super) fn includes(&self, member: NodeId, vote: Vote, entry: LogId) -> bool {
        self.check_missing(member, vote, entry).is_err()
    }

    /// Validates a member's reply that it lacks `entry`.
    ///
    /// # Errors
    ///
    /// The member has acknowledged that entry, or a later one, to the same leader.
    pub(super) fn check_missing(&self, member: NodeId, vote: Vote, entry: LogId) -> io::Result<()> {
        match self.0.lock().get(&member) {
            Some((leadership, newest)) if *leadership == vote && *newest >= entry => {
                Err(io::Error::other(format!(
                    "the member acknowledged entry {newest} but no longer has {entry}: its data \
                     is an older copy"
                )))
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log_id(index: u64) -> LogId {
        LogId::new_term_index(1, index)
    }

    #[test]
    fn only_what_was_confirmed_to_this_leader_cannot_be_missing() {
        let confirmed = ConfirmedEntries::default();
        let (now, later) = (Vote::new_committed(3, 1), Vote::new_committed(4, 1));
        confirmed.check_missing(2, now, log_id(5)).unwrap();
        confirmed.note(2, now, Some(log_id(7)));
        confirmed.note(2, now, Some(log_id(5)));
        confirmed.note(2, now, None);
        confirmed.check_missing(2, now, log_id(8)).unwrap();
        assert!(confirmed.check_missing(2, now, log_id(7)).is_err());
        confirmed.check_missing(3, now, log_id(7)).unwrap();
        confirmed.check_missing(2, later, log_id(7)).unwrap();
        confirmed.note(2, later, Some(log_id(6)));
        confirmed.check_missing(2, later, log_id(7)).unwrap();
    }
}
