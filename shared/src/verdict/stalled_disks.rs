//! The verdict on members that respond while their disks hang.

use super::{HealthVerdict, MemberViews, ProblemKind, Tone, is_confirmed_leader, is_cut_off};
use crate::api::cluster::{MemberStatus, NodeStatus};

impl<'a> MemberViews<'a> {
    fn is_stalled(self, member: &'a MemberStatus) -> bool {
        let status = self.status_of(member);
        status.is_some_and(|it| it.disk_stalled_ms.is_some())
    }

    /// The number of voters that are up and can sync their logs.
    fn voters_syncing(self) -> usize {
        self.names(&|it| it.address.voter && self.is_up(it) && !self.is_stalled(it))
            .len()
    }

    fn has_syncing_leader(self) -> bool {
        let syncs = |status: &NodeStatus| status.disk_stalled_ms.is_none();
        let follows_one = !is_cut_off(self.status) && self.leader().is_none_or(syncs);
        follows_one
            || self
                .statuses()
                .any(|it| is_confirmed_leader(it) && syncs(it))
    }

    /// The verdict if a disk is stalled, and either no majority or no leader can sync.
    pub(super) fn blocked_by_disks(self) -> Option<HealthVerdict> {
        let mut members = self.cluster.members.iter();
        members.find(|it| !it.read_replica && self.is_stalled(it))?;
        let effect = if self.voters_syncing() < self.majority() {
            "No majority can store writes."
        } else if self.has_syncing_leader() {
            return None;
        } else {
            "Writes may wait for a new leader."
        };
        let words = ProblemKind::DiskStalled.words(&self.names(&|it| self.is_stalled(it)));
        let problem = words.summary.noting(effect);
        let verdict = HealthVerdict::new("disk-stalled", Tone::Danger, &words.label, problem);
        Some(verdict.advising("Stale reads work.", words.advice))
    }
}
