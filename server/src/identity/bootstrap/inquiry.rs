//! Asks the cluster about the member with this node's name. `evidence.rs` judges the answers.

use std::future::ready;

use conclave_base::runtime::{self, clock};
use conclave_core::formation::is_same_address;
use conclave_core::node::EntryPresence;
use conclave_core::raft::EntryId;
use conclave_core::storage::Identity;
use conclave_shared::{MemberAddress, NodeStatus};
use futures::FutureExt as _;
use futures::future::{OptionFuture, join, join_all};

use super::decision::{DirectoryState, NameHolder};
use super::evidence::{IdFault, LeaderAnswer, OwnFacts, ProbeAnswer, time_to_reach};
use crate::config::{AddressOrigin, HostPort};
use crate::identity::parts::{NodeParts, members_named};
use crate::identity::peer_status::{self, answer_limit, asker, leads_with_quorum};
use crate::network::{PeerAddress, ReachedMember, ask_advertised_address, ask_for_entry};

/// The inputs that the cluster gives to the decision.
#[derive(Debug)]
pub(crate) struct Findings {
    pub(crate) holder: NameHolder,
    /// The address of the original, or of a member that is elsewhere.
    pub(super) address: String,
    /// What the leader has shown about an intact or removed directory.
    pub(crate) fault: Option<IdFault>,
    /// A leader with a quorum has answered every question.
    pub(crate) is_complete: bool,
}

impl Findings {
    pub(crate) const fn new(holder: NameHolder, address: String) -> Self {
        Self {
            holder,
            address,
            fault: None,
            is_complete: false,
        }
    }

    /// Returns the state of a directory whose own files show `state`.
    pub(crate) fn state_after(&self, state: DirectoryState) -> DirectoryState {
        self.fault
            .as_ref()
            .map_or(state, |_| DirectoryState::Faulty)
    }
}

/// One node's questions about its identity.
pub(crate) struct Inquiry<'a> {
    parts: &'a NodeParts<'a>,
    identity: &'a Identity,
    pub(crate) own: OwnFacts,
}

impl<'a> Inquiry<'a> {
    pub(crate) fn new(parts: &'a NodeParts<'a>, identity: &'a Identity) -> Self {
        let own = OwnFacts {
            id: identity.id,
            name: identity.name.clone(),
            raft: parts.config.raft.to_string(),
            is_derived: parts.config.address_origin == AddressOrigin::Derived,
            is_confirmed: !identity.unconfirmed,
            members: Vec::new(),
            log: None,
        };
        Self {
            parts,
            identity,
            own,
        }
    }

    /// Asks before Raft starts. It takes the first leader that answers, so that a dead member delays
    /// no start.
    pub(super) async fn at_start(&self) -> Findings {
        let (cluster, listed) = (self.identity.cluster, members_named(self.parts.config));
        let leader = peer_status::first_leader(self.parts, cluster, &self.own.members, &listed);
        let leader = Box::pin(leader).shared();
        let judged = async { Some(self.judge(&leader.clone().await?).await) };
        Box::pin(self.while_stopped(leader.clone(), judged)).await
    }

    /// Asks for a node that waits to heal. Also returns the leader that has answered.
    pub(super) async fn while_healing(&self) -> (Findings, Option<NodeStatus>) {
        let mut leaders = self.leaders().await;
        // An id is a log index. A lone leader whose log ends before it is an older copy itself.
        leaders.retain(|it| it.last_log_index >= self.own.id || it.members.len() > 1);
        let rank = |leader: &NodeStatus| (self.own.entry_at(leader).is_some(), leader.term);
        let leader = leaders.into_iter().max_by_key(rank);
        let holder = OptionFuture::from(leader.as_ref().map(|it| self.name_holder(it)));
        let findings = Box::pin(self.while_stopped(ready(leader.clone()), holder)).await;
        (findings, leader)
    }

    /// Judges a leader's status, and asks the further questions that it raises.
    pub(crate) async fn judge(&self, leader: &NodeStatus) -> Findings {
        let (findings, answer) =
            join(self.name_holder(leader), self.complete(leader.clone())).await;
        let has_compared = answer.entry.is_some() || self.committed().is_none();
        Findings {
            fault: self.fault(&answer).await,
            is_complete: leads_with_quorum(leader) && has_compared,
            ..findings
        }
    }

    async fn leaders(&self) -> Vec<NodeStatus> {
        peer_status::leaders(self.parts, self.identity.cluster, &self.own.members).await
    }

    async fn fault(&self, answer: &LeaderAnswer) -> Option<IdFault> {
        let leader = &answer.status;
        let Some(conflict) = self.own.conflict_with(answer) else {
            return self.own.loss_known_to(leader);
        };
        // Two leaders with a quorum exist only if some logs were restored. Nothing shows which is right.
        let mut others = self.leaders().await;
        others.retain(|other| other.id != leader.id);
        let answers = join_all(others.into_iter().map(|other| self.complete(other))).await;
        let agrees =
            |answer| self.own.conflict_with(answer).map(|it| it.cause) == Some(conflict.cause);
        answers.iter().all(agrees).then_some(conflict)
    }

    fn committed(&self) -> Option<EntryId> {
        self.own.log?.committed
    }

    /// Adds whether the leader has this node's last committed entry.
    async fn complete(&self, status: NodeStatus) -> LeaderAnswer {
        let entry = match self.committed().filter(|_| leads_with_quorum(&status)) {
            // The usual case needs no question: this leader has written the entry.
            Some(own) if own.term == status.term && own.index <= status.last_log_index => {
                Some(EntryPresence::Present)
            }
            Some(own) => self.ask_for_entry(&status, own).await,
            None => None,
        };
        LeaderAnswer { status, entry }
    }

