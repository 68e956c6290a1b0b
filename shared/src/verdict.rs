//! The verdict on a cluster: whether it works, what still works if not, and what to do.
//!
//! The verdict is one node's view. A node that is cut off looks like a lost majority, unless the
//! caller also reaches the other members directly.

mod divergence;
mod no_majority;
mod problem_words;
mod problems;
mod secrets;
mod settings;
mod stalled_disks;
mod strangers;
mod two_leaders;

pub use divergence::differing_members;
pub use problem_words::ProblemKind;
pub use problems::{HEALING, MemberProblem, member_problems};

use crate::api::cluster::{ClusterStatus, DiskState, MemberStatus, NodeStatus, Role};

/// Time without contact after which a member counts as unreachable, in milliseconds.
pub const UNREACHABLE_AFTER_MS: u64 = 2_000;
/// How a stopped node becomes a new member without losing its unsent multi-master changes.
pub const HOW_TO_REJOIN: &str = "Run conclave reset on its data directory, which keeps the folder \
                                 `multi`, and start it with -join. If another machine now has its \
                                 name, reset it with a new --id.";
/// Share of the memory capacity from which the verdict warns, in percent.
const MEMORY_WARNING: u64 = 90;

/// How serious a verdict is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Tone {
    Calm,
    Warn,
    Danger,
}

impl Tone {
    /// Returns the name in lower case.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Calm => "calm",
            Self::Warn => "warn",
            Self::Danger => "danger",
        }
    }
}

/// The state of a cluster in words.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HealthVerdict {
    /// A stable name of the case, such as `healthy` or `no-quorum`.
    pub kind: &'static str,
    pub tone: Tone,
    /// The case in two or three words.
    pub label: String,
    /// The case in one or two sentences.
    pub headline: String,
    /// What still works; empty if nothing is wrong.
    pub works: String,
    /// The next step; empty if nothing needs to be done.
    pub advice: String,
    /// One line for each problem of a member, with what the other fields leave out.
    pub details: Vec<String>,
}

impl HealthVerdict {
    /// Creates a verdict without advice.
    #[must_use]
    pub fn new(kind: &'static str, tone: Tone, label: &str, headline: String) -> Self {
        Self {
            kind,
            tone,
            label: label.to_owned(),
            headline,
            works: String::new(),
            advice: String::new(),
            details: Vec::new(),
        }
    }

    /// Adds what still works, and the next step.
    #[must_use]
    pub fn advising(mut self, works: &str, advice: &str) -> Self {
        works.clone_into(&mut self.works);
        advice.clone_into(&mut self.advice);
        self
    }

    /// Judges the cluster from one node's `status` and its view of the members. `direct` has the
    /// statuses that the caller got from other members without that node.
    #[must_use]
    pub fn of(status: &NodeStatus, cluster: &ClusterStatus, direct: &[&NodeStatus]) -> Self {
        let problems = member_problems(status, cluster);
        let members = MemberViews { status, cluster };
        let mut verdict = Self::of_members(members, &problems, direct);
        verdict.details = problems
            .iter()
            .filter_map(|it| verdict.detail(it))
            .collect();
        verdict
    }

    fn of_members(
        members: MemberViews<'_>,
        problems: &[MemberProblem],
        direct: &[&NodeStatus],
    ) -> Self {
        let status = members.status;
        let node = &status.node;
        if status.role == Role::Removed {
            let headline = format!("{node} is no longer a member of this cluster.");
            return Self::new("removed", Tone::Danger, "Removed", headline).advising(
                "Its data is no longer updated, and it refuses writes.",
                &format!("Use another node. To add this one again, stop it. {HOW_TO_REJOIN}"),
            );
        }
        if let Some(verdict) = members.two_leaders(direct) {
            return verdict;
        }
        if let Some(reason) = &status.suspended {
            let headline = format!("{node} is suspended, and serves no keys or locks.");
            return Self::new("suspended", Tone::Danger, "Suspended", headline).advising(
                "Status, backups and joins work.",
                &format!("The reason: {reason}"),
            );
        }
        let mut verdict = members.availability(problems, direct);
        members.report_distrust(&mut verdict);
        members.with_divergence(verdict)
    }

