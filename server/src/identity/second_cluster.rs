//! Keeps a sole voter from serving beside a cluster that claims it. Both would grant the same locks.
//!
//! A cluster claims a node if it has a member with that node's name and Raft address. For a node
//! that has just founded its cluster without flags, the address is enough: its name may have been
//! forgotten with its directory. A restored or recovered node is also claimed by every cluster that its
//! flags list or discover. A suspension begins only if that cluster has a leader, so that the rest of
//! a lost cluster blocks no recovery.
//!
//! Any node, not only a sole voter, reports the callers whose cluster claims it as strangers.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use conclave_base::runtime::{self, clock};
use conclave_base::util::shell::quoted;
use conclave_core::formation::{is_same_address, normalised};
use conclave_core::node::{ForeignNode, Node, Suspension};
use conclave_core::storage::{Formation, Identity, RivalCluster};
use conclave_shared::verdict::is_cut_off;
use conclave_shared::{MemberAddress, NodeStatus, Role};
use futures::future::{join, join_all};

use super::bootstrap::{FaultCause, Findings, IdFault, NameHolder};
use super::parts::{NodeParts, members_named};
use super::peer_status::{self, leads_with_quorum};
use crate::config::Config;
use crate::network::{MAX_REDIAL_PAUSE, PeerAddress};
use crate::running::RunningNode;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Minimum pause between checks, however many new callers there are.
const MIN_CHECK_INTERVAL: Duration = Duration::from_millis(10);
/// Checks in a row without a claim that end a suspension. One lost answer must not end it.
const CHECKS_TO_RESUME: u32 = 3;
/// How long a node that has dialled this node is asked for its status.
const MAX_CALLER_AGE: Duration = Duration::from_secs(10);
/// Longest wait for the status of a caller from another cluster, unless five round trips take longer.
/// One silent address delays the report of all callers, and the next check.
const MAX_CLAIM_WAIT: Duration = Duration::from_secs(3);
/// Time for other nodes to answer a query by mDNS.
const DISCOVERY_WAIT: Duration = Duration::from_secs(2);
/// For this long, a founder is claimed by its address alone. Later it may have data of its own.
const NEW_FOUNDER_TIME: Duration = Duration::from_secs(60);
/// Longest time that a founder allows for a peer's handshake, whatever `-round-trip` is.
const MAX_HANDSHAKE_TIME: Duration = Duration::from_secs(2);
/// Longest further wait of a founder for callers to answer and to elect a leader. Their last leader
/// may have been this node's predecessor. The whole wait is shorter than a client's default timeout.
const MAX_ELECTION_WAIT: Duration = Duration::from_secs(4);
const FOUNDER_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// What a member of another cluster must share with this node to be a claim.
#[derive(Debug, Clone, Copy)]
enum ClaimRule {
    NameAndAddress,
    Address,
}

impl ClaimRule {
    fn matches(self, config: &Config, member: &MemberAddress) -> bool {
        let own = config.raft.to_string();
        match self {
            Self::NameAndAddress => {
                member.node == config.name && normalised(&member.raft) == normalised(&own)
            }
            // Members may share a port on different loopback addresses.
            Self::Address => {
                is_same_address(&member.raft, &own) || Self::NameAndAddress.matches(config, member)
            }
        }
    }
}

/// Returns true for a restored or recovered node. Every other node that founds a cluster alone has
/// the id 1, in any version.
fn is_restored(identity: &Identity) -> bool {
    identity.formation == Formation::Formed && identity.founding.is_none() && identity.id > 1
}

/// Returns true for a restored or recovered node whose flags name other nodes.
pub(crate) fn checks_listed(parts: &NodeParts<'_>, identity: &Identity) -> bool {
    is_restored(identity) && (parts.discovery.is_some() || !members_named(parts.config).is_empty())
}

fn stored_rival(parts: &NodeParts<'_>, identity: &Identity) -> Option<RivalCluster> {
    RivalCluster::read(parts.directory?.path(), &identity.cluster.to_string())
}

