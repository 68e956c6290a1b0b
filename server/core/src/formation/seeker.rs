//! The bootstrap state machine of an empty directory: when to pledge, form a cluster or join one.

mod waiting;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::{Duration, Instant};

use conclave_shared::limits;

use super::{
    DirectoryId, FormRequest, FormationState, Founder, Founding, Group, Pledge, Reply, SeekerState,
    normalised,
};
use crate::raft::{ClusterId, Member, NodeId};

/// A pledge counts for only this long after the last contact with its sender, so that the new
/// cluster starts with a live quorum.
const MAX_PLEDGE_AGE: Duration = Duration::from_secs(3);
/// Raft id of the first founder. The other founders get consecutive ids.
const FIRST_ID: NodeId = 1;
/// Maximum number of pledges tracked.
const MAX_PLEDGES: usize = 256;

/// Storage for the bootstrap state. The state is durable once `keep` returns `Ok`.
pub trait PledgeStore: Send {
    /// Replaces the stored state.
    ///
    /// # Errors
    ///
    /// A disk write fails; the node must stop.
    fn keep(&mut self, seeking: &SeekerState) -> io::Result<()>;
}

/// The next step after a round of requests.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SeekerStep {
    /// Poll again later; the text describes what the node is waiting for.
    Wait(String),
    /// The state has changed: poll again immediately.
    Again,
    /// This directory formed the cluster. The caller must persist the record before announcing it.
    Found(Founding),
    /// Another directory formed the cluster, with this one as a founder.
    Adopt(Founding),
    /// A cluster already exists: join it through these members.
    Join(Vec<Member>),
}

/// A pledge received from another directory.
#[derive(Debug)]
struct ReceivedPledge {
    member: Member,
    last_contact: Instant,
}

/// The phase of bootstrap.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum SeekerActivity {
    Seeking,
    /// The node is joining an existing cluster and leads no attempt meanwhile.
    Joining,
    /// The node has decided to form a cluster, which cannot be undone.
    Founding,
}

/// The bootstrap state machine of an empty directory.
#[derive(Debug)]
pub struct Seeker<L> {
    me: Member,
    group: Group,
    kept: SeekerState,
    ledger: L,
    held: BTreeMap<DirectoryId, ReceivedPledge>,
    doing: SeekerActivity,
    /// Set if the node only joins: its reply to every question.
    only_joins: Option<FormationState>,
    /// The HTTP addresses that answered as non-voters in the latest round. Only that round counts: a
    /// node may restart without the flag.
    non_voters: BTreeSet<String>,
}

impl<L: PledgeStore> Seeker<L> {
    /// Starts bootstrap, or resumes from the stored state. The state is durable when this returns.
    ///
    /// # Errors
    ///
    /// The disk fails.
    pub fn start(
        me: Member,
        group: Group,
        kept: Option<SeekerState>,
        mut ledger: L,
    ) -> io::Result<Self> {
        let kept = match kept {
            Some(kept) => kept,
            None => {
                let begun = SeekerState::begin(&me);
                ledger.keep(&begun)?;
                begun
            }
        };
        Ok(Self {
            me,
            group,
            kept,
            ledger,
            held: BTreeMap::new(),
            doing: SeekerActivity::Seeking,
            only_joins: None,
            non_voters: BTreeSet::new(),
        })
    }

    /// Makes the node wait for a cluster, without giving or taking pledges. A pledge from an earlier
    /// start still binds it, because it may be a founder already.
    ///
    /// # Errors
    ///
    /// The disk fails.
    pub fn into_non_voter(self) -> io::Result<Self> {
        self.only_joining(FormationState::NonVoter)
    }

    /// As [`Self::into_non_voter`], for a node that was reset. A list forms no cluster without it.
    ///
    /// # Errors
    ///
    /// The disk fails.
    pub fn into_joiner(self) -> io::Result<Self> {
        let reason = "it was reset, and only joins an existing cluster".to_owned();
        self.only_joining(FormationState::Elsewhere(reason))
    }

    fn only_joining(mut self, reply: FormationState) -> io::Result<Self> {
        self.only_joins = Some(reply);
        if self.kept.leads() {
            // Its replies release the nodes that are pledged to it, so that attempt must never resume.
            self.lead()?;
        }
        Ok(self)
    }

    /// Returns the stored state.
    #[must_use]
    pub const fn kept(&self) -> &SeekerState {
        &self.kept
    }

    /// Returns the request to send to other nodes. It also carries the pledge.
    #[must_use]
    pub fn question(&self) -> FormRequest {
        FormRequest {
            from: self.kept.directory,
            member: self.me.clone(),
            group: Some(self.group.clone()),
            pledge: self
                .only_joins
                .is_none()
                .then_some((self.kept.pledge.leader, self.kept.pledge.attempt)),
        }
    }

