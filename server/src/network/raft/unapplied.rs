//! Holds back a leader's appends while applying is far behind. openraft reads up to 2,048 committed
//! entries into memory, whatever their size.

use std::collections::VecDeque;

use crate::network::wire::AppendRequest;

const MAX_BYTES: usize = 16 << 20;

/// The newest requests of one connection, with their last log index and their size.
#[derive(Debug, Default)]
pub(super) struct RecentAppends {
    requests: VecDeque<(u64, usize)>,
    bytes: usize,
    /// The index before these requests.
    older: u64,
}

impl RecentAppends {
    /// Returns the log index to apply before the request after this one is taken. That index is
    /// committed, so applying it needs no later request.
    pub(super) fn add(&mut self, request: &AppendRequest, bytes: usize) -> u64 {
        if let Some(last) = request.entries.last() {
            // Counting small requests as larger ones keeps the queue short.
            let bytes = bytes.max(MAX_BYTES / 8_192);
            self.requests.push_back((last.log_id.index(), bytes));
            self.bytes += bytes;
        }
        while self.bytes > MAX_BYTES
            && let Some((index, bytes)) = self.requests.pop_front()
        {
            (self.older, self.bytes) = (index, self.bytes - bytes);
        }
        request
            .leader_commit
            .map_or(0, |id| id.index().min(self.older))
    }
}

#[cfg(test)]
mod tests {
    use conclave_core::raft::{Entry, LogId, Payload, Vote};

    use super::*;

    #[test]
    fn only_committed_entries_before_the_newest_16_mib_must_be_applied() {
        let mut recent = RecentAppends::default();
        let waits = [1, 2, 3, 4, 5].map(|index| {
            let request = AppendRequest {
                vote: Vote::new_committed(1, 1),
                prev_log_id: None,
                entries: vec![Entry {
                    log_id: LogId::new_term_index(1, index),
                    payload: Payload::Blank,
                }],
                leader_commit: Some(LogId::new_term_index(1, 2)),
            };
            recent.add(&request, 8 << 20)
        });
        assert_eq!(waits, [0, 0, 1, 2, 2]);
    }
}