/// Suspends a starting node until the first check, if it has other nodes to ask.
pub(crate) async fn suspend_until_checked(parts: &NodeParts<'_>, started: &RunningNode) {
    let RunningNode { node, identity, .. } = started;
    if checks_listed(parts, identity) || stored_rival(parts, identity).is_some() {
        started.wait_for_membership().await;
        if node.is_sole_voter() {
            let checking = "it is checking that no other cluster claims it";
            node.set_suspension(Some(Suspension {
                text: checking.to_owned(),
                first_step: None,
            }));
        }
    }
}

/// Gives the members of another cluster the time to dial a new founder, which must not serve yet.
/// Suspends the founder if they claim it.
pub(crate) async fn await_claims(parts: &NodeParts<'_>, started: &RunningNode) {
    let (config, node) = (parts.config, &started.node);
    let checking = "it is checking that no other cluster has a member at its Raft address";
    parts.gateway.set_starting(checking);
    let wait = MAX_REDIAL_PAUSE + MAX_HANDSHAKE_TIME.min(4 * config.raft_options.round_trip);
    let until = clock::now() + wait;
    let check = async {
        loop {
            let is_due = clock::now() >= until;
            let callers = callers_of_other_clusters(parts, node, &started.identity);
            let statuses = peer_status::of_peers(config, &callers).await;
            let mut claims = statuses.iter().filter(|it| {
                it.role != Role::Removed && is_claimed_by(config, ClaimRule::Address, it, &statuses)
            });
            if let Some(other) = claims.clone().find(|it| has_leader(it)) {
                return node.set_suspension(Some(explain_claim(config, other, &started.identity)));
            }

            // A caller that has not answered, or has no leader yet, may still claim this node.
            let is_open = claims.next().is_some() || (statuses.is_empty() && !callers.is_empty());
            if is_due && !is_open {
                return;
            }
            runtime::sleep(FOUNDER_POLL_INTERVAL).await;
        }
    };
    drop(tokio::time::timeout(wait + MAX_ELECTION_WAIT, check).await);
}

/// Includes the followers, which dial no member for Raft.
fn callers_of_other_clusters(
    parts: &NodeParts<'_>,
    node: &Node,
    own: &Identity,
) -> Vec<PeerAddress> {
    let mut callers = parts.peers.callers().within(MAX_CALLER_AGE);
    callers.retain(|it| it.cluster != own.cluster);
    let refused = node.foreign_callers(MAX_CALLER_AGE);
    callers.extend(refused.iter().flat_map(|it| addresses_of(&it.0)));
    callers
}

/// Suspends and resumes the node, and reports claims. Returns only if the node is an older copy of a
/// member.
pub(crate) async fn guard(parts: &NodeParts<'_>, started: &RunningNode) -> Findings {
    let node = &started.node;
    let mut guard = SoleVoterGuard {
        parts,
        node,
        identity: &started.identity,
        own_cluster_id: started.identity.cluster.to_string(),
        checks_listed: checks_listed(parts, &started.identity),
        rival: stored_rival(parts, &started.identity),
        founded_alone_at: started.founded_alone_at,
        checks_left: 0,
        has_logged: false,
    };
    if guard.rival.is_some() || (guard.is_new_founder() && node.suspension().is_some()) {
        guard.checks_left = CHECKS_TO_RESUME;
    }
    if guard.checks_listed {
        guard.wait_until_visible().await;
    }
    loop {
        let claims = Box::pin(report_claims(parts.config, node));
        if let (Some(older_copy), ()) = join(guard.check(), claims).await {
            let mut findings = Findings::new(NameHolder::Unknown, String::new());
            findings.fault = Some(older_copy);
            return findings;
        }
        runtime::sleep(MIN_CHECK_INTERVAL).await;
        drop(tokio::time::timeout(CHECK_INTERVAL, parts.peers.callers().next_new()).await);
    }
}

