//! Decides when a member is promoted, removed or replaced. Each rule is a pure function of the
//! membership and the table of member health. The callers log, word the refusals, and act.

use std::collections::BTreeSet;

use conclave_shared::api::cluster::MemberAction;
use conclave_shared::{limits, majority};

use crate::formation::is_same_address;
use crate::node::consensus::{Facts, Swap};
use crate::node::health::table::HealthTable;
use crate::node::{ChangeRequest, JoinRequest};
use crate::raft::{Member, NodeId};

/// Voters that must remain after a dead voter is removed. A smaller cluster tolerates no failure.
const MIN_VOTERS: usize = 3;

/// Plans the automatic promotion of a learner that has caught up, if the voters allow it now.
pub(super) fn promotion(facts: &Facts, health: &HealthTable, learner: NodeId) -> Option<Swap> {
    let swap = facts.promotion(learner);
    let voters = swap.voters_after(facts);
    if voters.len() > limits::VOTERS {
        return None;
    }

    // The promotion would remove this leader, as an older member with the same name.
    if !voters.contains(&health.own_id) {
        return None;
    }
    if !commits_at_once(facts, health, &swap) {
        return None;
    }

    // With a larger quorum and an unhealthy voter, the new voter would be one more node that must
    // not fail.
    let needs_more = majority::size(voters.len()) > majority::size(facts.voters.len());
    if needs_more && facts.voters.iter().any(|id| !health.of(*id).is_healthy()) {
        return None;
    }
    Some(swap)
}

/// Returns the first voter that has been dead for longer than `-remove-dead-after`.
pub(super) fn dead_voter(facts: &Facts, health: &HealthTable) -> Option<NodeId> {
    let mut voters = facts.voters.iter().copied();
    voters.find(|id| health.of(*id).is_removable)
}

/// Plans the automatic removal of one dead member. The learner `successor` replaces a dead voter.
pub(super) fn dead_removal(
    facts: &Facts,
    health: &HealthTable,
    successor: Option<NodeId>,
) -> Option<Swap> {
    // A dead voter that must stay does not block the removal of a dead learner.
    let swap = dead_voter_removal(facts, health, successor)
        .or_else(|| dead_learner_removal(facts, health))?;
    commits_at_once(facts, health, &swap).then_some(swap)
}

fn dead_voter_removal(
    facts: &Facts,
    health: &HealthTable,
    successor: Option<NodeId>,
) -> Option<Swap> {
    let swap = Swap {
        promoted: successor,
        voters_gone: [dead_voter(facts, health)?].into(),
        learners_gone: BTreeSet::new(),
    };
    (swap.voters_after(facts).len() >= MIN_VOTERS).then_some(swap)
}

fn dead_learner_removal(facts: &Facts, health: &HealthTable) -> Option<Swap> {
    let mut learners = facts.learners().map(|(id, _)| id);
    let dead = learners.find(|id| health.of(*id).is_removable)?;
    Some(requested_swap(facts, MemberAction::Remove, dead))
}

/// Returns whether a change would commit at once. Its joint configuration needs both majorities, and
/// would otherwise stop all writes until a missing voter returns.
fn commits_at_once(facts: &Facts, health: &HealthTable, swap: &Swap) -> bool {
    health.can_commit(&facts.voters) && health.can_commit(&swap.voters_after(facts))
}

/// Why a requested removal or promotion is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ChangeRefusal {
    LastVoter,
    AlreadyVoter,
    TooManyVoters,
    ReadReplica,
    NotCaughtUp,
    ChangeInProgress,
    NoMajority,
    /// No majority of the remaining voters is healthy.
    TooFewHealthy,
    /// No majority of the remaining voters has caught up.
    TooFewCaughtUp,
}

/// Returns the change that a request asks for, whether or not it is allowed.
pub(super) fn requested_swap(facts: &Facts, action: MemberAction, id: NodeId) -> Swap {
    let is_voter = facts.voters.contains(&id);
    let mut swap = Swap::default();
    match action {
        MemberAction::Remove if is_voter => drop(swap.voters_gone.insert(id)),
        MemberAction::Remove => drop(swap.learners_gone.insert(id)),
        MemberAction::Promote if is_voter => {}
        MemberAction::Promote => swap = facts.promotion(id),
    }
    swap
}

