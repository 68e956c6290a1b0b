//! Checks whether a revision that a client names is part of this cluster's history.

use conclave_shared::ReadLevel;

use super::WatchStart;
use crate::node::{Node, ServiceError};

impl Node {
    /// Checks a stream's resume point. Returns false if only a quorum can decide, and there is none.
    ///
    /// # Errors
    ///
    /// The revision was compacted, was skipped by a restore, or is ahead of the cluster.
    pub(super) async fn check_resume_point(
        &self,
        since: Option<u64>,
        start: &WatchStart,
    ) -> Result<bool, ServiceError> {
        let (requested, oldest, current) = (start.resume_point, start.oldest, start.revision);
        if since.is_some() && requested.saturating_add(1) < oldest {
            return Err(ServiceError::RevisionGone {
                requested: requested + 1,
                oldest,
                current,
            });
        }
        if let Some(since) = since {
            self.refuse_skipped(since).await?;
        }
        match self.is_ahead_of_all(since).await {
            Some(true) => Err(ServiceError::RevisionAhead {
                requested,
                oldest,
                current,
            }),
            decided => Ok(decided.is_some()),
        }
    }

    /// Refuses a revision that a restore has skipped.
    pub(in crate::node) async fn refuse_skipped(&self, requested: u64) -> Result<(), ServiceError> {
        let published = self.0.consensus.published();
        match published.events().after_restore(requested).await {
            None => Ok(()),
            Some(oldest) => Err(ServiceError::RevisionSkipped {
                requested,
                oldest,
                current: published.position().revision,
            }),
        }
    }

    /// Returns whether a revision is ahead of the cluster, as after a restore with
    /// `--keep-revisions`. Waiting for such a revision would silently skip changes. `None` without
    /// a quorum.
    pub(super) async fn is_ahead_of_all(&self, since: Option<u64>) -> Option<bool> {
        let applied = self.0.consensus.published().position().applied_index;
        let Some(since) = since.filter(|since| *since > applied) else {
            return Some(false);
        };
        let newest = self.next_round(ReadLevel::Consistent).await;
        newest.ok().map(|newest| since > newest)
    }
}
