//! Lists each member's problems. The verdict, `conclave status` and the dashboard all show this list.

use super::{MemberViews, ProblemKind, append_sentence, is_cut_off};
use crate::address::is_loopback;
use crate::api::cause::Cause;
use crate::api::cluster::{ClusterStatus, DiskState, HealingStatus, MemberStatus, NodeStatus};

/// Time after which unsent multi-master changes are a problem, in milliseconds.
const MAX_UNSENT_AGE_MS: u64 = 60_000;
/// Largest difference of clocks that is not reported, in milliseconds. It exceeds the time of one poll.
const MAX_SKEW_MS: u64 = 2_000;
const HOUR_MS: u64 = 60 * 60_000;
const DAY_MS: u64 = 24 * HOUR_MS;
/// A certificate expires soon if less than this time and less than a sixth of its lifetime remain.
/// The share keeps a short-lived certificate that is renewed in time from being a problem.
const EXPIRES_SOON_MS: u64 = 14 * DAY_MS;

/// One problem of one member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberProblem {
    /// Raft id of the member.
    pub id: u64,
    pub node: String,
    pub kind: ProblemKind,
    /// What is wrong, and why.
    pub cause: String,
    /// The next step; empty if no person is needed.
    pub advice: String,
    /// True if the member is a voter that cannot help to commit writes.
    pub costs_a_vote: bool,
    /// What is known beyond the summary of the kind.
    pub(super) particulars: Option<String>,
    /// What a stranger can do; empty for other problems.
    pub(super) threat: String,
}

/// Returns the problems of all members, by kind and name. `status` is that of the node whose view
/// `cluster` is.
#[must_use]
pub fn member_problems(status: &NodeStatus, cluster: &ClusterStatus) -> Vec<MemberProblem> {
    let views = MemberViews::of(status, cluster);
    let mut problems: Vec<MemberProblem> = Vec::new();
    for member in &cluster.members {
        let node = &member.address.node;
        for (kind, particulars) in views.problems_of(member) {
            let (words, threat) = (kind.words(&[node]), views.threat(member, kind));
            let mut cause = particulars.clone().unwrap_or_default();
            // For these two kinds, the particulars say only that the member is unreachable.
            if cause.is_empty() || matches!(kind, ProblemKind::LostData | ProblemKind::OtherCluster)
            {
                append_sentence(&mut cause, &words.summary.whole());
            }
            append_sentence(&mut cause, &threat);
            let problem = MemberProblem {
                id: member.address.id,
                node: node.clone(),
                kind,
                cause,
                advice: words.advice.whole(),
                costs_a_vote: member.address.voter && views.cannot_commit(member, kind),
                particulars,
                threat,
            };
            let at = problems.partition_point(|it| (it.kind, &it.node) < (kind, node));
            problems.insert(at, problem);
        }
    }
    problems
}

/// A kind of problem, and its particulars if there is more to say than the kind's summary.
type Finding = (ProblemKind, Option<String>);

impl<'a> MemberViews<'a> {
    fn problems_of(self, member: &'a MemberStatus) -> Vec<Finding> {
        let mut found = Vec::new();
        if self.has_diverged(member) {
            found.push((ProblemKind::Diverged, None));
        }
        let mut members = self.cluster.members.iter();
        if is_loopback(&member.address.raft) && members.any(|it| !is_loopback(&it.address.raft)) {
            found.push((ProblemKind::LoopbackRaft, None));
        }
        match self.status_of(member) {
            None => found.push(self.absence(member)),
            Some(status) => {
                found.extend(
                    self.replication_problem(member, status)
                        .map(|kind| (kind, None)),
                );
                own_problems(status, &mut found);
                if member.address.voter && status.non_voter {
                    found.push((ProblemKind::StillVoter, None));
                }
                found.extend(self.clock_problem(member));
            }
        }
        let of_strangers = [self.claim_problem(member), self.name_problem(member)];
        for (kind, cause) in of_strangers.into_iter().flatten() {
            found.push((kind, Some(cause)));
        }
        found
    }

    /// Says why a member has given no status.
    fn absence(self, member: &'a MemberStatus) -> Finding {
        let node = &member.address.node;
        let error = member.error.as_ref();
        let mut particulars = error.map(|error| format!("{node} is unreachable: {error}."));
        // The leader still reaches the member, so only one link is broken.
        if self.is_up(member) {
            let own = &self.status.node;
            let text = particulars.unwrap_or_else(|| format!("{own} gets no status from {node}."));
            return (ProblemKind::OneLink, Some(text));
        }
        if self.has_successor(member) {
            return (ProblemKind::Rejoining, None);
        }
        if let (Some(text), Some(Cause::NoResponse)) = (&mut particulars, member.cause) {
            append_sentence(text, "It may be cut off, frozen or powered off.");
        }
        let kind = match member.cause {
            Some(Cause::Healing | Cause::Joining) => ProblemKind::LostData,
            Some(Cause::OtherSecret) => ProblemKind::OtherSecret,
            Some(Cause::TooOld) => ProblemKind::TooOld,
            Some(Cause::OtherCluster) => ProblemKind::OtherCluster,
            _ if member.address.voter => ProblemKind::VoterDown,
            _ if member.read_replica => ProblemKind::ReplicaDown,
            _ => ProblemKind::LearnerDown,
        };
        (kind, particulars)
    }

    /// Returns true if a later id of the member's name is up.
    fn has_successor(self, member: &MemberStatus) -> bool {
        let old = &member.address;
        let mut members = self.cluster.members.iter();
        members.any(|it| it.address.node == old.node && it.address.id > old.id && self.is_up(it))
    }

