//! The addresses that requests go to: the given ones, and those of the other members.
//!
//! A member's own address is used only after it has responded as part of the same cluster. Behind a
//! port forward or a load balancer, it may lead nowhere or to another cluster. A read replica may be far
//! away, so it is used only if it was given.

use std::time::Duration;

use conclave_shared::MemberAddress;
use futures::future::join_all;
use serde::Deserialize;
use tokio::time::Instant;

use crate::address::Address;
use crate::{Conclave, Response, Result};

/// Shortest time between two searches for members.
const SEARCH_INTERVAL: Duration = Duration::from_secs(10);
/// Time limit for one node's status.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(crate) struct Members {
    pub(crate) given: Vec<Address>,
    learned: Vec<Address>,
    /// The address that gets the next request.
    pub(crate) current: Address,
    searched_at: Option<Instant>,
    has_searched: bool,
    cluster_id: Option<String>,
}

impl Members {
    /// `given` is not empty.
    pub(crate) fn new(given: Vec<Address>) -> Self {
        Self {
            current: given[0].clone(),
            given,
            learned: Vec::new(),
            searched_at: None,
            has_searched: false,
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
    cluster_id: String,
    members: Vec<MemberAddress>,
    read_replicas: Vec<u64>,
}

impl Conclave {
    /// Waits for at most `limit` until [`addresses`](Self::addresses) has the other members. Returns
    /// the cluster's id, if a node has told it.
    pub async fn learn_members(&self, limit: Duration) -> Option<String> {
        let members = &self.shared.members;
        if !members.lock().has_searched && !self.shared.is_direct {
            // The search in the background may have begun at a silent address.
            let current = members.lock().current.clone();
            drop(tokio::time::timeout(limit, self.members_of(&current)).await);
        }
        members.lock().cluster_id.clone()
    }

    /// Asks the node at `from` for the other members in the background, if that is due.
    pub(crate) fn search_members(&self, from: &Address) {
        let mut members = self.shared.members.lock();
        let is_recent = (members.searched_at).is_some_and(|at| at.elapsed() < SEARCH_INTERVAL);
        if self.shared.is_direct || is_recent {
            return;
        }
        members.searched_at = Some(Instant::now());
        let (cluster, from) = (self.clone(), from.clone());
        tokio::spawn(async move {
            let learned = cluster.members_of(&from).await;
            let mut members = cluster.shared.members.lock();
            match learned {
                Some(learned) => members.learned = learned,
                None => members.searched_at = None,
            }
        });
    }

    async fn members_of(&self, from: &Address) -> Option<Vec<Address>> {
        let own = self.membership(from).await?;
        self.shared.members.lock().cluster_id = Some(own.cluster_id.clone());
        let members = own
            .members
            .iter()
            .filter(|it| !own.read_replicas.contains(&it.id));
        let addresses = members.filter_map(|it| Address::parse(&it.http));
        let verified = addresses.map(async |address| {
            {
                let members = self.shared.members.lock();
                if members.given.contains(&address) {
                    return None;
                }
                if members.learned.contains(&address) {
                    return Some(address);
                }
            }
            if self.membership(&address).await?.cluster_id != own.cluster_id {
                return None;
            }
            // Usable at once: another member may take until the time limit.
            let learned = &mut self.shared.members.lock().learned;
            if !learned.contains(&address) {
                learned.push(address.clone());
            }
            Some(address)
        });
        let learned = join_all(verified).await.into_iter().flatten().collect();
        self.shared.members.lock().has_searched = true;
        Some(learned)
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
