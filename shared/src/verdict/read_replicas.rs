//! The verdict on read replicas. Their problems are reported, but never endanger the quorum.

use super::{HOW_TO_REJOIN, HealthVerdict, MemberViews, listed};
use crate::api::cluster::{DiskState, MemberStatus};

impl<'a> MemberViews<'a> {
    /// Adds the read replicas to the verdict on a cluster that takes writes.
    pub(super) fn report_read_replicas(self, verdict: &mut HealthVerdict) {
        let down = self.names(&|it| it.read_replica && !self.is_up(it));
        if !down.is_empty() {
            let names = listed(&down, "and");
            let problem = match down.len() {
                1 => format!("Read replica {names} is unreachable."),
                _ => format!("Read replicas {names} are unreachable."),
            };
            let advice = format!("Start or remove {names}.");
            verdict.warn("Replica down", &problem, &advice);
        }
        let full = listed(&self.names(&|it| self.is_full_replica(it)), "and");
        if !full.is_empty() {
            let advice = format!("Free disk space on {full}.");
            verdict.warn("Disk full", &format!("No disk space on {full}."), &advice);
        }
        let has_flag = |it| self.status_of(it).is_some_and(|status| status.non_voter);
        for name in self.names(&|it| it.address.voter && has_flag(it)) {
            let problem = format!("{name} runs with -non-voter, but is still a voter.");
            let advice =
                format!("To make {name} a read replica, remove it and stop it. {HOW_TO_REJOIN}");
            verdict.warn("Still a voter", &problem, &advice);
        }
    }

    fn is_full_replica(self, member: &'a MemberStatus) -> bool {
        let disk = self.status_of(member).and_then(|it| it.disk);
        member.read_replica && disk.is_some_and(|disk| disk.state != DiskState::Ok)
    }
}
