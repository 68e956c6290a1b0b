//! One contender: repeatedly acquires the lock, writes under it and releases it.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use conclave_test_support::Random;
use serde_json::{Value, json};

use super::Contest;
use super::entry::{ContenderAction, ContenderEntry, now};
use crate::http::{Client, Request, Response, SendFailure};
use crate::wait::{self, before_retry};

/// Response timeout, which includes the time that the server waits for the lock.
const ANSWER_WITHIN: Duration = Duration::from_secs(3);
/// Maximum wait for the lock per request, in milliseconds. Shorter than any TTL, so a waiter always
/// retries before its session expires.
const WAIT_MS: u64 = 300;
/// One in this many grants is followed by a sleep past the TTL.
const LAPSES_ONE_IN: usize = 40;
/// Maximum time that a holder sleeps past its TTL.
const LAPSE_LONGER: Duration = Duration::from_secs(4);
const LOOK: Duration = Duration::from_millis(50);
/// How long a contender process holds the lock, to give the harness time to pause it.
const KEEPS: Duration = Duration::from_millis(40);

/// How a contender loses its lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LockLoss {
    /// The harness pauses the contender's process.
    FromOutside,
    /// The contender occasionally sleeps past its TTL.
    Sometimes,
}

/// A client that competes for the lock.
#[derive(Debug)]
pub struct Contender {
    number: usize,
    owner: String,
    limit: u64,
    clients: Vec<Client>,
    client: usize,
    lock: String,
    guarded: String,
    cell: PathBuf,
    ttl: Duration,
    lapse: LockLoss,
    random: Random,
}

/// A lock that was granted.
#[derive(Debug, Clone)]
struct HeldLock {
    token: u64,
    session: String,
}

impl Contender {
    /// Creates contender `number`.
    #[must_use]
    pub fn new(contest: &Contest, number: usize, lapse: LockLoss) -> Self {
        let clients = contest.addresses.iter().map(Client::new);
        let clients = clients.map(|client| client.with_timeout(ANSWER_WITHIN));
        let (owner, limit) = contest.claimant(number);
        Self {
            number,
            owner,
            limit,
            clients: clients.collect(),
            client: number % contest.addresses.len().max(1),
            lock: contest.lock.clone(),
            guarded: contest.guarded.clone(),
            cell: contest.cell.clone(),
            ttl: contest.ttl,
            lapse,
            random: Random::new(contest.seed ^ (number as u64 + 1)),
        }
    }

    /// Contends until `stopped`, passing every action to `note`.
    pub async fn run(mut self, stopped: impl Fn() -> bool, mut note: impl FnMut(ContenderEntry)) {
        while !stopped() {
            let Some(held) = self.acquire(&stopped, &mut note).await else {
                break;
            };
            self.hold(&held, &mut note).await;
            // Sometimes write twice with the same token.
            for _ in 0..1 + self.random.below(2) {
                note(self.write_guarded(&held).await);
            }
            note(self.write_cell(&held));
            if self.random.one_in(4) {
                note(self.renew(&held).await);
                note(self.write_guarded(&held).await);
            }
            note(self.release(&held).await);
            // Give the other contenders a chance to queue first.
            before_retry().await;
        }
    }

    async fn acquire(
        &mut self,
        stopped: &impl Fn() -> bool,
        note: &mut impl FnMut(ContenderEntry),
    ) -> Option<HeldLock> {
        let mut session: Option<String> = None;
        while !stopped() {
            let mut body = json!({
                "owner": self.owner,
                "ttl_ms": u64::try_from(self.ttl.as_millis()).unwrap_or(0),
                "wait_ms": WAIT_MS,
                "limit": self.limit,
            });
            if let Some(session) = &session {
                body["session"] = json!(session);
            }
            let request = Request::post(&format!("/api/locks/{}", self.lock), body.to_string());
            let began = now();
            let answer = self.send(&request).await;
            let told = body_of(&answer);
            match status_of(&answer) {
                200 => {
                    let held = HeldLock {
                        token: told["token"].as_u64().unwrap_or(0),
                        session: told["session"].as_str().unwrap_or_default().to_owned(),
                    };
                    note(self.entry(ContenderAction::Granted, &held, (began, 200, None)));
                    return Some(held);
                }
                423 => session = told["lock"]["session"].as_str().map(str::to_owned),
                // The session is gone; start a new one.
                409 => session = None,
                _ => self.turn().await,
            }
        }
        None
    }