/// Asks the callers of other clusters for their status, and records those that claim this node.
async fn report_claims(config: &Config, node: &Node) {
    let callers = node.foreign_callers(MAX_CALLER_AGE);
    let peers: Vec<_> = callers.iter().flat_map(|it| addresses_of(&it.0)).collect();
    let limit = MAX_CLAIM_WAIT.max(5 * config.raft_options.round_trip);
    let asked = peers.chunks(1).map(|it| peer_status::of_peers(config, it));
    let answers = join_all(asked.map(|it| tokio::time::timeout(limit, it))).await;
    let statuses: Vec<NodeStatus> = answers.into_iter().flatten().flatten().collect();
    for (caller, called_at) in &callers {
        let cluster_id = caller.cluster.to_string();
        let is_callers = |it: &&NodeStatus| it.id == caller.id && it.cluster_id == cluster_id;
        let Some(other) = statuses.iter().find(is_callers) else {
            continue;
        };

        // A removed node keeps its last membership, but serves nothing.
        if other.role != Role::Removed
            && is_claimed_by(config, ClaimRule::NameAndAddress, other, &statuses)
        {
            node.note_claim(caller, *called_at);
        }
    }
}

/// Returns a caller's advertised address, and that port at the source of its call. After a move to
/// new machines, the advertised host name of an old machine leads to a new one.
fn addresses_of(caller: &ForeignNode) -> Vec<PeerAddress> {
    let Some(advertised) = &caller.raft else {
        return Vec::new();
    };
    let port = advertised.rsplit(':').next().and_then(|it| it.parse().ok());
    let source = port.map(|port| SocketAddr::new(caller.address.ip().to_canonical(), port));
    let address = |raft: String| PeerAddress {
        cluster: caller.cluster,
        id: caller.id,
        raft,
    };
    let mut addresses = vec![address(advertised.clone())];
    addresses.extend(source.map(|it| address(it.to_string())));
    addresses.dedup();
    addresses
}

/// Returns whether a node of another cluster has a leader.
fn has_leader(other: &NodeStatus) -> bool {
    // A learner never campaigns, so it keeps the name of a dead leader.
    let would_campaign = !matches!(other.role, Role::Leader | Role::Learner);
    !is_cut_off(other) || (would_campaign && other.raft_leader.is_some())
}

/// Returns whether `other` has this node as a member, and no leader among `all` contradicts that.
fn is_claimed_by(config: &Config, rule: ClaimRule, other: &NodeStatus, all: &[NodeStatus]) -> bool {
    let has_entry = |it: &NodeStatus| it.members.iter().any(|member| rule.matches(config, member));
    let mut leaders = all
        .iter()
        .filter(|it| it.cluster_id == other.cluster_id && leads_with_quorum(it));
    has_entry(other) && leaders.all(has_entry)
}

struct SoleVoterGuard<'a> {
    parts: &'a NodeParts<'a>,
    node: &'a Node,
    identity: &'a Identity,
    own_cluster_id: String,
    checks_listed: bool,
    rival: Option<RivalCluster>,
    founded_alone_at: Option<Instant>,
    checks_left: u32,
    has_logged: bool,
}

