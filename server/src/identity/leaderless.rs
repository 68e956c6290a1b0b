//! Serves a running node that has no leader. One loop starts three jobs, each at most once a second:
//!
//! - The *search* reconnects members whose addresses have changed, and checks this node's identity with
//!   the leaders that it finds. The membership cannot do that alone: without a majority nobody records
//!   the new addresses, and a member that was away has an old copy of it.
//! - The *report* names the missing voters, in the log and over HTTP.
//! - A removed node does not search. Its *last check* shows whether it is an older copy of its successor.
//!
//! The jobs run side by side, so that a frozen peer in one of them delays no other. The question whether
//! this node was removed is in `node/members/removed.rs`, where the simulation runs it.

use std::time::Duration;

use conclave_base::runtime::{self, clock};
use conclave_core::formation::FormationState;
use conclave_shared::{MemberAddress, NodeStatus, majority};
use futures::FutureExt as _;
use futures::future::{Fuse, FusedFuture as _, LocalBoxFuture, join, join_all};

use super::bootstrap::Findings;
use super::loopback;
use super::parts::{NodeParts, members_named};
use super::peer_status::{self, answer_limit, who_is_at, who_is_at_raft};
use super::rejoin::recheck::{self, CheckResult};
use crate::config::{Config, HostPort};
use crate::running::RunningNode;

const ROUND_INTERVAL: Duration = Duration::from_secs(1);
/// A search by mDNS starts over after this time. Its queries would otherwise become an hour apart.
const MDNS_RESTART_INTERVAL: Duration = Duration::from_secs(30);
/// Delay before the first report, so that an ordinary election is not logged.
const REPORT_DELAY: Duration = Duration::from_secs(4);
/// Longest wait for one voter's answer in a report.
const VOTER_WAIT: Duration = Duration::from_secs(1);

/// One run of a job. Once it has ended, it stays pending until the next run replaces it.
type JobRun<'a, T> = Fuse<LocalBoxFuture<'a, T>>;

/// Runs the jobs whenever the node has no leader. Completes if a leader shows that the node must give up
/// its id.
pub(crate) async fn watch(parts: &NodeParts<'_>, started: &RunningNode) -> Findings {
    let node = &started.node;
    let mut search: JobRun<'_, Option<Findings>> = Fuse::terminated();
    let mut last_check: JobRun<'_, Option<Findings>> = Fuse::terminated();
    let mut report: JobRun<'_, Option<String>> = Fuse::terminated();
    let (mut last_round, mut mdns_began, mut leader_lost) = (clock::now(), clock::now(), None);
    let (mut logged, mut has_reported) = (String::new(), false);
    loop {
        let pause = ROUND_INTERVAL.saturating_sub(clock::since(last_round));
        tokio::select! {
            Some(findings) = &mut search => return findings,
            Some(findings) = &mut last_check => return findings,
            missing = &mut report => {
                if let Some(text) = missing.as_ref().filter(|text| **text != logged) {
                    tracing::warn!("no leader: {text}");
                    logged.clone_from(text);
                }
                parts.gateway.set_waiting(missing);
                continue;
            }
            () = runtime::sleep(pause) => last_round = clock::now(),
        }
        let (status, is_removed) = (node.status(), node.is_removed());
        if is_removed && last_check.is_terminated() {
            last_check = check_removed(parts, started).boxed_local().fuse();
        }

        // A sole voter needs no other member, and `second_cluster` may be using mDNS.
        if !node.is_sole_voter() {
            let is_mdns_old =
                parts.discovery.is_some() && last_round - mdns_began >= MDNS_RESTART_INTERVAL;
            if status.leader.is_some() || is_removed || is_mdns_old {
                // No search starts in this round: mDNS restarts its queries only after a pause.
                parts.discovery.inspect(|discovery| discovery.rest());
                mdns_began = last_round;
            } else if search.is_terminated() {
                let both = join(note_addresses(parts, started), ask_leaders(parts, started));
                search = both.map(|((), findings)| findings).boxed_local().fuse();
            }
        }

        // A leader without a quorum needs no report: `/api/cluster/here` has its own text for that.
        if status.raft_leader.is_some() {
            leader_lost = None;
            logged.clear();
            parts.gateway.set_waiting(None);
        } else if last_round - *leader_lost.get_or_insert(last_round) >= REPORT_DELAY
            && report.is_terminated()
        {
            let is_first = !std::mem::replace(&mut has_reported, true);
            let run = async move {
                if is_first {
                    loopback::check_members(parts.config, &status.members).await;
                }
                missing_voters(parts.config, &status).await
            };
            report = run.boxed_local().fuse();
        }
    }
}