    /// Returns what this verdict does not say yet about a problem.
    fn detail(&self, problem: &MemberProblem) -> Option<String> {
        let summary = problem.kind.words(&[&problem.node]).summary;
        // The verdict on a cluster that takes writes has every summary and all advice.
        let is_summarised = self.kind == "degraded" && !problem.advice.is_empty();
        let is_said = self.headline.contains(&problem.cause)
            || self.kind == "suspended" && problem.kind == ProblemKind::Suspended;
        if is_said || is_summarised && problem.cause == summary {
            return None;
        }
        // Without a majority, the verdict's own advice says which nodes to start.
        let is_absence = problem.costs_a_vote && problem.kind <= ProblemKind::Rejoining;
        if is_summarised {
            return Some(
                problem
                    .cause
                    .trim_end_matches(&summary)
                    .trim_end()
                    .to_owned(),
            );
        }
        if is_absence || self.advice.contains(&problem.advice) {
            return Some(problem.cause.clone());
        }
        Some(format!("{} {}", problem.cause, problem.advice))
    }

    fn withdraw_healthy(&mut self) {
        if let Some(rest) = self.headline.strip_prefix("Healthy: ") {
            self.headline = rest.to_owned();
        }
    }

    /// Appends a problem that needs a person, but does not stop writes.
    fn warn(&mut self, label: &str, problem: &str, advice: &str) {
        if self.advice.is_empty() {
            (self.kind, self.tone) = ("degraded", Tone::Warn);
            label.clone_into(&mut self.label);
            "Reads and writes work.".clone_into(&mut self.works);
        }
        self.withdraw_healthy();
        self.headline = format!("{} {problem}", self.headline).trim().to_owned();
        self.advice = format!("{} {advice}", self.advice).trim().to_owned();
    }

    /// Appends the members that have one kind of problem.
    fn warn_of(&mut self, group: &[MemberProblem]) {
        let names: Vec<&str> = group.iter().map(|it| it.node.as_str()).collect();
        let words = group[0].kind.words(&names);
        let summary = strangers::headline(&group[0]).unwrap_or(&words.summary);
        self.warn(&words.label, summary, &words.advice);
    }
}

/// Returns true for a leader that a majority has acknowledged recently, or that is the only voter.
#[must_use]
pub fn is_confirmed_leader(status: &NodeStatus) -> bool {
    let voters = status.members.iter().filter(|member| member.voter).count();
    status.role == Role::Leader && (voters <= 1 || status.has_quorum())
}

/// Returns true for a member that has no leader, has lost contact with it, or leads unconfirmed.
#[must_use]
pub fn is_cut_off(status: &NodeStatus) -> bool {
    match (status.role, &status.leader) {
        (Role::Removed, _) => false,
        (Role::Leader, _) => !is_confirmed_leader(status),
        (_, None) => true,
        (_, Some(_)) => status.leader_contact_age_ms > Some(UNREACHABLE_AFTER_MS),
    }
}

/// One node's status, and its view of all members.
#[derive(Clone, Copy)]
struct MemberViews<'a> {
    status: &'a NodeStatus,
    cluster: &'a ClusterStatus,
}

impl<'a> MemberViews<'a> {
    fn voters(self) -> usize {
        let members = self.cluster.members.iter();
        members.filter(|member| member.address.voter).count()
    }

    fn majority(self) -> usize {
        crate::majority::size(self.voters())
    }

    fn voters_up(self) -> usize {
        self.names(&|it| it.address.voter && self.is_up(it)).len()
    }

