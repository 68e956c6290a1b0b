//! Asks the cluster about the member with this node's name. `evidence.rs` judges the answers.

use conclave_shared::NodeStatus;
use futures::future::{OptionFuture, join, join_all};
use serde::Deserialize;

use super::decision::{DirectoryState, NameHolder};
use super::evidence::{IdFault, LeaderAnswer, OwnFacts, is_same_address};
use crate::app::http_client;
use crate::app::parts::{NodeParts, members_named};
use crate::app::peer_status::{self, answer_limit, asker, leads_with_quorum};
use crate::config::{AddressOrigin, HostPort};
use crate::network::{PeerAddress, ask_advertised_address, ask_for_entry};
use crate::node::EntryPresence;
use crate::raft::EntryId;
use crate::runtime;
use crate::storage::Identity;

/// The inputs that the cluster gives to the decision.
#[derive(Debug)]
pub(in crate::app) struct Findings {
    pub(in crate::app) holder: NameHolder,
    /// The address of the original, or of a member that is elsewhere.
    pub(super) address: String,
    /// What the leader has shown about an intact or removed directory.
    pub(in crate::app) fault: Option<IdFault>,
    /// A leader with a quorum has answered every question.
    pub(in crate::app) is_complete: bool,
}

impl Findings {
    pub(in crate::app) const fn new(holder: NameHolder, address: String) -> Self {
        Self {
            holder,
            address,
            fault: None,
            is_complete: false,
        }
    }

    /// Returns the state of a directory whose own files show `state`.
    pub(in crate::app) fn state_after(&self, state: DirectoryState) -> DirectoryState {
        self.fault.as_ref().map_or(state, |fault| fault.state)
    }
}

/// The identity fields of `GET /api/status`.
#[derive(Debug, Deserialize)]
struct StatusIdentity {
    id: u64,
    cluster_id: String,
}

/// One node's questions about its identity.
pub(in crate::app) struct Inquiry<'a> {
    parts: &'a NodeParts<'a>,
    identity: &'a Identity,
    pub(in crate::app) own: OwnFacts,
}

impl<'a> Inquiry<'a> {
    pub(in crate::app) fn new(parts: &'a NodeParts<'a>, identity: &'a Identity) -> Self {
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
        let judged = async { Some(self.judge(&leader.await?).await) };
        Box::pin(self.while_stopped(judged)).await
    }

    /// Asks for a node that waits to heal. Also returns the leader that has answered.
    pub(super) async fn while_healing(&self) -> (Findings, Option<NodeStatus>) {
        let mut leaders = self.leaders().await;
        // An id is a log index. A lone leader whose log ends before it is an older copy itself.
        leaders.retain(|it| it.last_log_index >= self.own.id || it.members.len() > 1);
        let rank = |leader: &NodeStatus| (self.own.entry_at(leader).is_some(), leader.term);
        let leader = leaders.into_iter().max_by_key(rank);
        let holder = OptionFuture::from(leader.as_ref().map(|it| self.name_holder(it)));
        let findings = Box::pin(self.while_stopped(holder)).await;
        (findings, leader)
    }

    /// Judges a leader's status, and asks the further questions that it raises.
    pub(in crate::app) async fn judge(&self, leader: &NodeStatus) -> Findings {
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
            |answer| self.own.conflict_with(answer).map(|it| it.state) == Some(conflict.state);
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
    async fn while_stopped(&self, findings: impl Future<Output = Option<Findings>>) -> Findings {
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
        match futures::join!(at_last, at_own, findings) {
            (Some(last), ..) => Findings::new(NameHolder::Original, last),
            (_, Ok(Some(_)), _) => Findings::new(NameHolder::Original, own),
            (.., Some(findings)) => findings,
            (.., None) => Findings::new(NameHolder::Unknown, String::new()),
        }
    }

    /// Returns the advertised Raft address of the process that answers at `raft` with this identity.
    async fn advertised_at(&self, raft: &str) -> Option<String> {
        let config = self.parts.config;
        let address = PeerAddress {
            cluster: self.identity.cluster,
            id: self.identity.id,
            raft: raft.to_owned(),
        };
        let asked = Box::pin(ask_advertised_address(
            &address,
            asker(config),
            &self.own.raft,
        ));
        runtime::timeout(answer_limit(config), asked)
            .await
            .ok()?
            .ok()
    }

    /// Returns whether the node at an HTTP address has this identity.
    async fn has_status_at(&self, address: &HostPort) -> bool {
        let config = self.parts.config;
        let security = config.security.as_ref();
        let asked = Box::pin(http_client::send(address, "/api/status", None, security));
        let Ok(Ok((_, body))) = runtime::timeout(answer_limit(config), asked).await else {
            return false;
        };
        let own = self.identity;
        serde_json::from_slice::<StatusIdentity>(&body)
            .is_ok_and(|it| it.id == own.id && it.cluster_id == own.cluster.to_string())
    }
}
