//! The verdict on a cluster: whether it works, what still works if not, and what to do.
//!
//! The verdict is one node's view. A node that is cut off looks like a lost majority, unless the
//! caller also reaches the other members directly.

mod divergence;
mod read_replicas;
mod secrets;
mod settings;
mod stalled_disks;
mod two_leaders;

pub use divergence::differing_members;

use crate::api::cluster::{ClusterStatus, DiskState, MemberStatus, NodeStatus, Role};

/// Time without contact after which a member counts as unreachable, in milliseconds.
pub const UNREACHABLE_AFTER_MS: u64 = 2_000;
/// How a stopped node becomes a new member without losing its unsent multi-master changes.
pub const HOW_TO_REJOIN: &str = "Run conclave reset on its data directory, which keeps the folder \
                                 `multi`, and start it with -join.";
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
        let node = &status.node;
        if status.role == Role::Removed {
            let headline = format!("{node} is no longer a member of this cluster.");
            return Self::new("removed", Tone::Danger, "Removed", headline).advising(
                "Its data is no longer updated, and it refuses writes.",
                &format!("Use another node. To add this one again, stop it. {HOW_TO_REJOIN}"),
            );
        }
        let members = MemberViews { status, cluster };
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
        let mut verdict = members.availability(direct);
        members.report_distrust(&mut verdict);
        members.warn_of_stored_secrets(&mut verdict);
        members.with_divergence(verdict)
    }

    fn withdraw_healthy(&mut self) {
        if let Some(rest) = self.headline.strip_prefix("Healthy: ") {
            self.headline = rest.to_owned();
        }
    }

    /// Appends a problem that does not stop writes.
    fn warn(&mut self, label: &str, problem: &str, advice: &str) {
        if self.advice.is_empty() {
            (self.kind, self.tone) = ("degraded", Tone::Warn);
            label.clone_into(&mut self.label);
            "Reads and writes work.".clone_into(&mut self.works);
        }
        self.headline = format!("{} {problem}", self.headline).trim().to_owned();
        self.advice = format!("{} {advice}", self.advice).trim().to_owned();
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
        self.voters() / 2 + 1
    }

    fn voters_up(self) -> usize {
        self.voters() - self.down(true).len()
    }

    /// The node's own status, unless it is a read replica, then those of the other voters that responded.
    fn statuses(self) -> impl Iterator<Item = &'a NodeStatus> {
        let voters = self.cluster.members.iter();
        let voters = voters.filter(|member| member.address.voter);
        let others = voters.filter_map(|member| member.status.as_ref());
        let own = std::iter::once(self.status).filter(|it| !it.is_read_replica());
        own.chain(others.filter(move |it| it.node != self.status.node))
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

    /// The sorted names of the voters, or learners, that neither the node nor its leader reaches.
    /// Leaves out read replicas.
    fn down(self, voters: bool) -> Vec<&'a str> {
        self.names(&|it| it.address.voter == voters && !it.read_replica && !self.is_up(it))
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

    fn is_up(self, member: &MemberStatus) -> bool {
        let name = &member.address.node;
        let mut followers = self.leader().into_iter().flat_map(|it| &it.followers);
        let is_recent = |age: u64| age <= UNREACHABLE_AFTER_MS;
        member.reachable
            || *name == self.status.node
            || followers.any(|it| it.node == *name && it.last_ack_ms.is_some_and(is_recent))
    }

    /// The verdict on which requests the cluster serves.
    fn availability(self, direct: &[&NodeStatus]) -> HealthVerdict {
        if self.voters_up() < self.majority() {
            return self.without_majority(direct);
        }
        if let Some(verdict) = self.blocked_by_disks() {
            return verdict;
        }
        if !is_cut_off(self.status) {
            return self.refusal().unwrap_or_else(|| self.working());
        }
        // A node cannot follow a new leader until its disk has synced the new term.
        if self.status.disk_stalled_ms.is_some() {
            return self.working();
        }
        self.without_majority(direct)
    }

    fn without_majority(self, direct: &[&NodeStatus]) -> HealthVerdict {
        let (node, all, up) = (&self.status.node, self.voters(), self.voters_up());
        let works = format!("On {node}, only stale reads and multi-master keys work.");
        if let Some(leader) = direct.iter().find(|other| is_confirmed_leader(other)) {
            let leader = &leader.node;
            let headline = format!("{node} is cut off. {leader} is the leader, the cluster works.");
            let advice = format!("Use another node, and check the network of {node}.");
            return HealthVerdict::new("cut-off", Tone::Warn, "Cut off", headline)
                .advising(&works, &advice);
        }
        if up >= self.majority() {
            let headline =
                format!("No leader: {up} of {all} voters are electing one. Writes wait.");
            let advice = "An election takes about a second. If it lasts, run conclave doctor.";
            return HealthVerdict::new("electing", Tone::Warn, "No leader", headline)
                .advising(&works, advice);
        }
        let runs = |name: &&str| direct.iter().any(|other| other.node == *name);
        let (running, stopped): (Vec<&str>, Vec<&str>) =
            self.down(true).into_iter().partition(runs);
        let advice = match self.majority().saturating_sub(up + running.len()) {
            0 => format!(
                "{node} cannot reach {}, although {} running. Check the network between the nodes.",
                listed(&running, "and"),
                if running.len() == 1 {
                    "it is"
                } else {
                    "they are"
                },
            ),
            needed => format!(
                "{} If the other nodes are running, {node} is cut off from them: check the network.",
                start(&stopped, needed)
            ),
        };
        let headline =
            format!("No majority: {node} reaches {up} of {all} voters. Writes are refused.");
        HealthVerdict::new("no-quorum", Tone::Danger, "No majority", headline)
            .advising(&works, &advice)
    }

    /// The names of the voters whose disk is in one of these states.
    fn disks(self, states: &[DiskState]) -> Vec<&'a str> {
        let has = |it: &&NodeStatus| it.disk.is_some_and(|disk| states.contains(&disk.state));
        let statuses = self.statuses().filter(has);
        statuses.map(|status| status.node.as_str()).collect()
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
                "Run conclave doctor. A disk may hang, or the network may drop large packets.",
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

    /// The verdict on a cluster that takes writes.
    fn working(self) -> HealthVerdict {
        let mut verdict = self.failure_tolerance();
        self.warn_of_stalled_disks(&mut verdict);
        let learners = listed(&self.down(false), "and");
        if !learners.is_empty() {
            let problem = format!("Learner {learners} is unreachable.");
            verdict.warn(
                "Learner down",
                &problem,
                &format!("Start or remove {learners}."),
            );
        }
        let low = listed(&self.disks(&[DiskState::Low, DiskState::Full]), "and");
        if !low.is_empty() {
            let advice = format!("Free disk space on {low}.");
            verdict.warn("Disk full", &format!("No disk space on {low}."), &advice);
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
        self.report_read_replicas(&mut verdict);
        if self.status.joint {
            verdict.headline += " A membership change is in progress.";
        }
        verdict
    }

    fn failure_tolerance(self) -> HealthVerdict {
        let (all, down) = (self.voters(), self.down(true));
        let spare = self.voters_syncing().saturating_sub(self.majority());
        let up = format!("{} of {all} voters up", self.voters_up());
        let healthy = |tone, label, headline| HealthVerdict::new("healthy", tone, label, headline);
        if down.is_empty() {
            return match (self.cluster.members.len(), all, spare) {
                (1, ..) => healthy(
                    Tone::Calm,
                    "Single node",
                    "Single node: no replicas yet.".into(),
                ),
                (_, 1, _) => healthy(
                    Tone::Calm,
                    "Single voter",
                    "Single voter: writes stop if it fails.".into(),
                ),
                (.., 0) => healthy(
                    Tone::Warn,
                    "No spare voter",
                    format!("{up}. One failure stops all writes."),
                ),
                _ => healthy(
                    Tone::Calm,
                    "Healthy",
                    format!("Healthy: {up}, {spare} may fail."),
                ),
            };
        }
        let names = listed(&down, "and");
        let (verb, label) = match down.len() {
            1 => ("is", format!("{names} is down")),
            count => ("are", format!("{count} nodes down")),
        };
        let problem = match spare {
            0 => format!("{names} {verb} down. One more failure stops all writes."),
            _ => format!("{names} {verb} down. {up}, {spare} more may fail."),
        };
        let mut verdict = healthy(Tone::Warn, "", String::new());
        let advice = format!("Start {names}, or check the network.");
        verdict.warn(&label, &problem, &advice);
        verdict
    }
}

/// Asks to start `needed` of these nodes.
fn start(names: &[&str], needed: usize) -> String {
    match needed {
        _ if needed >= names.len() => format!("Start {}.", listed(names, "and")),
        1 => format!("Start {}. One is enough.", listed(names, "or")),
        _ => format!("Start {needed} of {}.", listed(names, "and")),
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
mod tests;
