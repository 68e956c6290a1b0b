//! Sends a request to one node after the other, until it is served or the time is over.
//!
//! A node that stays silent keeps its attempt while the next one is tried: it may be frozen, or the
//! cluster's disks may be slow. The next one is tried early only if it wins a [race](crate::race). A
//! write that cannot be repeated begins with such a race.

use std::collections::VecDeque;
use std::time::Duration;

use futures::stream::{FuturesUnordered, StreamExt as _};
use tokio::time::{Instant, sleep_until};

use crate::address::Address;
use crate::request::FailedAttempt;
use crate::{Error, ErrorKind, Request, Response, Result};

/// Shortest and longest pause after all addresses have failed.
const RETRY_DELAYS: (Duration, Duration) = (Duration::from_millis(20), Duration::from_millis(500));
/// Most attempts of one request that are under way.
const MAX_OPEN_ATTEMPTS: usize = 8;

/// The attempts of one request.
pub(crate) struct Failover<'a> {
    request: &'a Request,
    deadline: Instant,
    /// The addresses that this round has not tried yet.
    round: VecDeque<Address>,
    /// The addresses of the attempts that are under way.
    waiting: Vec<Address>,
    /// The addresses at which another attempt cannot help.
    useless: Vec<Address>,
    next_at: Instant,
    pause: Duration,
    /// The longest time that a node has taken to refuse.
    slowest: Duration,
    /// An attempt may have been applied.
    is_unsure: bool,
    error: Option<Error>,
}

impl<'a> Failover<'a> {
    pub(crate) fn new(request: &'a Request) -> Self {
        let now = Instant::now();
        Self {
            request,
            deadline: now + request.timeout,
            round: VecDeque::new(),
            waiting: Vec::new(),
            useless: Vec::new(),
            next_at: now,
            pause: RETRY_DELAYS.0,
            slowest: Duration::ZERO,
            is_unsure: false,
            error: None,
        }
    }

    pub(crate) async fn run(mut self) -> Result<Response> {
        let (request, deadline) = (self.request, self.deadline);
        let (mut attempts, mut race) = (FuturesUnordered::new(), FuturesUnordered::new());
        loop {
            if self.may_start() && self.next_at <= Instant::now() {
                self.fill_round();
                if let Some(first) = self.must_answer_first() {
                    if Box::pin(self.find_answering(first)).await {
                        break;
                    }
                    continue;
                }
                let address = self.start();
                race.clear();
                if let Some(silent) = address.as_ref().filter(|it| self.may_replace(it)) {
                    let (silent, others) = (silent.clone(), self.round.clone().into());
                    race.push(request.cluster.replace_silent(silent, others, deadline));
                }
                attempts.extend(address.map(async |address| {
                    let (began, attempt) =
                        (Instant::now(), request.attempt(&address, deadline).await);
                    (address, began, attempt)
                }));
            }
            let (address, began, attempt) = tokio::select! {
                biased;
                Some(ended) = attempts.next() => ended,
                Some(Some(winner)) = race.next() => {
                    self.try_next(winner);
                    continue;
                }
                () = sleep_until(self.next_at), if self.may_start() => continue,
                else => break,
            };
            race.clear();
            let result = request.finish(attempt, deadline).await;
            // A refusal shows a working node too. A waiter for a lock gets nothing else.
            let is_served = match &result {
                Ok(_) => true,
                Err(failed) => failed.error.is_decided(request),
            };
            if is_served && (self.error.is_some() || self.waiting.len() > 1) {
                request.cluster.shared.members.lock().current = address.clone();
            }
            match result {
                Ok(response) => return Ok(response),
                Err(failed) => {
                    if self.note(&address, began.elapsed(), failed) {
                        break;
                    }
                }
            }
        }
        Err(self.into_error())
    }

    fn into_error(self) -> Error {
        let request = self.request;
        let error = self
            .error
            .unwrap_or_else(|| Error::unavailable("no time was left for a request"));
        let is_unsure = self.is_unsure || !self.waiting.is_empty();
        if is_unsure && !request.is_read() && !error.is_decided(request) {
            return Error::new(ErrorKind::OutcomeUnknown, error.message);
        }
        error
    }

    fn may_start(&self) -> bool {
        let request = self.request;
        let most = if request.is_repeatable {
            MAX_OPEN_ATTEMPTS
        } else {
            1
        };
        // A write that the deadline cuts off has an unknown outcome. A refusal is a better result.
        let needed = match request.is_read() || self.is_unsure {
            true => Duration::ZERO,
            false => self.slowest + self.slowest / 2,
        };
        let members = request.cluster.shared.members.lock();
        self.waiting.len() < most
            && self.next_at.max(Instant::now()) + needed < self.deadline
            && members
                .given
                .iter()
                .any(|given| !self.useless.contains(given))
    }

