//! The kinds of a member's problems, and the sentences for each kind.

use super::{HOW_TO_REJOIN, Reader, Statement, StatementKind, listed};

/// A kind of problem. The verdict names the kinds in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ProblemKind {
    Diverged,
    VoterDown,
    OtherSecret,
    TooOld,
    OtherCluster,
    LostData,
    /// The member's id is dead, and a learner of its name runs.
    Rejoining,
    Suspended,
    DiskStalled,
    DiskFull,
    CutOff,
    Behind,
    /// Another cluster has a member with this member's name and Raft address.
    Claimed,
    /// Another node keeps asking to join under the member's name.
    NameWanted,
    LearnerDown,
    ReplicaDown,
    MultiClosed,
    MultiUnsent,
    HealedAhead,
    Healed,
    CertificateExpired,
    CertificateNotYetValid,
    /// The files of `-tls-cert` are not in use.
    Certificate,
    CertificateExpiring,
    /// The file of `-login` is unusable, or the keys of a provider cannot be renewed.
    LoginFailing,
    BackupFailing,
    BackupOverdue,
    StillVoter,
    LoopbackRaft,
    AwaitingData,
    /// The leader reaches the member, but the node whose view this is does not.
    OneLink,
    Clock,
}

/// What the verdict says about all members with one kind of problem.
#[derive(Debug)]
pub(super) struct ProblemWords {
    pub(super) label: String,
    pub(super) summary: Statement,
    /// Its text is empty if no person is needed.
    pub(super) advice: Statement,
}

/// The label, the summary and the advice of each kind. `@` stands for the members' names, `#` for
/// their number, `[one|several]` for words that depend on it, `~` for [`Reader::down`], and `%` for
/// [`HOW_TO_REJOIN`].
#[rustfmt::skip]
const TEMPLATES: [(ProblemKind, &str, &str, &str); 32] = [
    (ProblemKind::Diverged, "Replicas differ",
        "The data on @ differs from the majority's.",
        "Remove @ from the cluster, and stop each removed node. %"),
    (ProblemKind::VoterDown, "[@ is|# nodes] ~",
        "@ [is|are] ~.",
        "Start @, or check the network."),
    (ProblemKind::OtherSecret, "Secrets differ",
        "@ [refuses|refuse] connections.",
        "Give all members the same -secret file."),
    (ProblemKind::TooOld, "Release too old",
        "@ [runs|run] a release that is too old to be mixed with this one.",
        "Upgrade @. Only the previous release may be mixed into a cluster."),
    (ProblemKind::OtherCluster, "Other cluster",
        "@ [runs|run] in another cluster. A node that is alone there is suspended.",
        "Check that the right volume is mounted on @. If @ [was|were] recovered or restored to \
         replace this cluster, keep that data, and stop and disable this cluster's services. \
         Otherwise, if its data is gone, stop the node. %"),
    (ProblemKind::LostData, "Healing",
        "@ [has|have] lost data, and [is|are] rejoining.",
        "Wait for @ to heal. If this lasts, check the volume and read the log there."),
    (ProblemKind::Rejoining, "Rejoining",
        "@ [has|have] rejoined under a new id, and [does|do] not vote yet.",
        "Wait for @ to catch up. If this lasts, check the free disk space and the log there."),
    (ProblemKind::Suspended, "Suspended",
        "@ [is|are] suspended.",
        "Read the log of @ for the next step."),
    (ProblemKind::DiskStalled, "Disk stalled",
        "The [disk|disks] of @ [is|are] stalled.",
        "Check the volume and the kernel log on @."),
    (ProblemKind::DiskFull, "Disk full",
        "No disk space on @.",
        "Free disk space on @."),
    (ProblemKind::CutOff, "Member cut off",
        "@ [is|are] cut off from the leader.",
        "Check the network between @ and the leader."),
    (ProblemKind::Behind, "Member behind",
        "@ [is|are] behind, and [has|have] old data.",
        "If this lasts, check the disk and the network link of @."),
    (ProblemKind::Claimed, "Second cluster",
        "Another cluster lists @ as its [member|members].",
        "If this cluster replaces the other one, stop and disable all nodes of the other one. If \
         both clusters are to run, remove @ from the other one. If this cluster was started by \
         mistake, stop and disable its nodes instead."),
    (ProblemKind::NameWanted, "Name used twice",
        "A second node keeps asking to join as @.",
        "Stop and disable the service of the second node. If it is to replace @, stop and disable \
         the old machine instead. A further member needs a name of its own."),
    (ProblemKind::LearnerDown, "Learner ~",
        "[Learner|Learners] @ [is|are] unreachable.",
        "Start or remove @."),
    (ProblemKind::ReplicaDown, "Replica ~",
        "Read [replica|replicas] @ [is|are] unreachable.",
        "Start or remove @."),
    (ProblemKind::MultiClosed, "Multi-master closed",
        "The multi-master files of @ are closed, so those keys are refused there.",
        "Check the disk of @. Then stop the node, move the folder `multi` out of its data \
         directory, and start it."),
    (ProblemKind::MultiUnsent, "Unsent changes",
        "@ [has|have] multi-master changes that no other member has received.",
        "Check the network of @, and keep its folder `multi`."),
    (ProblemKind::HealedAhead, "Healed",
        "@ [has|have] healed, and the old files have writes which the cluster lacks.",
        "Keep the old files of @ until you have saved those writes or given them up."),
    (ProblemKind::Healed, "Healed",
        "@ [has|have] healed, and still [has|have] the old files.",
        "Check the disk of @, then delete the old files, so that it can heal again."),
    (ProblemKind::CertificateExpired, "Certificate expired",
        "The [certificate|certificates] of @ [has|have] expired.",
        "Renew the files of -tls-cert and -tls-key on @. No restart is needed."),
    (ProblemKind::CertificateNotYetValid, "Certificate not valid yet",
        "The [certificate|certificates] of @ [is|are] not valid yet.",
        "Check the clock of @, or replace the files of -tls-cert and -tls-key there."),
    (ProblemKind::Certificate, "Certificate unused",
        "The files of -tls-cert are not in use on @.",
        "Repair the certificate and its key on @."),
    (ProblemKind::CertificateExpiring, "Certificate expiring",
        "The [certificate|certificates] of @ [expires|expire] soon.",
        "Renew the files of -tls-cert and -tls-key on @. No restart is needed."),
    (ProblemKind::LoginFailing, "Log-in failing",
        "Log-ins at @ can fail.",
        "Check the file of -login on @, and its identity providers. No restart is needed."),
    (ProblemKind::BackupFailing, "Backups failing",
        "The backups of @ are failing.",
        "Check -backup-dir or -backup-url on @."),
    (ProblemKind::BackupOverdue, "Backup overdue",
        "The backup of @ is overdue.",
        "Read the log of @."),
    (ProblemKind::StillVoter, "Still a voter",
        "@ [runs|run] with -non-voter, but [is still a voter|are still voters].",
        "To make @ [a read replica, remove it and stop it|read replicas, remove and stop each]. %"),
    (ProblemKind::LoopbackRaft, "Loopback address",
        "The Raft address of @ is a loopback address, unlike those of other members.",
        "Unless a tunnel carries it, restart @ with a -raddr that the other machines can reach."),
    (ProblemKind::AwaitingData, "",
        "@ [has|have] not received the cluster's data yet.",
        ""),
    (ProblemKind::OneLink, "",
        "Only the leader reaches @.",
        ""),
    (ProblemKind::Clock, "",
        "The [clock|clocks] of @ [differs|differ] from the others.",
        ""),
];