    /// Returns the first reason why a member that responds does not follow the log.
    fn replication_problem(
        self,
        member: &MemberStatus,
        status: &NodeStatus,
    ) -> Option<ProblemKind> {
        if status.disk_stalled_ms.is_some() {
            return Some(ProblemKind::DiskStalled);
        }
        // A learner may take long to get its data. A voter is needed meanwhile.
        if status.awaiting_data && !(member.address.voter && status.behind) {
            return Some(ProblemKind::AwaitingData);
        }
        // Without a leader all members fall behind, and the verdict names that cause.
        if !status.behind || is_cut_off(self.status) || has_full_disk(status) {
            return None;
        }
        Some(if is_cut_off(status) {
            ProblemKind::CutOff
        } else {
            ProblemKind::Behind
        })
    }

    fn cannot_commit(self, member: &'a MemberStatus, kind: ProblemKind) -> bool {
        match kind {
            ProblemKind::DiskStalled | ProblemKind::CutOff | ProblemKind::Behind => true,
            // A follower that is only low on space still takes entries.
            ProblemKind::DiskFull => self.status_of(member).is_some_and(has_full_disk),
            ProblemKind::Diverged
            | ProblemKind::LoopbackRaft
            | ProblemKind::Claimed
            | ProblemKind::NameWanted => false,
            _ => !self.is_up(member),
        }
    }

    /// Compares with the median clock, or with the serving node's if there are fewer than three. All
    /// clocks come from one poll.
    fn clock_problem(self, member: &MemberStatus) -> Option<Finding> {
        let polled = || self.cluster.members.iter().flat_map(|it| &it.status);
        let mut clocks: Vec<u64> = Vec::new();
        for status in polled() {
            let at = clocks.partition_point(|other| *other < status.now_ms);
            clocks.insert(at, status.now_ms);
        }
        let reference = match clocks.len() {
            3.. => clocks[clocks.len() / 2],
            _ => polled().find(|it| it.id == self.status.id)?.now_ms,
        };
        let own = member.status.as_ref()?.now_ms;
        if own.abs_diff(reference) <= MAX_SKEW_MS {
            return None;
        }
        let side = if own > reference {
            "ahead of"
        } else {
            "behind"
        };
        let (node, seconds) = (&member.address.node, own.abs_diff(reference) / 1_000);
        let cause = format!("The clock of {node} is {seconds} s {side} the others.");
        Some((ProblemKind::Clock, Some(cause)))
    }
}

fn has_full_disk(status: &NodeStatus) -> bool {
    status.disk.is_some_and(|it| it.state == DiskState::Full)
}

/// Adds the problems that a member reports of itself.
fn own_problems(status: &NodeStatus, found: &mut Vec<Finding>) {
    let node = &status.node;
    if let Some(reason) = &status.suspended {
        let cause = format!("{node} is suspended: {reason}.");
        found.push((ProblemKind::Suspended, Some(cause)));
    }
    if status.disk.is_some_and(|it| it.state != DiskState::Ok) {
        found.push((ProblemKind::DiskFull, None));
    }
    if let Some(multi) = &status.multi {
        if multi.state == "closed" {
            let cause = |reason| format!("The multi-master files of {node} are closed: {reason}.");
            found.push((ProblemKind::MultiClosed, multi.reason.as_ref().map(cause)));
        } else if multi.unsent_ms >= MAX_UNSENT_AGE_MS {
            found.push((ProblemKind::MultiUnsent, None));
        }
    }
    found.extend(status.healed.as_ref().map(|it| healing(node, it)));
    if let Some(error) = &status.certificate_error {
        let cause = format!("{node} does not use the files of -tls-cert: {error}.");
        found.push((ProblemKind::Certificate, Some(cause)));
    }
    found.extend(certificate_problem(status));
    if let Some(login) = status.login.as_ref().filter(|it| !it.problems.is_empty()) {
        let cause = format!("Log-ins at {node} can fail: {}.", login.problems.join("; "));
        found.push((ProblemKind::LoginFailing, Some(cause)));
    }
    if let Some(backup) = &status.backup {
        if let Some(error) = &backup.error {
            let cause = format!("The backups of {node} are failing: {error}.");
            found.push((ProblemKind::BackupFailing, Some(cause)));
        } else if backup.overdue {
            found.push((ProblemKind::BackupOverdue, None));
        }
    }
}

/// Judges the certificate that the member's clients see, by the member's clock.
fn certificate_problem(status: &NodeStatus) -> Option<Finding> {
    let validity = status.certificate?;
    if status.now_ms < validity.not_before_ms {
        return Some((ProblemKind::CertificateNotYetValid, None));
    }
    let Some(left_ms) = validity.not_after_ms.checked_sub(status.now_ms) else {
        return Some((ProblemKind::CertificateExpired, None));
    };
    let lifetime_ms = validity.not_after_ms - validity.not_before_ms;
    if left_ms >= EXPIRES_SOON_MS.min(lifetime_ms / 6) {
        return None;
    }
    let period = match left_ms.div_ceil(HOUR_MS) {
        0 | 1 => "an hour".to_owned(),
        hours @ 2..=48 => format!("{hours} hours"),
        _ => format!("{} days", left_ms.div_ceil(DAY_MS)),
    };
    let cause = format!(
        "The certificate of {} expires within {period}.",
        status.node
    );
    Some((ProblemKind::CertificateExpiring, Some(cause)))
}

fn healing(node: &str, healed: &HealingStatus) -> Finding {
    let kind = if healed.ahead {
        ProblemKind::HealedAhead
    } else {
        ProblemKind::Healed
    };
    let files = match &healed.advice {
        Some(advice) => advice.clone(),
        None => format!("The old files are in `{}`", healed.folder),
    };
    let reason = &healed.reason;
    let cause = format!("{node} has healed from its peers: {reason}. {files}.");
    (kind, Some(cause))
}
