//! Replies to other nodes' bootstrap requests, in every state of this node.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use conclave_base::runtime::{self, clock};
use conclave_core::formation::{
    DirectoryId, FormRequest, FormationState, Founding, Group, PledgeStore, Reply, Seeker,
    SeekerState, SeekerStep,
};
use conclave_core::node::Node;
use conclave_core::raft::{Member, NodeId};
use conclave_core::storage::{Identity, write_seeking};
use parking_lot::Mutex;

use crate::config::Config;
use crate::network::{FormHandler, PeerServer};

/// Writes to `DIR/formation.json`; does nothing for an in-memory node.
#[derive(Debug)]
struct FormationFile(Option<PathBuf>);

impl PledgeStore for FormationFile {
    fn keep(&mut self, seeking: &SeekerState) -> std::io::Result<()> {
        match &self.0 {
            Some(directory) => write_seeking(directory, seeking),
            None => Ok(()),
        }
    }
}

/// The part that an empty node takes when its group forms a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FoundingRole {
    Founder,
    /// A read replica. The others found the cluster without it.
    NonVoter,
    /// A reset node. It shows that a cluster has existed, so a list with it founds none.
    Joiner,
}

/// This node's bootstrap state.
enum PresenceState {
    Elsewhere(String),
    /// The node is empty, and asks to join as a read replica.
    JoiningNonVoter,
    Seeking(Box<Seeker<FormationFile>>),
    /// Includes the node once it runs, to check which founders are still members.
    Member(Box<Identity>, Option<Node>),
}

/// Replies to bootstrap requests. Clones share their state.
#[derive(Clone)]
pub(crate) struct Presence {
    state: Arc<Mutex<PresenceState>>,
    member: Member,
    environment: String,
}

impl Presence {
    /// Starts serving bootstrap requests over the peer protocol.
    pub(crate) fn start(member: Member, environment: &str, peers: &PeerServer) -> Self {
        let this = Self {
            state: Arc::new(Mutex::new(PresenceState::Elsewhere(
                "it is starting".to_owned(),
            ))),
            member,
            environment: environment.to_owned(),
        };
        let answering = this.clone();
        let answer: FormHandler = Arc::new(move |question| {
            let reply = answering.answer(&question);
            Box::pin(std::future::ready(reply))
        });
        peers.answer_forming(answer);
        this
    }

    fn answer(&self, question: &FormRequest) -> Reply {
        match &mut *self.state.lock() {
            PresenceState::Seeking(seeker) => seeker.answer(question, clock::now()),
            PresenceState::Elsewhere(what) => Reply {
                from: None,
                member: self.member.clone(),
                state: FormationState::Elsewhere(what.clone()),
            },
            PresenceState::JoiningNonVoter => Reply {
                from: None,
                member: self.member.clone(),
                state: FormationState::NonVoter,
            },
            PresenceState::Member(identity, node) => Reply {
                from: identity.directory,
                member: Member {
                    name: identity.name.clone(),
                    ..self.member.clone()
                },
                state: FormationState::Member {
                    cluster: identity.cluster,
                    environment: self.environment.clone(),
                    founding: founding_for(identity, question.from, |id| {
                        node.as_ref().is_some_and(|node| node.is_nobodys(id))
                    }),
                },
            },
        }
    }

    /// Marks this node as not taking part in bootstrap; `what` is the reason.
    pub(crate) fn elsewhere(&self, what: &str) {
        *self.state.lock() = PresenceState::Elsewhere(what.to_owned());
    }

    /// Marks this node as empty and started with `-join`.
    pub(super) fn joining(&self, config: &Config) {
        if config.non_voter {
            *self.state.lock() = PresenceState::JoiningNonVoter;
        } else {
            self.elsewhere("it was started with -join and is waiting to be added");
        }
    }

    /// Marks this node as a cluster member.
    pub(crate) fn member(&self, identity: &Identity) {
        *self.state.lock() = PresenceState::Member(Box::new(identity.clone()), None);
    }

    /// Attaches the running node to the member state.
    pub(crate) fn runs(&self, started: &Node) {
        if let PresenceState::Member(_, node) = &mut *self.state.lock() {
            *node = Some(started.clone());
        }
    }