    /// Replies to another node, and counts its pledge if it is for the current attempt.
    pub fn answer(&mut self, question: &FormRequest, now: Instant) -> Reply {
        if let Some(state) = &self.only_joins {
            return Reply {
                from: Some(self.kept.directory),
                member: self.me.clone(),
                state: state.clone(),
            };
        }
        let own = (self.kept.directory, self.kept.pledge.attempt);
        let counts = self.kept.leads()
            && self.doing == SeekerActivity::Seeking
            && question.from != self.kept.directory
            && question.pledge == Some(own)
            && question.group.as_ref() == Some(&self.group);
        if counts {
            self.hold(question, now);
        }
        let leads = self.kept.leads() && self.doing != SeekerActivity::Joining;
        Reply {
            from: Some(self.kept.directory),
            member: self.me.clone(),
            state: FormationState::Seeking {
                group: self.group.clone(),
                leads: leads.then_some(self.kept.pledge.attempt),
                pledged_to: self.kept.pledge.name.clone(),
            },
        }
    }

    fn hold(&mut self, question: &FormRequest, now: Instant) {
        // If a node returns with a new data directory, drop the pledge of its old directory.
        // Dropping a pledge is always safe.
        let member = &question.member;
        let same = |other: &Member| other.name == member.name || other.http == member.http;
        if same(&self.me) {
            return;
        }
        self.held
            .retain(|id, held| *id == question.from || !same(&held.member));
        if self.held.len() < MAX_PLEDGES {
            let held = ReceivedPledge {
                member: member.clone(),
                last_contact: now,
            };
            self.held.insert(question.from, held);
        }
    }

    /// Resumes bootstrap after a failed join.
    pub fn seek_again(&mut self) {
        if self.doing == SeekerActivity::Joining {
            self.doing = SeekerActivity::Seeking;
        }
    }

    /// Decides the next step from a round of replies.
    ///
    /// # Errors
    ///
    /// A disk write fails; the node must stop.
    pub fn decide(&mut self, replies: &[Reply], now: Instant) -> io::Result<SeekerStep> {
        if let Some(founding) = self.founding_with_me(replies) {
            return Ok(SeekerStep::Adopt(founding));
        }
        if !self.kept.leads() && self.is_released(replies) {
            self.lead()?;
        }
        let members = self.members(replies);
        if !members.is_empty() {
            if !self.kept.leads() {
                let text = "a cluster exists, but this node is pledged".to_owned();
                return Ok(SeekerStep::Wait(self.waits_for_leader(&text)));
            }
            // End the current attempt, so that nodes pledged to it can join too.
            self.lead()?;
            self.doing = SeekerActivity::Joining;
            return Ok(SeekerStep::Join(members));
        }
        if !self.kept.leads() {
            return Ok(SeekerStep::Wait(self.waits_for_leader("pledged")));
        }
        if let Some(state) = &self.only_joins {
            let text = match state {
                FormationState::NonVoter => {
                    "this node runs with -non-voter, and joins once the other nodes have formed a cluster"
                }
                _ => "this node was reset, and only joins an existing cluster",
            };
            return Ok(SeekerStep::Wait(text.to_owned()));
        }
        self.note_non_voters(replies);
        if let Some(better) = self.better_leader(replies) {
            tracing::info!(
                leader = %better.name,
                "pledged to `{}` as a founding member of its cluster", better.name
            );
            self.keep(better)?;
            return Ok(SeekerStep::Again);
        }
        if self.is_enough(now) {
            self.doing = SeekerActivity::Founding;
            return Ok(SeekerStep::Found(self.found(now)));
        }
        Ok(SeekerStep::Wait(self.waits_for_pledges(replies, now)))
    }

    fn note_non_voters(&mut self, replies: &[Reply]) {
        let non_voters = replies
            .iter()
            .filter(|it| it.state == FormationState::NonVoter);
        self.non_voters = non_voters.map(|it| normalised(&it.member.http)).collect();
        self.non_voters.remove(&normalised(&self.me.http));
        let non_voters = &self.non_voters;
        self.held
            .retain(|_, held| !non_voters.contains(&normalised(&held.member.http)));
    }

