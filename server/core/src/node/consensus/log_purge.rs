//! Purges the log as far as [`LogRetention`] allows.

use std::sync::atomic::Ordering;

use conclave_shared::Role;

use super::log_retention::{LogReach, LogRetention};
use super::{Consensus, Facts};
use crate::raft::{NodeId, RaftOptions};

/// Factor by which the usual retention grows while a follower is catching up.
const CATCH_UP_FACTOR: u64 = 4;

/// The state of the task that purges the log.
#[derive(Debug)]
pub(in crate::node) struct LogPurger {
    consensus: Consensus,
    options: RaftOptions,
    near: LogReach,
    far: LogReach,
    /// The highest purge index that was passed to Raft.
    requested: u64,
}

impl LogPurger {
    pub(in crate::node) fn new(consensus: Consensus, options: RaftOptions) -> Self {
        let snapshot = consensus.progress().snapshot;
        Self {
            consensus,
            options,
            near: LogReach::since(snapshot),
            far: LogReach::since(snapshot),
            requested: 0,
        }
    }

    /// Purges what is not needed. `slowest_follower` is that of [`LogRetention`]. Call frequently.
    pub(in crate::node) async fn purge(&mut self, slowest_follower: Option<u64>) {
        let (facts, progress) = (self.consensus.facts(), self.consensus.progress());
        // Raft publishes the membership shortly after its start. Until then, no member would count.
        if facts.members.is_empty() {
            return;
        }
        let (near, far) = self.indexes_by_bytes();
        let (affordable_after, members) = self.members_to_keep_for(&facts, progress.committed);
        let retention = LogRetention {
            snapshot: progress.snapshot,
            keep_entries: self.options.snapshot_log_keep,
            near,
            far,
            slowest_follower,
            member_logs: members.iter().map(|(_, index)| *index).collect(),
            affordable_after,
            erased: self.consensus.erased_log.load(Ordering::Relaxed),
        };
        let (upto, erased) = (retention.purge_index(), retention.erased_upto());
        self.consensus
            .set_retention_limit(far.min(upto).max(erased));

        let purged = self.requested.max(progress.purged);
        if upto <= purged {
            return;
        }
        self.requested = upto;
        for (id, index) in members {
            if facts.role == Role::Leader && (purged.max(erased)..upto).contains(&index) {
                tracing::warn!(
                    "`{}` lacks more of the log than -history-bytes and this node's disk space allow. \
                     That member will catch up from a snapshot, and start a new history",
                    facts.name_of(id)
                );
            }
        }
        if let Err(error) = self.consensus.purge_log(upto).await {
            tracing::debug!(%error, "raft has stopped");
        }
    }

    /// Returns `near` and `far` of [`LogRetention`].
    fn indexes_by_bytes(&mut self) -> (u64, u64) {
        let published = self.consensus.published();
        let (index, applied) = (
            published.position().applied_index,
            published.applied_bytes(),
        );
        let (_, snapshot_bytes) = published.snapshot_backlog();
        let keep = self.options.snapshot_log_bytes.max(snapshot_bytes);
        let extra_log = self.consensus.extra_log.as_deref();
        let leaving = |samples: &mut LogReach, bytes| {
            // The samples begin with this process, so they miss an extra log from before a restart.
            let by_files = extra_log.map_or(0, |it| it.before_newest(bytes));
            samples.note(index, applied, bytes).max(by_files)
        };
        (
            leaving(&mut self.near, keep),
            leaving(&mut self.far, CATCH_UP_FACTOR * keep),
        )
    }

    /// Returns `affordable_after` of [`LogRetention`], and how far each other member has the log.
    fn members_to_keep_for(&self, facts: &Facts, committed: u64) -> (u64, Vec<(NodeId, u64)>) {
        let (consensus, own) = (&self.consensus, self.consensus.id());
        // A read replica never leads, so no member gets entries from it.
        let may_lead = !consensus.is_read_replica(own);
        let Some(extra_log) = consensus.extra_log.as_deref().filter(|_| may_lead) else {
            return (0, Vec::new());
        };
        let (affordable_after, followers) = (extra_log.affordable_after(), consensus.followers());
        let others = Vec::from_iter(facts.members.keys().copied().filter(|id| *id != own));
        let mut logs = consensus.member_logs.lock();
        for follower in followers {
            logs.note_match(follower.id, follower.match_index, committed);
        }
        (affordable_after, logs.of(&others, affordable_after))
    }
}