impl SoleVoterGuard<'_> {
    fn is_new_founder(&self) -> bool {
        self.founded_alone_at
            .is_some_and(|at| clock::since(at) < NEW_FOUNDER_TIME)
    }

    fn is_rival(&self, cluster_id: &str) -> bool {
        self.rival
            .as_ref()
            .is_some_and(|it| it.cluster_id == cluster_id)
    }

    fn rule_for(&self, cluster_id: &str) -> ClaimRule {
        // A suspension by the address outlasts the founder's first minute, and a restart.
        let continues = self.is_rival(cluster_id) && !is_restored(self.identity);
        if self.is_new_founder() || continues {
            ClaimRule::Address
        } else {
            ClaimRule::NameAndAddress
        }
    }

    /// Waits until other nodes can see this node as a leader. Of two restored nodes that start
    /// together, at least one then finds the other.
    async fn wait_until_visible(&self) {
        // A node that cannot lead stays suspended, and still gives a `stale` backup.
        while self.node.is_sole_voter() && !leads_with_quorum(&self.node.status()) {
            runtime::sleep(MIN_CHECK_INTERVAL).await;
        }
        if let Some(discovery) = self.parts.discovery.filter(|_| self.node.is_sole_voter()) {
            drop(discovery.found());
            runtime::sleep(DISCOVERY_WAIT).await;
        }
    }

    async fn check(&mut self) -> Option<IdFault> {
        if !self.node.is_sole_voter() {
            self.resume().await;
            return None;
        }
        let config = self.parts.config;
        let mut peers = self.parts.peers.callers().within(MAX_CALLER_AGE);
        // Only a voter dials for Raft. This evidence needs no answer, which a firewall may prevent.
        let is_later_voter = |it: &&PeerAddress| {
            it.cluster.to_string() == self.own_cluster_id && self.node.is_later_id(it.id)
        };
        let later_voter = peers.iter().find(is_later_voter).cloned();
        if self.is_new_founder() {
            peers.extend(callers_of_other_clusters(
                self.parts,
                self.node,
                self.identity,
            ));
        }
        if let Some(rival) = &self.rival {
            let rule = self.rule_for(&rival.cluster_id);
            let others = rival.members.iter().filter(|it| !rule.matches(config, it));
            peers.extend(peer_status::addresses(&rival.cluster_id, others));
        }
        let asked = peer_status::of_peers(config, &peers);
        let (members, mut listed) = if self.checks_listed {
            join(asked, peer_status::of_listed(self.parts)).await
        } else {
            (asked.await, Vec::new())
        };
        if !self.node.is_sole_voter() {
            self.resume().await;
            return None;
        }
        if let Some(witness) = members.iter().find(|it| self.node.is_older_than(it)) {
            let reason = format!(
                "the data directory is an older copy: `{}` has voters that were added later",
                witness.node
            );
            return Some(IdFault::new(
                FaultCause::OlderCopy,
                reason,
                witness.members.clone(),
            ));
        }
        listed.retain(|it| it.cluster_id != self.own_cluster_id);
        let mut claiming = members
            .iter()
            .filter(|it| is_claimed_by(config, self.rule_for(&it.cluster_id), it, &members));
        if let Some(other) = listed.iter().find(|it| self.counts(it)) {
            self.suspend(other, explain_listed(other)).await;
        } else if let Some(other) = claiming.find(|it| self.counts(it)) {
            self.suspend(other, explain_claim(config, other, self.identity))
                .await;
        } else if let Some(caller) = later_voter {
            self.stop_serving(explain_later_voter(&caller));
        } else if self.checks_left > 1 {
            self.checks_left -= 1;
        } else {
            self.resume().await;
        }
        None
    }

    /// Returns whether the claim of `other` begins or continues a suspension.
    fn counts(&self, other: &NodeStatus) -> bool {
        // A follower in this node's own cluster may be following this node, and a leader
        // may be committing its own removal.
        let is_led = if other.cluster_id == self.own_cluster_id {
            leads_with_quorum(other) && other.members.iter().any(|it| it.id == other.id && it.voter)
        } else {
            has_leader(other)
        };
        other.role != Role::Removed && (self.is_rival(&other.cluster_id) || is_led)
    }

    fn stop_serving(&mut self, reason: Suspension) {
        self.checks_left = CHECKS_TO_RESUME;
        if !std::mem::replace(&mut self.has_logged, true) {
            tracing::error!("this node serves no keys or locks: {}", reason.text);
        }
        self.node.set_suspension(Some(reason));
        self.parts.gateway.follow_suspension();
    }

    async fn suspend(&mut self, other: &NodeStatus, reason: Suspension) {
        self.stop_serving(reason);
        let rival = RivalCluster {
            own_cluster_id: self.own_cluster_id.clone(),
            cluster_id: other.cluster_id.clone(),
            members: other.members.clone(),
        };
        self.store(Some(rival)).await;
    }

    async fn resume(&mut self) {
        self.checks_left = 0;
        if std::mem::take(&mut self.has_logged) {
            tracing::info!("this node serves keys and locks again");
        }
        if self.node.suspension().is_some() {
            self.node.set_suspension(None);
            self.parts.gateway.follow_suspension();
        }
        self.store(None).await;
    }

    async fn store(&mut self, rival: Option<RivalCluster>) {
        if std::mem::replace(&mut self.rival, rival.clone()) != rival
            && let Some(path) = self.parts.config.data_dir.clone()
        {
            let stored = runtime::blocking(move || RivalCluster::store(rival.as_ref(), &path));
            if let Err(error) = stored.await.flatten() {
                tracing::warn!("cannot record the suspension in the data directory: {error}");
            }
        }
    }
}