impl ProblemKind {
    /// Returns the sentences for the members with these names.
    pub(super) fn words(self, names: &[&str]) -> ProblemWords {
        self.words_for(Reader::Terminal, names)
    }

    pub(super) fn words_for(self, reader: Reader, names: &[&str]) -> ProblemWords {
        let (_, label, summary, advice) = TEMPLATES[self as usize];
        let statement = |kind, template: &str| {
            // The sentences after a template's first are its note.
            let end = template.find(". ").map_or(template.len(), |stop| stop + 1);
            let (text, note) = template.split_at(end);
            Statement::new(kind, &filled(text, reader, names)).noting(&filled(
                note.trim_start(),
                reader,
                names,
            ))
        };
        ProblemWords {
            label: filled(label, reader, names),
            summary: statement(StatementKind::Members(self, None), summary),
            advice: statement(StatementKind::Remedy(self), advice),
        }
    }

    /// Returns true for the problems that a node outside the cluster causes.
    pub(super) const fn is_stranger(self) -> bool {
        matches!(self, Self::Claimed | Self::NameWanted)
    }
}

/// Fills a template in one pass, because a name may contain any of its signs.
fn filled(template: &str, reader: Reader, names: &[&str]) -> String {
    let is_several = names.len() > 1;
    let mut text = String::new();
    let mut is_skipping = false;
    for sign in template.chars() {
        match sign {
            '[' => is_skipping = is_several,
            '|' => is_skipping = !is_several,
            ']' => is_skipping = false,
            _ if is_skipping => {}
            '@' => text += &listed(names, "and"),
            '#' => text += &names.len().to_string(),
            '~' => text += reader.down(),
            '%' => text += HOW_TO_REJOIN,
            _ => text.push(sign),
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_has_each_kind_at_its_index() {
        for (index, (kind, ..)) in TEMPLATES.iter().enumerate() {
            assert_eq!(*kind as usize, index, "{kind:?}");
        }
        assert_eq!(ProblemKind::Clock as usize, TEMPLATES.len() - 1);
    }

    #[test]
    fn words_follow_the_number_of_names_and_names_stay_as_they_are() {
        let one = ProblemKind::VoterDown.words(&["[a|#]"]);
        assert_eq!(one.label, "[a|#] is down");
        let two = ProblemKind::VoterDown.words(&["a", "b"]);
        assert_eq!(two.label, "2 nodes down");
        assert_eq!(two.summary.text, "a and b are down.");
    }

    #[test]
    fn a_full_stop_in_a_name_ends_no_sentence() {
        let advice = ProblemKind::LostData.words(&["db.example."]).advice;
        assert_eq!(advice.text, "Wait for db.example. to heal.");
        assert!(advice.note.starts_with("If this lasts"));
    }
}
