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
mod statement;
mod strangers;
mod suspension;
mod tolerance;
mod two_leaders;

pub use divergence::differing_members;
pub use no_majority::led_elsewhere;
pub use problem_words::ProblemKind;
pub use problems::{MemberProblem, member_problems};
pub use statement::{Statement, StatementKind, append_sentence};

use crate::api::cluster::{ClusterStatus, DiskState, MemberStatus, NodeStatus, Role};
use statement::Reader;

/// Time without contact after which a member counts as unreachable, in milliseconds.
pub const UNREACHABLE_AFTER_MS: u64 = 2_000;
/// How a stopped node becomes a new member without losing its unsent multi-master changes.
pub const HOW_TO_REJOIN: &str = "Run conclave reset on its data directory, which keeps the folder \
                                 `multi`, and start it with -join. If another machine now has its \
                                 name, reset it with a new --id.";
/// Share of the memory capacity from which the verdict warns, in percent.
const MEMORY_WARNING_PERCENT: u64 = 90;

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
    /// The case, most serious problem first.
    pub findings: Vec<Statement>,
    /// What still works; empty if nothing is wrong.
    pub works: String,
    /// The next steps; empty if nothing needs to be done.
    pub steps: Vec<Statement>,
    /// One line for each problem of a member, with what the other fields leave out.
    pub details: Vec<String>,
}

impl HealthVerdict {
    /// Creates a verdict without advice.
    #[must_use]
    pub fn new(kind: &'static str, tone: Tone, label: &str, finding: Statement) -> Self {
        let mut verdict = Self::blank(kind, tone, label);
        verdict.findings.push(finding);
        verdict
    }

    fn blank(kind: &'static str, tone: Tone, label: &str) -> Self {
        Self {
            kind,
            tone,
            label: label.to_owned(),
            findings: Vec::new(),
            works: String::new(),
            steps: Vec::new(),
            details: Vec::new(),
        }
    }

    /// Adds what still works, and the next step.
    #[must_use]
    pub fn advising(mut self, works: &str, step: Statement) -> Self {
        works.clone_into(&mut self.works);
        self.steps.push(step);
        self
    }

    /// Returns the findings as one text.
    #[must_use]
    pub fn headline(&self) -> String {
        statement::joined(&self.findings)
    }

    /// Returns the steps as one text.
    #[must_use]
    pub fn advice(&self) -> String {
        statement::joined(&self.steps)
    }

    /// Judges the cluster from one node's `status` and its view of the members. `direct` has the
    /// statuses that the caller got from other members without that node.
    #[must_use]
    pub fn of(status: &NodeStatus, cluster: &ClusterStatus, direct: &[&NodeStatus]) -> Self {
        Self::of_view(MemberViews::of(status, cluster), direct)
    }

    /// As [`Self::of`], in the dashboard's words.
    #[must_use]
    pub fn for_dashboard(
        status: &NodeStatus,
        cluster: &ClusterStatus,
        direct: &[&NodeStatus],
    ) -> Self {
        let mut members = MemberViews::of(status, cluster);
        members.reader = Reader::Dashboard;
        Self::of_view(members, direct)
    }

    fn of_view(members: MemberViews<'_>, direct: &[&NodeStatus]) -> Self {
        let problems = member_problems(members.status, members.cluster);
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
        let node = &members.status.node;
        if members.status.role == Role::Removed {
            let problem =
                Statement::problem(&format!("{node} is no longer a member of this cluster."));
            let rejoin = format!("To add this one again, stop it. {HOW_TO_REJOIN}");
            return Self::new("removed", Tone::Danger, "Removed", problem).advising(
                "Its data is no longer updated, and it refuses writes.",
                Statement::step("Use another node.").noting(&rejoin),
            );
        }
        if let Some(verdict) = members.two_leaders(direct).or_else(|| members.suspension()) {
            return verdict;
        }
        let mut verdict = members.availability(problems, direct);
        members.report_distrust(&mut verdict);
        members.with_divergence(verdict)
    }

    /// Returns what this verdict does not say yet about a problem.
    fn detail(&self, problem: &MemberProblem) -> Option<String> {
        if self.kind == "suspended" && problem.kind == ProblemKind::Suspended {
            return None;
        }
        let named = self.findings.iter().find_map(|it| match it.kind {
            StatementKind::Members(kind, id) if kind == problem.kind => Some(id),
            _ => None,
        });
        let mut detail = match named {
            // The finding has the strangers of one member only.
            Some(id) if problem.kind.is_stranger() && id == Some(problem.id) => return None,
            Some(_) if !problem.kind.is_stranger() => problem.particulars.clone()?,
            _ => problem.cause.clone(),
        };
        let remedy = StatementKind::Remedy(problem.kind);
        let is_advised = self.steps.iter().any(|it| it.kind == remedy);
        // Without a majority, the verdict's own advice says which nodes to start.
        let is_absence = problem.costs_a_vote && problem.kind <= ProblemKind::Rejoining;
        if !is_advised && !is_absence {
            append_sentence(&mut detail, &problem.advice);
        }
        Some(detail)
    }

