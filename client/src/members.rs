//! The addresses that requests go to: the given ones, and those of the other members.
//!
//! A member's own address is used only after it has responded as part of the same cluster. Behind a
//! port forward or a load balancer, it may lead nowhere or to another cluster. A read replica may be far
//! away, so it is used only if it was given.

use std::collections::BTreeMap;
use std::time::Duration;

use conclave_shared::MemberAddress;
use futures::stream::{FuturesUnordered, StreamExt as _};
use serde::Deserialize;
use tokio::time::{Instant, timeout, timeout_at};

use crate::address::Address;
use crate::cluster::MAX_DURATION;
use crate::{Conclave, Response, Result};

/// Time between two searches for members, and for which an answer shows that a node is there.
const SEARCH_INTERVAL: Duration = Duration::from_secs(10);
/// Time limit for one node's status.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);
/// Time for the other members to respond, once a majority is known.
const MINORITY_WAIT: Duration = Duration::from_millis(20);

/// How far the first search for members has come.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct SearchProgress {
    /// The time from which the addresses have included a majority of the voters, or the search's end.
    majority_at: Option<Instant>,
    is_done: bool,
}

#[derive(Debug)]
pub(crate) struct Members {
    pub(crate) given: Vec<Address>,
    learned: Vec<Address>,
    /// The address that gets the next request.
    pub(crate) current: Address,
    /// The time of each address's last answer.
    answers: Vec<(Address, Instant)>,
    /// Where and when the last search began.
    searched: Option<(Address, Instant)>,
    cluster_id: Option<String>,
}

impl Members {
    /// `given` is not empty.
    pub(crate) fn new(given: Vec<Address>) -> Self {
        Self {
            current: given[0].clone(),
            given,
            learned: Vec::new(),
            answers: Vec::new(),
            searched: None,
            cluster_id: None,
        }
    }

    pub(crate) fn count(&self) -> u32 {
        u32::try_from(self.given.len() + self.learned.len()).unwrap_or(u32::MAX)
    }

    /// Returns all addresses, the current one first.
    pub(crate) fn in_order(&self) -> Vec<Address> {
        let mut all: Vec<_> = self.given.iter().chain(&self.learned).cloned().collect();
        let current = all.iter().position(|address| *address == self.current);
        all.rotate_left(current.unwrap_or(0));
        all
    }

    pub(crate) fn note_answer(&mut self, address: &Address) {
        let now = Instant::now();
        if let Some((_, at)) = self.answers.iter_mut().find(|(it, _)| it == address) {
            *at = now;
        } else {
            self.answers.retain(|(_, at)| now - *at < SEARCH_INTERVAL);
            self.answers.push((address.clone(), now));
        }
    }

    fn answered_at(&self, address: &Address) -> Option<Instant> {
        Some(self.answers.iter().find(|(it, _)| it == address)?.1)
    }

    /// Returns true if the address has answered lately.
    pub(crate) fn has_answered(&self, address: &Address) -> bool {
        self.answered_at(address)
            .is_some_and(|at| at.elapsed() < SEARCH_INTERVAL)
    }

    pub(crate) fn answered_since(&self, address: &Address, since: Instant) -> bool {
        self.answered_at(address).is_some_and(|at| at >= since)
    }

    pub(crate) fn first_answered(&self, among: &[Address], since: Instant) -> Option<Address> {
        let found = among.iter().find(|it| self.answered_since(it, since));
        found.cloned()
    }

    fn is_search_due(&self, from: &Address) -> bool {
        let Some((searched, at)) = &self.searched else {
            return true;
        };
        // The search's first request also tells a silent node from a slow one.
        let needs_answer = searched != from && !self.has_answered(from);
        needs_answer || at.elapsed() >= SEARCH_INTERVAL
    }

    /// Moves on to the next address, unless another request has done so.
    pub(crate) fn leave(&mut self, failed: &Address) {
        if let [first, next, ..] = &self.in_order()[..]
            && first == failed
        {
            self.current = next.clone();
        }
    }
}

/// The part of `GET /api/status` that the search needs.
#[derive(Deserialize)]
struct Membership {
    id: u64,
    cluster_id: String,
    members: Vec<MemberAddress>,
    read_replicas: Vec<u64>,
}

impl Conclave {
    /// Waits for at most `limit` until [`addresses`](Self::addresses) has the other members. Returns
    /// the cluster's id, if a node has told it.
    pub async fn learn_members(&self, limit: Duration) -> Option<String> {
        self.learn(limit, limit).await
    }

    /// As [`learn_members`](Self::learn_members), but does not wait for dead members once the
    /// addresses include a majority of the voters. One of those works whenever the cluster does.
    pub async fn learn_majority(&self, limit: Duration) -> Option<String> {
        self.learn(limit, MINORITY_WAIT).await
    }