    /// Begins a new round if this one is over.
    fn fill_round(&mut self) {
        let shared = &self.request.cluster.shared;
        self.round.retain(|address| !self.useless.contains(address));
        if self.round.is_empty() {
            self.round = shared.members.lock().in_order().into();
            self.round.retain(|address| !self.useless.contains(address));
            // A silent address is tried again only if there is no other. It may be a load balancer.
            if self
                .round
                .iter()
                .any(|address| !self.waiting.contains(address))
            {
                self.round.retain(|address| !self.waiting.contains(address));
            }
        }
    }

    /// Returns true if a node that answers sooner than this one gets the request too.
    fn may_replace(&self, address: &Address) -> bool {
        let cluster = &self.request.cluster;
        self.request.is_repeatable
            && !cluster.shared.is_direct
            && !self.round.is_empty()
            && !cluster.has_answered(address)
    }

    /// Returns the next address if it must answer before it gets the request. A write that cannot be
    /// repeated would stay at a frozen node, with an unknown outcome.
    fn must_answer_first(&self) -> Option<Address> {
        let shared = &self.request.cluster.shared;
        if self.request.is_repeatable || shared.is_direct {
            return None;
        }
        let (next, members) = (self.round.front()?, shared.members.lock());
        (members.count() > 1 && !members.has_answered(next)).then(|| next.clone())
    }

    /// Lets a node that answers come next, or notes the failure of `first`. Returns true if that ends
    /// the request.
    async fn find_answering(&mut self, first: Address) -> bool {
        let (request, shared) = (self.request, &self.request.cluster.shared);
        let mut others = shared.members.lock().in_order();
        others.retain(|it| *it != first && !self.useless.contains(it));
        let until = Instant::now() + request.time_per_address();
        let race = (request.cluster).first_to_answer(&first, others, until.min(self.deadline));
        let probe = race.await;
        let Some(error) = probe.failure else {
            shared.members.lock().current = probe.address.clone();
            self.try_next(probe.address);
            return false;
        };
        self.round.pop_front();
        self.error.iter().for_each(&shared.on_retry);
        let is_unsure = false;
        self.note(&first, Duration::ZERO, FailedAttempt { error, is_unsure })
    }

    fn try_next(&mut self, address: Address) {
        self.round.retain(|it| *it != address);
        self.round.push_front(address);
        self.next_at = Instant::now();
    }

    /// Takes the address of the next attempt.
    fn start(&mut self) -> Option<Address> {
        let (cluster, shared) = (&self.request.cluster, &self.request.cluster.shared);
        let address = self.round.pop_front()?;
        self.waiting
            .iter()
            .for_each(|silent| shared.connections.forget(silent));
        self.error.iter().for_each(&shared.on_retry);
        cluster.search_members(&address);
        let repetitions = self.waiting.iter().filter(|it| **it == address).count();
        let patience = self.request.patience.min(self.request.time_per_address());
        self.next_at = Instant::now() + (self.request.poll_time + patience) * (1 << repetitions);
        self.waiting.push(address.clone());
        self.useless
            .extend(shared.is_direct.then(|| address.clone()));
        Some(address)
    }

    /// Takes note of a failed attempt. Returns true if that ends the request.
    fn note(&mut self, address: &Address, took: Duration, failed: FailedAttempt) -> bool {
        let FailedAttempt { error, is_unsure } = failed;
        if let Some(index) = self.waiting.iter().position(|it| it == address) {
            self.waiting.remove(index);
        }
        self.is_unsure |= is_unsure;
        let is_of_request = match error.kind {
            ErrorKind::Denied => error.code() == Some("forbidden"),
            kind => kind != ErrorKind::Unavailable,
        };
        if error.kind == ErrorKind::Denied || error.status() == Some(421) {
            self.useless.push(address.clone());
        }
        if !is_of_request {
            self.request.cluster.shared.members.lock().leave(address);
        }
        if error.code().is_some() {
            self.slowest = self.slowest.max(took);
        }
        // What a node has said explains more than a connection that has failed.
        if is_of_request
            || error.code().is_some()
            || self.error.as_ref().is_none_or(|it| it.code().is_none())
        {
            self.error = Some(error);
        }
        self.next_at = Instant::now();
        if self.round.is_empty() {
            self.next_at += self.pause;
            self.pause = (self.pause * 2).min(RETRY_DELAYS.1);
        }
        is_of_request || (self.is_unsure && !self.request.is_repeatable)
    }
}