    /// Starts bootstrap. The directory id is durable when this returns.
    ///
    /// # Errors
    ///
    /// The disk fails.
    pub(super) async fn seek(
        &self,
        (group, role): (Group, FoundingRole),
        kept: Option<SeekerState>,
        directory: Option<PathBuf>,
    ) -> std::io::Result<()> {
        let (state, member) = (self.state.clone(), self.member.clone());
        runtime::blocking(move || {
            let seeker = Seeker::start(member, group, kept, FormationFile(directory))?;
            let seeker = match role {
                FoundingRole::Founder => seeker,
                FoundingRole::NonVoter => seeker.into_non_voter()?,
                FoundingRole::Joiner => seeker.into_joiner()?,
            };
            *state.lock() = PresenceState::Seeking(Box::new(seeker));
            Ok(())
        })
        .await?
    }

    /// Returns the request to send and the persisted bootstrap state, or `None` outside bootstrap.
    pub(crate) fn question(&self) -> Option<(FormRequest, SeekerState)> {
        match &*self.state.lock() {
            PresenceState::Seeking(seeker) => Some((seeker.question(), seeker.kept().clone())),
            _ => None,
        }
    }

    /// Decides the next step from a round of replies. May write to disk.
    ///
    /// # Errors
    ///
    /// A disk write fails; this node must stop.
    pub(super) async fn decide(&self, replies: Vec<Reply>) -> std::io::Result<SeekerStep> {
        let state = self.state.clone();
        let now: Instant = clock::now();
        runtime::blocking(move || match &mut *state.lock() {
            PresenceState::Seeking(seeker) => seeker.decide(&replies, now),
            _ => Ok(SeekerStep::Wait("it is a member".to_owned())),
        })
        .await?
    }

    /// Returns this node's directory id if the node is a member. Bootstrapping nodes may still be
    /// pledged to that id (see `formation`).
    pub(crate) fn directory(&self) -> Option<DirectoryId> {
        match &*self.state.lock() {
            PresenceState::Member(identity, _) => identity.directory,
            _ => None,
        }
    }

    /// Resumes bootstrap after a failed join.
    pub(super) fn seek_again(&self) {
        if let PresenceState::Seeking(seeker) = &mut *self.state.lock() {
            seeker.seek_again();
        }
    }
}

/// Returns the initial membership if `asking` is a founding member that is still in the cluster. A
/// removed member gets `None`, because it must never use its old id again.
fn founding_for(
    identity: &Identity,
    asking: DirectoryId,
    is_nobodys: impl FnOnce(NodeId) -> bool,
) -> Option<Founding> {
    let founding = identity.founding.as_ref()?;
    let founder = founding.founder(asking)?;
    (!is_nobodys(founder.id)).then(|| founding.clone())
}

#[cfg(test)]
mod tests {
    use conclave_core::formation::Founder;
    use conclave_core::raft::ClusterId;
    use conclave_core::storage::Formation;

    use super::*;

    #[test]
    fn only_a_founder_whose_id_is_a_members_is_told_its_place() {
        let founder = |id: u8| Founder {
            id: NodeId::from(id),
            directory: DirectoryId([id; 16]),
            member: Member::default(),
        };
        let cluster = ClusterId([7; 16]);
        let founding = Founding {
            cluster,
            attempt: 5,
            founders: vec![founder(1), founder(2)],
        };
        let identity = Identity {
            format: conclave_state::FIRST_FORMAT,
            cluster,
            id: 1,
            name: "n".to_owned(),
            formation: Formation::Formed,
            directory: Some(DirectoryId([1; 16])),
            founding: Some(founding.clone()),
            unconfirmed: false,
        };
        let reply_to = |digit, gone: &[NodeId]| {
            founding_for(&identity, DirectoryId([digit; 16]), |id| gone.contains(&id))
        };
        assert_eq!(reply_to(2, &[]), Some(founding.clone()));
        assert_eq!(reply_to(2, &[1]), Some(founding));
        assert_eq!(reply_to(2, &[2]), None, "it was removed");
        assert_eq!(reply_to(3, &[]), None, "not a founding member");
    }
}