    /// Returns the addresses of a list that a new cluster needs as founders, in order.
    fn founders_of<'a>(&self, list: &'a [String]) -> Vec<&'a String> {
        list.iter()
            .filter(|http| !self.non_voters.contains(*http))
            .collect()
    }

    /// Returns whether a listed node is the one that forms the cluster.
    fn is_first_founder(&self, list: &[String], member: &Member) -> bool {
        self.founders_of(list).first() == Some(&&normalised(&member.http))
    }

    fn keep(&mut self, pledge: Pledge) -> io::Result<()> {
        let next = SeekerState {
            pledge,
            ..self.kept.clone()
        };
        // Drop the received pledges first: once a reply shows that the attempt is over, their
        // senders may pledge to another node.
        self.held.clear();
        self.ledger.keep(&next)?;
        self.kept = next;
        Ok(())
    }

    /// Starts a new attempt, ending the previous one.
    fn lead(&mut self) -> io::Result<()> {
        self.keep(SeekerState::own(self.kept.directory, &self.me))
    }

    fn founding_with_me(&self, replies: &[Reply]) -> Option<Founding> {
        let pledge = &self.kept.pledge;
        replies.iter().find_map(|reply| {
            let FormationState::Member {
                founding: Some(founding),
                ..
            } = &reply.state
            else {
                return None;
            };
            let leader = founding.founders.first()?.directory;
            let is_ours = (leader, founding.attempt) == (pledge.leader, pledge.attempt);
            let me = founding.founder(self.kept.directory);
            (is_ours && me.is_some()).then(|| founding.clone())
        })
    }

    /// Returns whether the attempt that this node is pledged to has ended without this node. Only a
    /// reply from the pledge's recipient can prove that.
    fn is_released(&self, replies: &[Reply]) -> bool {
        let pledge = &self.kept.pledge;
        replies
            .iter()
            .filter(|reply| reply.from == Some(pledge.leader))
            .any(|reply| match &reply.state {
                FormationState::Seeking { leads, .. } => *leads != Some(pledge.attempt),
                // If this directory were a founder, the reply would include the founding record.
                FormationState::Member { founding, .. } => founding.is_none(),
                FormationState::Elsewhere(_) => false,
                FormationState::NonVoter => true,
            })
    }

    /// Returns the members to join through.
    fn members(&self, replies: &[Reply]) -> Vec<Member> {
        let is_ours = |reply: &&Reply| match (&reply.state, &self.group) {
            (FormationState::Member { .. }, Group::List(list)) => {
                list.contains(&normalised(&reply.member.http))
            }
            (FormationState::Member { environment, .. }, Group::Environment { name, .. }) => {
                environment == name
            }
            _ => false,
        };
        replies
            .iter()
            .filter(is_ours)
            .map(|reply| reply.member.clone())
            .collect()
    }

    /// Returns true if enough nodes replied to form a cluster. A node that pledged earlier could
    /// wait forever for a recipient that has been shut down for good.
    fn could_form(&self, replies: &[Reply]) -> bool {
        let here = replies.iter().filter(|reply| {
            matches!(&reply.state, FormationState::Seeking { group, .. } if *group == self.group)
        });
        let needed = match &self.group {
            Group::List(list) => self.founders_of(list).len(),
            Group::Environment { expect, .. } => usize::try_from(*expect).unwrap_or(usize::MAX),
        };
        here.count() + 1 >= needed
    }

    /// Returns a pledge to the lowest-sorting node that leads an attempt, if it sorts before this
    /// node.
    fn better_leader(&self, replies: &[Reply]) -> Option<Pledge> {
        if !self.could_form(replies) {
            return None;
        }
        let own = self.key(self.kept.directory, &self.me);
        let pledge = |reply: &Reply| {
            let FormationState::Seeking {
                group,
                leads: Some(attempt),
                ..
            } = &reply.state
            else {
                return None;
            };
            let directory = reply.from.filter(|_| *group == self.group)?;
            let key = self.key(directory, &reply.member);
            // With a fixed address list, only the first founder in the list may receive pledges.
            let may_lead = match &self.group {
                Group::List(list) => self.is_first_founder(list, &reply.member),
                Group::Environment { .. } => true,
            };
            let to = Pledge {
                leader: directory,
                attempt: *attempt,
                name: reply.member.name.clone(),
                raft: reply.member.raft.clone(),
            };
            (may_lead && key < own).then_some((key, to))
        };
        let better = replies
            .iter()
            .filter_map(pledge)
            .min_by_key(|(key, _)| key.clone());
        better.map(|(_, to)| to)
    }

    fn key(&self, directory: DirectoryId, member: &Member) -> (String, DirectoryId) {
        match &self.group {
            Group::List(_) => (normalised(&member.http), directory),
            Group::Environment { .. } => (member.name.clone(), directory),
        }
    }

    fn fresh(&self, now: Instant) -> impl Iterator<Item = (DirectoryId, &Member)> {
        self.held
            .iter()
            .filter(move |(_, held)| {
                now.saturating_duration_since(held.last_contact) < MAX_PLEDGE_AGE
            })
            .map(|(id, held)| (*id, &held.member))
    }

    fn is_enough(&self, now: Instant) -> bool {
        match &self.group {
            Group::List(list) => {
                let others = self.fresh(now).map(|(_, member)| normalised(&member.http));
                let here: BTreeSet<_> = others.chain([normalised(&self.me.http)]).collect();
                self.founders_of(list)
                    .iter()
                    .all(|http| here.contains(*http))
            }
            Group::Environment { expect, .. } => self.fresh(now).count() as u64 + 1 >= *expect,
        }
    }

    fn found(&self, now: Instant) -> Founding {
        let mut others: Vec<_> = self.fresh(now).collect();
        others.sort_by_key(|(id, member)| self.key(*id, member));
        others.truncate(limits::VOTERS - 1);
        let all = std::iter::once((self.kept.directory, &self.me)).chain(others);
        let founders = (FIRST_ID..).zip(all);
        Founding {
            cluster: ClusterId::random(),
            attempt: self.kept.pledge.attempt,
            founders: founders
                .map(|(id, (directory, member))| Founder {
                    id,
                    directory,
                    member: member.clone(),
                })
                .collect(),
        }
    }
}