fn http_address(other: &NodeStatus) -> &str {
    let own = other.members.iter().find(|member| member.id == other.id);
    own.map_or("ADDRESS", |member| &member.http)
}

/// Joins sentences that have no full stops.
fn explained(reason: &str, steps: &[&str]) -> Suspension {
    Suspension {
        text: format!("{reason}. {}", steps.join(". ")),
        first_step: steps.first().map(|step| format!("{step}.")),
    }
}

fn explain_listed(other: &NodeStatus) -> Suspension {
    let reason = format!(
        "it was restored or recovered, and -join, -cluster or -discover names `{}` at {}, a member \
         of another cluster, {}",
        other.node,
        http_address(other),
        other.cluster_id
    );
    let choices = "If this node replaces the other cluster, stop and disable that cluster's nodes. To \
                   let one of them join, run `conclave reset` on it (it keeps the folder `multi`). To \
                   run two clusters, start this node without those flags. If the other cluster lists \
                   it as a member, remove it there";
    explained(&reason, &["Restore on one node only", choices])
}

fn explain_claim(config: &Config, other: &NodeStatus, own: &Identity) -> Suspension {
    let find = |rule: ClaimRule| other.members.iter().find(|it| rule.matches(config, it));
    if find(ClaimRule::NameAndAddress).is_none()
        && let Some(member) = find(ClaimRule::Address)
    {
        return explain_address(other, &member.node);
    }
    let keep = "To use this node's data, stop and disable the services of the other cluster, or \
                remove the member there";
    let give_up = format!(
        "To be that member, start this node with the member's data directory, or run `conclave \
         reset` on this one (it keeps the folder `multi`) and start it with -join {}",
        http_address(other)
    );
    // A recovered node usually replaces the other cluster, and may have the only copy of new writes.
    let steps = if is_restored(own) {
        [keep, give_up.as_str()]
    } else {
        [give_up.as_str(), keep]
    };
    let reason = format!(
        "it is a cluster of its own, but `{}` of cluster {} has a member with this node's name and \
         address",
        other.node, other.cluster_id
    );
    explained(&reason, &steps)
}

fn explain_address(other: &NodeStatus, member: &str) -> Suspension {
    let name = quoted(member.as_bytes());
    let reason = format!(
        "it is a cluster of its own, but `{}` of cluster {} has the member `{member}` at this node's \
         Raft address",
        other.node, other.cluster_id
    );
    let become_it = format!(
        "To be that member, start this node with -id {name} and the member's data directory"
    );
    let remove_it = format!(
        "If that member is gone, run `conclave members remove {name} --addr {}`, or stop that \
         cluster's nodes",
        http_address(other)
    );
    explained(&reason, &[become_it.as_str(), remove_it.as_str()])
}

fn explain_later_voter(caller: &PeerAddress) -> Suspension {
    let reason = "its data directory is an older copy: a voter that was added later dials it";
    let step = format!(
        "It heals once it reaches that voter at {}; check the network",
        caller.raft
    );
    explained(reason, &[step.as_str()])
}