/// Checks a requested removal.
pub(super) fn check_removal(
    facts: &Facts,
    health: &HealthTable,
    id: NodeId,
) -> Result<(), ChangeRefusal> {
    // A cluster without a voter could never commit again.
    if facts.voters == [id] {
        return Err(ChangeRefusal::LastVoter);
    }

    // `force` overrides the refusals below, so they must not hide this one.
    check_may_begin(facts, health)?;

    // A learner counts in no quorum.
    if !facts.voters.contains(&id) {
        return Ok(());
    }

    // Writes would stop until another voter recovers.
    let rest = requested_swap(facts, MemberAction::Remove, id).voters_after(facts);
    if !health.tally(&rest).has_majority() {
        return Err(ChangeRefusal::TooFewHealthy);
    }

    // Writes would stop until another voter has caught up.
    if !health.can_commit(&rest) {
        return Err(ChangeRefusal::TooFewCaughtUp);
    }
    Ok(())
}

/// Checks a requested promotion.
pub(super) fn check_promotion(
    facts: &Facts,
    health: &HealthTable,
    read_replicas: &[NodeId],
    id: NodeId,
) -> Result<(), ChangeRefusal> {
    // Its operator has ruled out a vote with `-non-voter`.
    if read_replicas.contains(&id) {
        return Err(ChangeRefusal::ReadReplica);
    }
    if facts.voters.contains(&id) {
        return Err(ChangeRefusal::AlreadyVoter);
    }

    // An older member with this name does not count, because the same change removes it.
    if facts.promotion(id).voters_after(facts).len() > limits::VOTERS {
        return Err(ChangeRefusal::TooManyVoters);
    }

    // Writes could have to wait for the new voter.
    if !health.of(id).is_caught_up {
        return Err(ChangeRefusal::NotCaughtUp);
    }
    check_may_begin(facts, health)
}

/// Checks that any requested change may begin now.
fn check_may_begin(facts: &Facts, health: &HealthTable) -> Result<(), ChangeRefusal> {
    // Quorums are sure to overlap only between one membership and the next.
    if facts.joint {
        return Err(ChangeRefusal::ChangeInProgress);
    }

    // The change would stay in the log and take effect at an unpredictable time.
    if !health.tally(&facts.voters).has_majority() {
        return Err(ChangeRefusal::NoMajority);
    }
    Ok(())
}

/// What the leader does with a requested change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ChangeStep {
    /// Lets the sender retry.
    Postpone,
    ShowPlan,
    Refuse(ChangeRefusal),
    /// Applies the change in spite of a refusal.
    Force,
    Apply,
}

/// Decides about a request, given the result of its check.
pub(super) fn next_step(
    request: &ChangeRequest,
    health: &HealthTable,
    refusal: Option<ChangeRefusal>,
) -> ChangeStep {
    use ChangeRefusal::{AlreadyVoter, LastVoter, TooFewCaughtUp, TooFewHealthy, TooManyVoters};

    // Until its followers have responded, a new leader is only sure of who the voters are.
    let is_certain = matches!(
        refusal,
        None | Some(LastVoter | AlreadyVoter | TooManyVoters)
    );
    if !is_certain && health.awaits_first_answers {
        return ChangeStep::Postpone;
    }
    if request.dry_run {
        return ChangeStep::ShowPlan;
    }
    match refusal {
        None => ChangeStep::Apply,
        // An operator may accept that writes stop for a while.
        Some(TooFewHealthy | TooFewCaughtUp) if request.force => ChangeStep::Force,
        Some(refusal) => ChangeStep::Refuse(refusal),
    }
}

/// Why a joining node may not take a member's name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum NameRefusal {
    Leader,
    MayBeRunning,
    /// The member is silent, but has another Raft address.
    Elsewhere,
}