    async fn learn(&self, limit: Duration, minority_wait: Duration) -> Option<String> {
        if !self.shared.is_direct {
            // The search in the background may have begun at a silent address.
            let current = self.shared.members.lock().current.clone();
            let learned = async {
                tokio::select! {
                    biased;
                    () = self.searched(minority_wait) => {}
                    _ = self.members_of(&current) => {}
                }
            };
            drop(timeout(limit, learned).await);
        }
        self.shared.members.lock().cluster_id.clone()
    }

    /// Waits until any search has ended, or has known a majority for `minority_wait`.
    async fn searched(&self, minority_wait: Duration) {
        let mut progress = self.shared.search.subscribe();
        drop(progress.wait_for(|it| it.majority_at.is_some()).await);
        let majority_at = progress.borrow().majority_at.unwrap_or_else(Instant::now);
        let until = majority_at + minority_wait.min(MAX_DURATION);
        drop(timeout_at(until, progress.wait_for(|it| it.is_done)).await);
    }

    /// Asks the node at `from` for the other members in the background, if that is due.
    pub(crate) fn search_members(&self, from: &Address) {
        let mut members = self.shared.members.lock();
        if self.shared.is_direct || !members.is_search_due(from) {
            return;
        }
        members.searched = Some((from.clone(), Instant::now()));
        let (cluster, from) = (self.clone(), from.clone());
        tokio::spawn(async move {
            let learned = cluster.members_of(&from).await;
            let mut members = cluster.shared.members.lock();
            match learned {
                Some(learned) => members.learned = learned,
                None => members.searched = None,
            }
        });
    }

    async fn members_of(&self, from: &Address) -> Option<Vec<Address>> {
        let own = self.membership(from).await?;
        self.shared.members.lock().cluster_id = Some(own.cluster_id.clone());
        let mut checks = FuturesUnordered::new();
        for (index, member) in own.members.iter().enumerate() {
            if !own.read_replicas.contains(&member.id) {
                checks.push(self.check_member(index, &own));
            }
        }
        let voters = own.members.iter().filter(|it| it.voter).count();
        // The node at `from` is known, even if its own address leads nowhere.
        let is_own_voter = own.members.iter().any(|it| it.voter && it.id == own.id);
        let (mut known_voters, mut known) = (usize::from(is_own_voter), BTreeMap::new());
        loop {
            if 2 * known_voters > voters {
                self.note_progress(false);
            }
            let Some(checked) = checks.next().await else {
                break;
            };
            if let Some((index, address)) = checked {
                let member = &own.members[index];
                known_voters += usize::from(member.voter && member.id != own.id);
                known.insert(index, address);
            }
        }
        self.note_progress(true);
        let given = &self.shared.members.lock().given;
        Some(
            known
                .into_values()
                .filter(|it| !given.contains(it))
                .collect(),
        )
    }

    fn note_progress(&self, is_done: bool) {
        self.shared.search.send_modify(|progress| {
            progress.majority_at.get_or_insert_with(Instant::now);
            progress.is_done |= is_done;
        });
    }

    /// Returns `index` and that member's address, if the address is known or leads to this cluster.
    async fn check_member(&self, index: usize, own: &Membership) -> Option<(usize, Address)> {
        let address = Address::parse(&own.members[index].http)?;
        let is_known = self.shared.members.lock().in_order().contains(&address);
        if !is_known {
            if self.membership(&address).await?.cluster_id != own.cluster_id {
                return None;
            }
            // Usable at once: another member may take until the time limit.
            let learned = &mut self.shared.members.lock().learned;
            if !learned.contains(&address) {
                learned.push(address.clone());
            }
        }
        Some((index, address))
    }

    /// Returns the id of the cluster that gets the next request, if a node tells it within `limit`.
    pub(crate) async fn present_id(&self, limit: Duration) -> Option<String> {
        let current = self.shared.members.lock().current.clone();
        let status = self.status_of(&current, limit).await.ok()?;
        Some(status.json::<Membership>().ok()?.cluster_id)
    }

    async fn membership(&self, address: &Address) -> Option<Membership> {
        self.status_of(address, STATUS_TIMEOUT)
            .await
            .ok()?
            .json()
            .ok()
    }

    pub(crate) async fn status_of(&self, address: &Address, limit: Duration) -> Result<Response> {
        let request = self.request("GET", "/api/status");
        let deadline = Instant::now() + limit;
        let attempt = request.attempt(address, deadline).await;
        let response = request.finish(attempt, deadline).await;
        response.map_err(|failed| failed.error)
    }
}