    async fn hold(&mut self, held: &HeldLock, note: &mut impl FnMut(ContenderEntry)) {
        if self.lapse == LockLoss::FromOutside {
            wait::pass(KEEPS).await;
        } else if self.random.one_in(LAPSES_ONE_IN) {
            let began = Instant::now();
            let longest = self.ttl + LAPSE_LONGER;
            while read_cell(&self.cell) <= held.token && began.elapsed() < longest {
                wait::pass(LOOK).await;
            }
        } else {
            // A timely renewal must keep the lock.
            if self.random.one_in(10) {
                note(self.renew(held).await);
            }
            wait::pass(Duration::from_millis(self.random.number() % 8)).await;
        }
    }

    async fn write_guarded(&mut self, held: &HeldLock) -> ContenderEntry {
        let target = format!("/api/keys/{}", self.guarded);
        let fence = format!("{};token={}", self.lock, held.token);
        let request = Request::put(&target, held.token.to_string()).header("Conclave-Lock", &fence);
        let began = now();
        let answer = self.send(&request).await;
        let status = status_of(&answer);
        let revision = body_of(&answer)["revision"].as_u64();
        let revision = revision.filter(|_| matches!(status, 200 | 201));
        self.entry(ContenderAction::Guarded, held, (began, status, revision))
    }

    fn write_cell(&self, held: &HeldLock) -> ContenderEntry {
        let began = now();
        let found = read_cell(&self.cell);
        let written = fs::write(&self.cell, held.token.to_string());
        let status = if written.is_ok() { 200 } else { 0 };
        self.entry(ContenderAction::Cell, held, (began, status, Some(found)))
    }

    async fn renew(&mut self, held: &HeldLock) -> ContenderEntry {
        let target = format!("/api/locks/{}/renew", self.lock);
        let body = json!({"session": held.session}).to_string();
        let began = now();
        let answer = self.send(&Request::post(&target, body)).await;
        self.entry(
            ContenderAction::Renewed,
            held,
            (began, status_of(&answer), None),
        )
    }

    async fn release(&mut self, held: &HeldLock) -> ContenderEntry {
        let target = format!(
            "/api/locks/{}?session={}&token={}",
            self.lock, held.session, held.token
        );
        let began = now();
        let answer = self.send(&Request::delete(&target)).await;
        self.entry(
            ContenderAction::Released,
            held,
            (began, status_of(&answer), None),
        )
    }

    fn entry(
        &self,
        what: ContenderAction,
        held: &HeldLock,
        seen: (u64, u16, Option<u64>),
    ) -> ContenderEntry {
        let (began, status, found) = seen;
        ContenderEntry {
            contender: self.number,
            what,
            token: held.token,
            session: held.session.clone(),
            status,
            found,
            began,
            ended: now(),
        }
    }

    async fn send(&mut self, request: &Request) -> Result<Response, SendFailure> {
        let answer = self.clients[self.client].send(request).await;
        if status_of(&answer) == 0 {
            self.turn().await;
        }
        answer
    }

    /// Switches to the next node.
    async fn turn(&mut self) {
        self.client = (self.client + 1) % self.clients.len();
        before_retry().await;
    }
}

fn status_of(answer: &Result<Response, SendFailure>) -> u16 {
    answer.as_ref().map_or(0, |response| response.status)
}

fn body_of(answer: &Result<Response, SendFailure>) -> Value {
    let body = answer.as_ref().ok();
    let body = body.and_then(|response| serde_json::from_slice(&response.body).ok());
    body.unwrap_or_default()
}

/// Returns the token in the unfenced file (the cell); 0 if there is none.
pub(super) fn read_cell(cell: &Path) -> u64 {
    let text = fs::read_to_string(cell).unwrap_or_default();
    text.parse().unwrap_or(0)
}