/// Identifies the listed and discovered nodes. Members of this cluster are then dialled at their current
/// address, which also gives them this node's address.
async fn note_addresses(parts: &NodeParts<'_>, started: &RunningNode) {
    let cluster = Some(started.identity.cluster.to_string());
    let note = async |address: &HostPort| {
        if let Some(here) = who_is_at(parts.config, address).await
            && here.cluster_id == cluster
            && let Ok(mut raft) = here.raft.parse::<HostPort>()
        {
            // A first node without flags advertises `localhost`, although it answers at the listed host.
            if raft.is_loopback() && !address.is_loopback() && !parts.config.raft.is_loopback() {
                raft.host.clone_from(&address.host);
            }
            started
                .peers
                .addresses()
                .note_found(&here.node, &raft.to_string());
        }
    };
    join_all(parts.listed_or_found().iter().map(note)).await;
}

/// Finds the leaders, checks this node's identity with the newest, and then greets them. Returns the
/// findings if this node must give up its id.
async fn ask_leaders(parts: &NodeParts<'_>, started: &RunningNode) -> Option<Findings> {
    let own = &started.identity;
    let mut others = started.node.members();
    others.retain(|it| it.id != own.id);
    let mut leaders = Vec::new();
    let newest = async {
        leaders = peer_status::leaders(parts, own.cluster, &others).await;
        leaders.iter().max_by_key(|it| it.term).cloned()
    };
    if let CheckResult::GiveUpId(findings) = Box::pin(recheck::check(parts, started, newest)).await
    {
        return Some(findings);
    }
    for leader in &leaders {
        greet(parts, started, leader).await;
    }
    None
}

/// Gives this node's address to a leader that has an old one. That leader may have joined or moved while
/// this node was away.
async fn greet(parts: &NodeParts<'_>, started: &RunningNode, leader: &NodeStatus) {
    let (own, raft) = (started.identity.id, parts.config.raft.to_string());
    let is_outdated = |it: &MemberAddress| it.id == own && it.raft != raft;
    if leader.id == own || !leader.members.iter().any(is_outdated) {
        return;
    }
    let entry = leader.members.iter().find(|it| it.id == leader.id);
    for address in peer_status::addresses(&leader.cluster_id, entry) {
        let greeting = started.peers.greet(&address);
        let greeted = tokio::time::timeout(answer_limit(parts.config), greeting).await;
        tracing::debug!(?greeted, "sent this node's address to `{}`", leader.node);
    }
}

/// Checks a removed node's identity. Returns the findings if it must give up its id, and `None` if no
/// leader has answered.
async fn check_removed(parts: &NodeParts<'_>, started: &RunningNode) -> Option<Findings> {
    let (members, listed) = (started.node.members(), members_named(parts.config));
    let leader = peer_status::first_leader(parts, started.identity.cluster, &members, &listed);
    match recheck::check(parts, started, leader).await {
        CheckResult::Open => None,
        // No other member can take this address while this process has it, so no check follows.
        CheckResult::Passed => std::future::pending().await,
        CheckResult::GiveUpId(findings) => Some(findings),
    }
}

/// Asks the other voters, and describes those that are unavailable, if there are any.
async fn missing_voters(config: &Config, own: &NodeStatus) -> Option<String> {
    let voters: Vec<_> = own.members.iter().filter(|it| it.voter).collect();
    let others = voters.iter().filter(|it| it.id != own.id);
    let asked = others.map(|it| why_missing(config, it, &own.cluster_id));
    let away: Vec<String> = join_all(asked).await.into_iter().flatten().collect();
    (!away.is_empty()).then(|| describe(voters.len(), &away, own.joint))
}

/// Says which majority is needed, and which voters are missing. A joint configuration has two
/// majorities, so a count of all voters would mislead.
fn describe(voters: usize, away: &[String], is_joint: bool) -> String {
    let needed = if is_joint {
        "an unfinished membership change needs majorities of both the old and the new voters".into()
    } else {
        let reachable = voters - away.len();
        let majority = majority::size(voters);
        format!("{reachable} of {voters} voters are reachable, {majority} are needed")
    };
    format!("{needed}; waiting for {}", away.join("; "))
}

/// Names a member and says why it is unavailable. Returns `None` if it is available.
async fn why_missing(config: &Config, member: &MemberAddress, own_cluster: &str) -> Option<String> {
    let reply = who_is_at_raft(config, &member.raft, VOTER_WAIT).await;
    let why = match reply.map(|it| it.state) {
        Err(error) => format!("unreachable: {error}"),
        Ok(FormationState::Member { cluster, .. }) if cluster.to_string() == own_cluster => {
            return None;
        }
        Ok(FormationState::Member { cluster, .. }) => format!("it is in cluster {cluster} now"),
        Ok(FormationState::Seeking { .. } | FormationState::NonVoter) => {
            "its directory is empty: it can only join again once there is a leader".to_owned()
        }
        Ok(FormationState::Elsewhere(what)) => what,
    };
    Some(format!("`{}` at {} ({why})", member.node, member.raft))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn voters_are_not_counted_in_a_joint_configuration() {
        let away = ["`a`".to_owned(), "`b`".to_owned()];
        assert_eq!(
            describe(3, &away, false),
            "1 of 3 voters are reachable, 2 are needed; waiting for `a`; `b`"
        );
        assert_eq!(
            describe(6, &away, true),
            "an unfinished membership change needs majorities of both the old and the new voters; \
             waiting for `a`; `b`"
        );
    }
}
