//! The verdict on members that respond while their disks hang.

use super::{HealthVerdict, MemberViews, Tone, is_confirmed_leader, is_cut_off, listed};
use crate::api::cluster::{MemberStatus, NodeStatus};

const LABEL: &str = "Disk stalled";

impl<'a> MemberViews<'a> {
    fn is_stalled(self, member: &'a MemberStatus) -> bool {
        let status = self.status_of(member);
        status.is_some_and(|it| it.disk_stalled_ms.is_some())
    }

    /// The number of voters that are up and can sync their logs.
    pub(super) fn voters_syncing(self) -> usize {
        self.names(&|it| it.address.voter && self.is_up(it) && !self.is_stalled(it))
            .len()
    }

    /// The problem and the advice, if any disk is stalled.
    fn stalled_disks(self) -> Option<(String, String)> {
        let stalled = self.names(&|member| self.is_stalled(member));
        let names = listed(&stalled, "and");
        let problem = match stalled.len() {
            0 => return None,
            1 => format!("The disk of {names} is stalled."),
            _ => format!("The disks of {names} are stalled."),
        };
        let advice = format!("Check the volume and the kernel log on {names}.");
        Some((problem, advice))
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
        let (problem, advice) = self.stalled_disks()?;
        let effect = if self.voters_syncing() < self.majority() {
            "No majority can store writes."
        } else if self.has_syncing_leader() {
            return None;
        } else {
            "Writes may wait for a new leader."
        };
        let headline = format!("{problem} {effect}");
        let verdict = HealthVerdict::new("disk-stalled", Tone::Danger, LABEL, headline);
        Some(verdict.advising("Stale reads work.", &advice))
    }

    /// Adds stalled disks to the verdict on a cluster that takes writes.
    pub(super) fn warn_of_stalled_disks(self, verdict: &mut HealthVerdict) {
        let Some((mut problem, advice)) = self.stalled_disks() else {
            return;
        };
        let mut members = self.cluster.members.iter();
        if verdict.kind == "healthy" && members.any(|it| !it.read_replica && self.is_stalled(it)) {
            verdict.headline.clear();
            if self.voters_syncing() == self.majority() {
                problem += " One more failure stops all writes.";
            }
        }
        verdict.warn(LABEL, &problem, &advice);
        "Reads and writes work on the other nodes.".clone_into(&mut verdict.works);
    }
}
