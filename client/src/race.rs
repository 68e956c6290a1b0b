//! Finds a node that answers, when the one that is next has not answered lately.
//!
//! Only `GET /api/status` races. A node serves that at once even if its disk or its cluster is slow, so
//! a real request goes to a second node only if the first is silent.

use std::time::Duration;

use futures::stream::{FuturesUnordered, StreamExt as _};
use tokio::time::{Instant, sleep};

use crate::address::Address;
use crate::{Conclave, Error};

/// Time after which the next address is asked for its status too.
const NEXT_ADDRESS_DELAY: Duration = Duration::from_millis(150);

/// The outcome of asking one address for its status.
pub(crate) struct StatusProbe {
    pub(crate) address: Address,
    took: Duration,
    /// `None` if the address has answered. A refusal of the token is an answer too.
    pub(crate) failure: Option<Error>,
}

impl Conclave {
    pub(crate) fn has_answered(&self, address: &Address) -> bool {
        self.shared.members.lock().has_answered(address)
    }

    /// Returns the one of `others` that gets the requests from now on, or `None` if `silent` answers
    /// in time or no other does. The caller has just asked `silent` for its status.
    pub(crate) async fn replace_silent(
        &self,
        silent: Address,
        others: Vec<Address>,
        deadline: Instant,
    ) -> Option<Address> {
        let began = Instant::now();
        sleep(NEXT_ADDRESS_DELAY).await;
        // The requests of a busy client share the outcome of one race.
        let _turn = self.shared.race.lock().await;
        let found = self.shared.members.lock().first_answered(&others, began);
        let found = match found {
            Some(found) => found,
            None => self.race_against(&silent, others, deadline).await?,
        };
        if self.has_answered(&silent) {
            return None;
        }
        self.shared.members.lock().current = found.clone();
        Some(found)
    }

    async fn race_against(
        &self,
        silent: &Address,
        others: Vec<Address>,
        deadline: Instant,
    ) -> Option<Address> {
        let mut probes = FuturesUnordered::new();
        for (turn, address) in (0..).zip(others) {
            probes.push(self.probe(address, turn, silent, deadline));
        }
        loop {
            let probe = probes.next().await??;
            if probe.failure.is_none() {
                // In a distant cluster, the first node must not lose by the jitter of the link.
                sleep(probe.took).await;
                return Some(probe.address);
            }
        }
    }

    /// Returns the first address that answers, or the failure of `first`.
    pub(crate) async fn first_to_answer(
        &self,
        first: &Address,
        others: Vec<Address>,
        deadline: Instant,
    ) -> StatusProbe {
        let mut probes = FuturesUnordered::new();
        for (turn, address) in (0..).zip([first.clone()].into_iter().chain(others)) {
            probes.push(self.probe(address, turn, first, deadline));
        }
        while let Some(Some(probe)) = probes.next().await {
            if probe.failure.is_none() || probe.address == *first {
                return probe;
            }
        }
        // Another request has got an answer from `first` meanwhile.
        StatusProbe {
            address: first.clone(),
            took: Duration::ZERO,
            failure: None,
        }
    }

    /// Asks `address` after `turn` head starts. Returns `None` if `favourite` has answered by then.
    async fn probe(
        &self,
        address: Address,
        turn: u32,
        favourite: &Address,
        deadline: Instant,
    ) -> Option<StatusProbe> {
        sleep(NEXT_ADDRESS_DELAY * turn).await;
        if self.has_answered(favourite) {
            return None;
        }
        let began = Instant::now();
        let limit = deadline.saturating_duration_since(began);
        let error = self.status_of(&address, limit).await.err();
        let has_answered = self.shared.members.lock().answered_since(&address, began);
        Some(StatusProbe {
            address,
            took: began.elapsed(),
            failure: error.filter(|_| !has_answered),
        })
    }
}