    async fn ask_for_entry(&self, leader: &NodeStatus, entry: EntryId) -> Option<EntryPresence> {
        let config = self.parts.config;
        let member = leader.members.iter().find(|it| it.id == leader.id);
        let address = peer_status::addresses(&leader.cluster_id, member).pop()?;
        let asked = Box::pin(ask_for_entry(&address, asker(config), entry));
        runtime::timeout(answer_limit(config), asked)
            .await
            .ok()?
            .ok()
    }

    async fn name_holder(&self, leader: &NodeStatus) -> Findings {
        // A deposed leader may list an address that this member has left.
        if !leads_with_quorum(leader) {
            return Findings::new(NameHolder::Unknown, String::new());
        }
        if let Some(listed) = self.own.entry_at(leader)
            && !is_same_address(&listed.raft, &self.own.raft)
            && let Some(advertised) = self.advertised_at(&listed.raft).await
            // The listed address may still lead to this process, under another name.
            && advertised != self.own.raft
        {
            return Findings::new(NameHolder::Original, listed.http.clone());
        }
        let elsewhere = self.own.namesake_elsewhere(leader);
        let address = elsewhere.map(|it| it.raft.clone()).unwrap_or_default();
        Findings::new(self.own.name_holder(leader), address)
    }

    /// Adds to `findings` what only a node without a running Raft can ask. Its own ports answer for no
    /// id, so every answer comes from another process.
    async fn while_stopped(
        &self,
        leader: impl Future<Output = Option<NodeStatus>> + Clone,
        findings: impl Future<Output = Option<Findings>>,
    ) -> Findings {
        let own = self.parts.config.http.to_string();
        let last = self.parts.directory.and_then(|it| it.last_address());
        let at_last = async {
            let last = last.filter(|last| *last != own)?;
            self.has_status_at(&last.parse().ok()?)
                .await
                .then_some(last)
        };
        // A cloned machine has its original's flags. A node may be unable to reach its own address,
        // and must not wait long for it at every start.
        let limit = answer_limit(self.parts.config) / 4;
        let at_own = runtime::timeout(limit, self.advertised_at(&self.own.raft));
        let at_listed = Box::pin(self.original_found_by_members(leader));
        match futures::join!(at_last, at_own, at_listed, findings) {
            (Some(last), ..) => Findings::new(NameHolder::Original, last),
            (_, Ok(Some(_)), ..) => Findings::new(NameHolder::Original, own),
            (_, _, Some(listed), _) => Findings::new(NameHolder::Original, listed),
            (.., Some(findings)) => findings,
            (.., None) => Findings::new(NameHolder::Unknown, String::new()),
        }
    }

    /// Returns the listed HTTP address of this node, if another member finds the original. A clone
    /// whose host name leads to itself cannot find it alone.
    ///
    /// Only the node's own list says whom to ask. A caller, or a leader at another address, may be a
    /// clone that takes its fellow clone for the original.
    async fn original_found_by_members(
        &self,
        leader: impl Future<Output = Option<NodeStatus>> + Clone,
    ) -> Option<String> {
        let listed = self.own.listed()?;
        let others = self.own.members.iter().filter(|it| it.id != listed.id);
        let answers = join_all(others.map(|it| self.ask_to_probe(it, leader.clone()))).await;
        let answers: Vec<_> = answers.into_iter().flatten().collect();
        tracing::debug!(?answers, "asked the members to look for the original");
        let leader = leader.await;
        let finder = self.own.finder_of_original(&answers, leader.as_ref())?;
        tracing::warn!(
            "`{}` has reached another process with this node's id at {}",
            finder.node,
            listed.raft
        );
        Some(listed.http.clone())
    }

    /// Asks a member to probe this node's address. Returns `None` without an answer.
    async fn ask_to_probe<'m>(
        &self,
        member: &'m MemberAddress,
        leader: impl Future<Output = Option<NodeStatus>>,
    ) -> Option<ProbeAnswer<'m>> {
        let config = self.parts.config;
        let (began, limit) = (clock::now(), answer_limit(config));
        let address = PeerAddress {
            cluster: self.identity.cluster,
            id: member.id,
            raft: member.raft.clone(),
        };
        let give_up = async {
            let leader = leader.await;
            let time = time_to_reach(member, leader.as_ref(), limit);
            runtime::sleep(time.saturating_sub(clock::since(began))).await;
        };
        let reached = tokio::select! {
            biased;
            reached = Box::pin(ReachedMember::connect(&address, asker(config))) => reached.ok()?,
            () = give_up => return None,
        };
        let asked = Box::pin(reached.find_process(self.own.id));
        let found_at = runtime::timeout(limit, asked).await.ok()?.ok()?;
        Some(ProbeAnswer { member, found_at })
    }

    /// Returns the advertised Raft address of the process that answers at `raft` with this identity.
    async fn advertised_at(&self, raft: &str) -> Option<String> {
        let config = self.parts.config;
        let address = PeerAddress {
            cluster: self.identity.cluster,
            id: self.identity.id,
            raft: raft.to_owned(),
        };
        let asked = Box::pin(ask_advertised_address(&address, asker(config)));
        runtime::timeout(answer_limit(config), asked)
            .await
            .ok()?
            .ok()
    }

    /// Returns whether the node at an HTTP address has this identity.
    async fn has_status_at(&self, address: &HostPort) -> bool {
        let (config, own) = (self.parts.config, self.identity);
        let status = peer_status::at_http(config, address, answer_limit(config)).await;
        status.is_ok_and(|it| it.id == own.id && it.cluster_id == own.cluster.to_string())
    }
}