    fn withdraw_healthy(&mut self) {
        for finding in &mut self.findings {
            if finding.kind == StatementKind::Healthy {
                (finding.kind, finding.lead_in) = (StatementKind::Aside, "");
            }
        }
    }

    /// Appends a problem that needs a person, but does not stop writes.
    fn warn(&mut self, label: &str, problem: Statement, step: Statement) {
        if self.steps.is_empty() {
            (self.kind, self.tone) = ("degraded", Tone::Warn);
            label.clone_into(&mut self.label);
            "Reads and writes work.".clone_into(&mut self.works);
        }
        self.withdraw_healthy();
        self.findings.push(problem);
        self.steps.push(step);
    }

    /// Appends the members that have one kind of problem.
    fn warn_of(&mut self, group: &[MemberProblem], reader: Reader) {
        let (first, is_alone) = (&group[0], group.len() == 1);
        let names: Vec<&str> = group.iter().map(|it| it.node.as_str()).collect();
        let mut words = first.kind.words_for(reader, &names);
        if is_alone {
            words.summary.kind = StatementKind::Members(first.kind, Some(first.id));
        }
        let summary = strangers::finding(first).unwrap_or(words.summary);
        self.warn(&words.label, summary, words.advice);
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
    reader: Reader,
}

impl<'a> MemberViews<'a> {
    const fn of(status: &'a NodeStatus, cluster: &'a ClusterStatus) -> Self {
        Self {
            status,
            cluster,
            reader: Reader::Terminal,
        }
    }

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
            let problem =
                Statement::problem(&format!("Writes are refused: no disk space on {names}."));
            let step = Statement::step(&format!(
                "Free disk space on {names}, or enlarge the volume."
            ));
            let verdict = HealthVerdict::new("disk-full", Tone::Danger, "Disk full", problem);
            return Some(verdict.advising("Reads work.", step));
        }
        let leader = self.leader().unwrap_or(self.status);
        if let Some(ms) = leader.commit_stalled_ms {
            let problem = Statement::problem(&format!(
                "No write has committed for {} s, although a majority responds.",
                ms / 1_000
            ));
            let step = "Run conclave doctor on the leader's machine, with the flags of that node.";
            let verdict = HealthVerdict::new("stalled", Tone::Danger, "Writes stalled", problem);
            return Some(
                verdict.advising(
                    "Stale reads and multi-master keys work.",
                    Statement::step(step)
                        .noting("A disk may hang, or the network may drop large packets."),
                ),
            );
        }
        if !leader.memory.full {
            return None;
        }
        let name = leader.memory.limited_by.as_ref().unwrap_or(&leader.node);
        let mut problem = Statement::problem(&format!(
            "Writes that add data are refused: the memory limit of {name} is reached."
        ));
        if let Some(folder) = &leader.memory.largest_folder {
            let prefix = folder.prefix.escape_debug();
            problem = problem.noting(&format!("The largest folder is `{prefix}`."));
        }
        let step = Statement::step(&format!("Delete keys, or raise -memory-limit on {name}."));
        let verdict = HealthVerdict::new("memory-full", Tone::Danger, "Memory full", problem);
        Some(verdict.advising("Reads, deletes and lock renewals work.", step))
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
        let mut verdict = HealthVerdict::blank("healthy", Tone::Calm, "");
        for group in groups().filter(costs_a_vote) {
            verdict.warn_of(group, self.reader);
        }
        self.add_failure_tolerance(problems, &mut verdict);
        for group in groups().filter(|it| !costs_a_vote(it)) {
            verdict.warn_of(group, self.reader);
        }
        let has = |kind| problems.iter().any(|it| it.kind == kind);
        if has(ProblemKind::CertificateExpired) || has(ProblemKind::CertificateNotYetValid) {
            "Clients that check the certificate cannot connect there."
                .clone_into(&mut verdict.works);
        } else if has(ProblemKind::DiskStalled) {
            "Reads and writes work on the other nodes.".clone_into(&mut verdict.works);
        }
        let memory = &self.leader().unwrap_or(self.status).memory;
        let used = (memory.used_bytes * 100).checked_div(memory.capacity_bytes.unwrap_or(0));
        if let Some(used @ MEMORY_WARNING_PERCENT..) = used {
            let problem = format!("Keys take {used}% of the memory that they may use.");
            verdict.warn(
                "Low memory",
                Statement::problem(&problem),
                Statement::step("Delete keys, or raise -memory-limit."),
            );
        }
        self.warn_of_settings(&mut verdict);
        if self.status.joint {
            let change = Statement::problem("A membership change is in progress.");
            verdict.findings.push(change);
        }
        verdict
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