    /// The statuses of the voters that responded.
    fn statuses(self) -> impl Iterator<Item = &'a NodeStatus> {
        let voters = self.cluster.members.iter().filter(|it| it.address.voter);
        voters.filter_map(move |member| self.status_of(member))
    }

    /// The status of a member, if it responded.
    fn status_of(self, member: &'a MemberStatus) -> Option<&'a NodeStatus> {
        if member.address.id == self.status.id {
            return Some(self.status);
        }
        member.status.as_ref()
    }

    fn leader(self) -> Option<&'a NodeStatus> {
        let name = self.status.known_leader()?;
        let mut statuses = self.statuses();
        statuses.find(|other| other.node == name && other.role == Role::Leader)
    }

    /// The sorted names of the members that meet a condition.
    fn names(self, condition: &dyn Fn(&'a MemberStatus) -> bool) -> Vec<&'a str> {
        let mut names: Vec<&str> = Vec::new();
        for member in &self.cluster.members {
            if condition(member) {
                let name = member.address.node.as_str();
                names.insert(names.partition_point(|other| *other < name), name);
            }
        }
        names
    }

    /// Returns true if the node or its leader reaches the member.
    fn is_up(self, member: &MemberStatus) -> bool {
        let address = &member.address;
        let mut followers = self.leader().into_iter().flat_map(|it| &it.followers);
        let is_recent = |age: u64| age <= UNREACHABLE_AFTER_MS;
        member.reachable
            || address.id == self.status.id
            || followers.any(|it| it.is_of(address) && it.last_ack_ms.is_some_and(is_recent))
    }

    /// The verdict on which requests the cluster serves.
    fn availability(self, problems: &[MemberProblem], direct: &[&NodeStatus]) -> HealthVerdict {
        if self.voters_up() < self.majority() {
            return self.without_majority(problems, direct);
        }
        if let Some(verdict) = self.blocked_by_disks() {
            return verdict;
        }
        if !is_cut_off(self.status) {
            return self.refusal().unwrap_or_else(|| self.working(problems));
        }
        // A node cannot follow a new leader until its disk has synced the new term.
        if self.status.disk_stalled_ms.is_some() {
            return self.working(problems);
        }
        self.without_majority(problems, direct)
    }

    /// The names of the voters whose disk is in one of these states.
    fn disks(self, states: &[DiskState]) -> Vec<&'a str> {
        let has = |it: &NodeStatus| it.disk.is_some_and(|disk| states.contains(&disk.state));
        self.names(&|it| it.address.voter && self.status_of(it).is_some_and(has))
    }

    /// The verdict on a cluster that has a majority and still takes no writes.
    fn refusal(self) -> Option<HealthVerdict> {
        let low = self.disks(&[DiskState::Low, DiskState::Full]);
        let leads = |name: &&str| self.status.leader.as_deref() == Some(name);
        let spare = self.voters() - self.majority();
        if low.iter().any(leads) || self.disks(&[DiskState::Full]).len() > spare {
            let names = listed(&low, "and");
            let headline = format!("Writes are refused: no disk space on {names}.");
            let advice = format!("Free disk space on {names}, or enlarge the volume.");
            let verdict = HealthVerdict::new("disk-full", Tone::Danger, "Disk full", headline);
            return Some(verdict.advising("Reads work.", &advice));
        }
        let leader = self.leader().unwrap_or(self.status);
        if let Some(ms) = leader.commit_stalled_ms {
            let headline = format!(
                "No write has committed for {} s, although a majority responds.",
                ms / 1_000
            );
            let verdict = HealthVerdict::new("stalled", Tone::Danger, "Writes stalled", headline);
            return Some(verdict.advising(
                "Stale reads and multi-master keys work.",
                "Run conclave doctor on the leader's machine, with the flags of that node. A disk \
                 may hang, or the network may drop large packets.",
            ));
        }
        let memory = leader.memory.as_ref().filter(|memory| memory.full)?;
        let name = memory.limited_by.as_ref().unwrap_or(&leader.node);
        let headline =
            format!("Writes that add data are refused: the memory limit of {name} is reached.");
        let advice = format!("Delete keys, or raise -memory-limit on {name}.");
        let verdict = HealthVerdict::new("memory-full", Tone::Danger, "Memory full", headline);
        Some(verdict.advising("Reads, deletes and lock renewals work.", &advice))
    }

    /// The verdict on a cluster that takes writes: first the problems that cost a vote, then how
    /// many more voters may fail, then the other problems.
    fn working(self, problems: &[MemberProblem]) -> HealthVerdict {
        let groups = || {
            let groups = problems.chunk_by(|one, other| one.kind == other.kind);
            // `with_divergence` reports members whose data differs.
            groups.filter(|it| !it[0].advice.is_empty() && it[0].kind != ProblemKind::Diverged)
        };
        let costs_a_vote = |group: &&[MemberProblem]| group.iter().any(|it| it.costs_a_vote);
        let mut verdict = HealthVerdict::new("healthy", Tone::Calm, "", String::new());
        for group in groups().filter(costs_a_vote) {
            verdict.warn_of(group);
        }
        self.add_failure_tolerance(problems, &mut verdict);
        for group in groups().filter(|it| !costs_a_vote(it)) {
            verdict.warn_of(group);
        }
        let has = |kind| problems.iter().any(|it| it.kind == kind);
        if has(ProblemKind::CertificateExpired) || has(ProblemKind::CertificateNotYetValid) {
            "Clients that check the certificate cannot connect there."
                .clone_into(&mut verdict.works);
        } else if has(ProblemKind::DiskStalled) {
            "Reads and writes work on the other nodes.".clone_into(&mut verdict.works);
        }
        let memory = self.leader().unwrap_or(self.status).memory.as_ref();
        let used = memory.and_then(|it| (it.used_bytes * 100).checked_div(it.capacity_bytes?));
        if let Some(used @ MEMORY_WARNING..) = used {
            let problem = format!("Keys take {used}% of the memory that they may use.");
            verdict.warn(
                "Low memory",
                &problem,
                "Delete keys, or raise -memory-limit.",
            );
        }
        self.warn_of_settings(&mut verdict);
        if self.status.joint {
            verdict.headline += " A membership change is in progress.";
        }
        verdict
    }

    fn add_failure_tolerance(self, problems: &[MemberProblem], verdict: &mut HealthVerdict) {
        let is_out = |id| problems.iter().any(|it| it.id == id && it.costs_a_vote);
        let able = self.names(&|it| it.address.voter && !is_out(it.address.id));
        let (all, spare) = (self.voters(), able.len().saturating_sub(self.majority()));
        let up = format!("{} of {all} voters up", self.voters_up());
        if able.len() < all {
            verdict.headline += &match spare {
                _ if able.len() < self.majority() => " Writes may be slow or fail.".to_owned(),
                0 => " One more failure stops all writes.".to_owned(),
                _ => format!(" {up}, {spare} more may fail."),
            };
            return;
        }
        let (tone, label, headline) = match (self.cluster.members.len(), all, spare) {
            (1, ..) => (
                Tone::Calm,
                "Single node",
                "Single node: no replicas yet.".into(),
            ),
            (_, 1, _) => (
                Tone::Calm,
                "Single voter",
                "Single voter: writes stop if it fails.".into(),
            ),
            (.., 0) => (
                Tone::Warn,
                "No spare voter",
                format!("{up}. One failure stops all writes."),
            ),
            _ => (
                Tone::Calm,
                "Healthy",
                format!("Healthy: {up}, {spare} may fail."),
            ),
        };
        *verdict = HealthVerdict::new("healthy", tone, label, headline);
    }
}

/// Joins names as in a sentence: `a, b or c`.
fn listed(names: &[&str], last_word: &str) -> String {
    match names {
        [] => String::new(),
        [only] => (*only).to_owned(),
        [most @ .., last] => format!("{} {last_word} {last}", most.join(", ")),
    }
}

#[cfg(test)]
mod problem_tests;
#[cfg(test)]
mod tests;