/// Checks that a joining node may replace `member`, which has its name.
pub(super) fn check_replacement(
    request: &JoinRequest,
    health: &HealthTable,
    (id, member): (NodeId, &Member),
) -> Result<(), NameRefusal> {
    // The leader is certainly running, whatever the request states.
    if id == health.own_id {
        return Err(NameRefusal::Leader);
    }

    if request.replace {
        return Ok(());
    }

    // A node that was given a used name by mistake must not evict a running member.
    if !health.of(id).is_replaceable {
        return Err(NameRefusal::MayBeRunning);
    }

    // Nor one that is only rebooting. A member whose address the node has cannot come back there.
    if !is_same_address(&member.raft, &request.raft) {
        return Err(NameRefusal::Elsewhere);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::ChangeRefusal::{
        AlreadyVoter, ChangeInProgress, LastVoter, NoMajority, NotCaughtUp, ReadReplica,
        TooFewCaughtUp, TooFewHealthy, TooManyVoters,
    };
    use super::*;
    use crate::node::MemberRef;
    use crate::node::consensus::Follower;
    use crate::node::health::table::{HealthObservations, MemberObservations};
    use crate::raft::RaftOptions;

    const HOUR: Duration = Duration::from_secs(3_600);

    /// Returns a cluster with one letter for each member, from id 1, which leads. A member is `c`aught
    /// up, `s`low (healthy, but not caught up), `u`nreachable, or `d`ead and removable.
    fn cluster(voters: &str, learners: &str) -> (Facts, HealthTable) {
        let mut facts = Facts::unknown();
        facts.voters = (1..=voters.len() as u64).collect();
        let mut observed = HealthObservations {
            own_id: 1,
            options: RaftOptions {
                remove_dead_after: Some(HOUR / 2),
                ..RaftOptions::default()
            },
            led_for: Some(HOUR),
            quorum_for: HOUR,
            ..HealthObservations::default()
        };
        for (id, letter) in (1..).zip(voters.chars().chain(learners.chars())) {
            let age = match letter {
                'c' => Duration::ZERO,
                's' => Duration::from_secs(1),
                'u' => Duration::from_secs(10),
                _ => HOUR,
            };
            let member = MemberObservations {
                follower: Some(Follower {
                    id,
                    match_index: 0,
                    last_ack: Some(age),
                }),
                member_for: HOUR,
                ..MemberObservations::default()
            };
            observed.members.insert(id, member);
            facts.members.insert(id, named(id));
        }
        (facts, HealthTable::new(&observed))
    }

    fn named(id: NodeId) -> Member {
        Member {
            name: format!("n{id}"),
            ..Member::default()
        }
    }

    #[test]
    fn a_learner_is_promoted_only_if_no_write_waits_and_no_margin_is_spent() {
        for (voters, takes_name_of, is_promoted) in [
            ("ccc", None, true),
            ("ccs", None, true),
            ("ccu", None, false),
            ("css", None, false),
            ("cccu", None, true),
            ("ccu", Some(3), true),
            ("ccc", Some(1), false),
            ("cccccc", None, true),
            ("ccccccc", None, false),
            ("ccccccc", Some(3), true),
        ] {
            let (mut facts, health) = cluster(voters, "c");
            let id = voters.len() as u64 + 1;
            facts.members.insert(id, named(takes_name_of.unwrap_or(id)));
            let swap = promotion(&facts, &health, id);
            assert_eq!(swap.is_some(), is_promoted, "{voters} {takes_name_of:?}");
        }
    }

    #[test]
    fn a_dead_voter_is_removed_only_if_three_remain_and_writes_go_on() {
        for (voters, learners, successor, removed) in [
            ("cccd", "", None, Some(4)),
            ("cccu", "", None, None),
            ("ccd", "", None, None),
            ("ccd", "c", Some(4), Some(3)),
            ("ccd", "d", None, Some(4)),
            ("cccd", "d", None, Some(4)),
            ("ccsd", "d", None, None),
            ("css", "d", None, None),
        ] {
            let (facts, health) = cluster(voters, learners);
            let swap = dead_removal(&facts, &health, successor).unwrap_or_default();
            let gone = &swap.voters_gone | &swap.learners_gone;
            assert_eq!(gone, BTreeSet::from_iter(removed), "{voters} {learners}");
            assert_eq!(swap.promoted, successor, "{voters} {learners}");
        }
    }

    #[test]
    fn a_requested_removal_gets_the_first_refusal_that_applies() {
        for (voters, joint, id, expected) in [
            ("c", true, 1, Err(LastVoter)),
            ("c", false, 2, Ok(())),
            ("ccu", true, 2, Err(ChangeInProgress)),
            ("cuu", false, 2, Err(NoMajority)),
            ("cuu", false, 4, Err(NoMajority)),
            ("css", false, 4, Ok(())),
            ("ccu", false, 2, Err(TooFewHealthy)),
            ("ccs", false, 2, Err(TooFewCaughtUp)),
            ("ccu", false, 3, Ok(())),
        ] {
            let (mut facts, health) = cluster(voters, "c");
            facts.joint = joint;
            let checked = check_removal(&facts, &health, id);
            assert_eq!(checked, expected, "{voters} {id}");
        }
    }

    #[test]
    fn a_requested_promotion_gets_the_first_refusal_that_applies() {
        for (voters, id, expected) in [
            ("ccu", 4, Ok(())),
            ("ccc", 3, Err(AlreadyVoter)),
            ("cuu", 4, Err(NoMajority)),
            ("cuu", 5, Err(NotCaughtUp)),
            ("ccc", 6, Err(ReadReplica)),
            ("ccccccc", 9, Err(TooManyVoters)),
        ] {
            let (facts, health) = cluster(voters, "csu");
            let checked = check_promotion(&facts, &health, &[6], id);
            assert_eq!(checked, expected, "{voters} {id}");
        }
    }

    #[test]
    fn a_full_cluster_has_a_place_for_who_takes_over_a_voters_name() {
        let (mut facts, health) = cluster("ccccccc", "cc");
        facts.members.insert(8, named(3));
        assert_eq!(check_promotion(&facts, &health, &[], 8), Ok(()));
        assert_eq!(check_promotion(&facts, &health, &[], 9), Err(TooManyVoters));
    }

    #[test]
    fn force_overrides_only_a_lost_quorum_and_a_new_leader_postpones_doubtful_refusals() {
        use ChangeStep::{Apply, Force, Postpone, Refuse, ShowPlan};
        for (refusal, circumstances, expected) in [
            (None, "new", Apply),
            (None, "dry", ShowPlan),
            (Some(TooFewHealthy), "", Refuse(TooFewHealthy)),
            (Some(TooFewHealthy), "force", Force),
            (Some(TooFewCaughtUp), "force", Force),
            (Some(TooFewHealthy), "force dry", ShowPlan),
            (Some(TooFewHealthy), "force dry new", Postpone),
            (Some(NoMajority), "force", Refuse(NoMajority)),
            (Some(NotCaughtUp), "new", Postpone),
            (Some(LastVoter), "force new", Refuse(LastVoter)),
        ] {
            let request = ChangeRequest {
                action: MemberAction::Remove,
                target: MemberRef::Id(2),
                force: circumstances.contains("force"),
                dry_run: circumstances.contains("dry"),
            };
            let (_, mut health) = cluster("ccc", "");
            health.awaits_first_answers = circumstances.contains("new");
            let step = next_step(&request, &health, refusal);
            assert_eq!(step, expected, "{refusal:?} {circumstances}");
        }
    }

    #[test]
    fn a_name_is_taken_at_a_dead_members_address_or_on_request_but_never_from_the_leader() {
        let (_, health) = cluster("cud", "");
        for (id, raft, replace, expected) in [
            (1, "127.0.0.1:1", true, Err(NameRefusal::Leader)),
            (2, "127.0.0.1:1", false, Err(NameRefusal::MayBeRunning)),
            (2, "other:1", false, Err(NameRefusal::MayBeRunning)),
            (2, "other:1", true, Ok(())),
            (3, "localhost:1", false, Ok(())),
            (3, "127.0.0.2:1", false, Err(NameRefusal::Elsewhere)),
            (3, "localhost:2", false, Err(NameRefusal::Elsewhere)),
            (3, "other:1", true, Ok(())),
        ] {
            let request = JoinRequest {
                name: format!("n{id}"),
                http: String::new(),
                raft: raft.to_owned(),
                replace,
            };
            let member = Member {
                raft: "127.0.0.1:1".to_owned(),
                ..named(id)
            };
            let checked = check_replacement(&request, &health, (id, &member));
            assert_eq!(checked, expected, "{id} {raft}");
        }
    }
}
