//! This tab's lock claims: the locks it holds or waits for, on any screen. [`TabClaim`] decides
//! which request is due, and this module sends it.

use std::{cell::RefCell, rc::Rc};

use conclave_shared::{AcquireLock, ErrorCode, LockGrant};
use gloo_net::http::Method;
use leptos::prelude::*;

use super::{
    Live,
    http::FetchRequest,
    write::{ApiWrite, client_label, new_id},
};
use crate::{
    browser::{every, listen, monotonic_ms, now_ms, spawn_apart},
    model::{
        address::escape,
        failure::ApiError,
        locks::{
            clock::Clock,
            hold::{ClaimCall, ClaimReply, TabClaim},
        },
        news::LiveEvent,
    },
};

/// The timer interval, in milliseconds.
const TICK_INTERVAL_MS: u64 = 200;
/// Number of claims at which the ended ones are removed from the list.
const PRUNE_AT_CLAIMS: usize = 32;

/// The tab's claims. Cheap to copy.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Claims {
    pub(crate) all: RwSignal<Vec<TabClaim>>,
    /// The tab's clock, milliseconds; ticks while there are claims.
    pub(crate) now: RwSignal<u64>,
    clock: StoredValue<Rc<RefCell<(Clock, u64)>>, LocalStorage>,
}

impl Claims {
    /// Provides the claims as context; called once, by the shell.
    pub(crate) fn start(live: Live) {
        let claims = Self {
            all: RwSignal::new(Vec::new()),
            now: RwSignal::new(0),
            clock: StoredValue::new_local(Rc::default()),
        };
        provide_context(claims);
        every(TICK_INTERVAL_MS, move || claims.tick());
        live.on_news(move |batch| claims.apply_events(batch));
        let shown = move |_| claims.tick();
        listen(&document(), "visibilitychange", Box::new(shown));
        let leaves = move |_| claims.leave_with_the_page();
        listen(&window(), "pagehide", Box::new(leaves));
    }

    /// Returns the tab's claims.
    ///
    /// # Panics
    ///
    /// If called outside the reactive scope that provides this context.
    pub(crate) fn from_context() -> Self {
        use_context().expect("the shell starts the claims")
    }

    /// Whether this tab holds a lock; shown in the tab's title.
    pub(crate) fn holds(self) -> Memo<bool> {
        Memo::new(move |_| {
            self.all
                .with(|all| all.iter().any(|hold| hold.token().is_some()))
        })
    }

    /// Returns the time of the tab's own clock, milliseconds.
    pub(crate) fn clock(self) -> f64 {
        let inner = self.clock.get_value();
        inner.borrow_mut().0.now(monotonic_ms(), now_ms())
    }

    /// Acquires a lock, or joins its queue if the lock is held.
    pub(crate) fn take(self, name: &str, owner: String, ttl_ms: u64, limit: u64) {
        let number = {
            let clock = self.clock.get_value();
            let mut clock = clock.borrow_mut();
            clock.1 += 1;
            clock.1
        };
        let now = self.clock();
        let mut hold = TabClaim::new(number, name.to_owned(), owner, ttl_ms, new_id(), now);
        hold.limit = limit;
        self.all.update(|all| {
            all.retain(|hold| hold.is_open() || hold.name != name);
            if all.len() == PRUNE_AT_CLAIMS {
                all.retain(TabClaim::is_open);
            }
            all.push(hold);
        });
        self.tick();
    }

    /// Releases a lock or leaves its queue. The lock stops showing as held immediately.
    pub(crate) fn leave(self, number: u64, words: &str) {
        let mut released = None;
        self.change(number, |hold| {
            released = hold
                .leave(words)
                .map(|session| (hold.name.clone(), session));
        });
        if let Some((name, session)) = released {
            self.release(number, name, session);
        }
    }

    /// Releases the session on the node and records the result.
    fn release(self, number: u64, name: String, session: String) {
        spawn_apart(async move {
            let write = ApiWrite::of(Method::DELETE, target(&name, &session));
            let problem = match write.send(|_| ()).await {
                Ok(_) => None,
                // The session has already ended.
                Err(why) if why.code() == Some(ErrorCode::LockLost) => None,
                Err(why) => Some(why.message()),
            };
            self.change(number, |hold| hold.given_back(problem.as_ref()));
        });
    }

    /// Removes an ended claim from the list.
    pub(crate) fn dismiss(self, number: u64) {
        self.all
            .update(|all| all.retain(|hold| hold.number != number));
    }

    fn tick(self) {
        if self.all.with_untracked(Vec::is_empty) {
            return;
        }
        let now = self.clock();
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "milliseconds since the tab was opened"
        )]
        self.now.set(now as u64);
        let mut asks = Vec::new();
        self.change_all(|hold| asks.extend(hold.tick(now)));
        for ask in asks {
            spawn_apart(self.ask(ask));
        }
    }

    async fn ask(self, ask: ClaimCall) {
        let reply = send_call(&ask).await;
        let now = self.clock();
        // If the user dismissed the claim, no `TabClaim` handles the response and the session must
        // be released.
        let mut unwanted = match &reply {
            ClaimReply::Granted { session, .. } | ClaimReply::Queued { session, .. } => {
                Some(session.clone())
            }
            ClaimReply::Lost { .. } | ClaimReply::Nothing(_) | ClaimReply::Refused(_) => None,
        };
        self.change(ask.number, |hold| {
            unwanted = hold.answered(reply.clone(), now)
        });
        if let Some(session) = unwanted {
            self.release(ask.number, ask.name, session);
        }
        self.tick();
    }

    fn apply_events(self, batch: &[LiveEvent]) {
        if self.all.with_untracked(Vec::is_empty) {
            return;
        }
        let now = self.clock();
        for news in batch {
            match news {
                LiveEvent::Lock(change) => self.change_all(|hold| hold.on_change(change, now)),
                LiveEvent::Gap { .. } => self.change_all(|hold| hold.missed(now)),
                LiveEvent::Key(..) | LiveEvent::Member(_) | LiveEvent::Leader(_) => {}
            }
        }
        self.tick();
    }

    /// Releases all claims when the page closes, using keepalive requests.
    fn leave_with_the_page(self) {
        let mut released = Vec::new();
        self.change_all(|hold| {
            if hold.is_open()
                && let Some(session) = hold.leave_at_once("Released when you left the page.")
            {
                released.push((hold.name.clone(), session));
            }
        });
        for (name, session) in released {
            // The page cannot wait for the response; the TTL is the fallback.
            FetchRequest::new(Method::DELETE, target(&name, &session)).send_while_leaving();
        }
    }

    fn change(self, number: u64, mut change: impl FnMut(&mut TabClaim)) {
        self.change_all(|hold| {
            if hold.number == number {
                change(hold);
            }
        });
    }

    /// Updates the claims and notifies the page only if something changed.
    fn change_all(self, mut change: impl FnMut(&mut TabClaim)) {
        let before = self.all.get_untracked();
        let mut all = before.clone();
        all.iter_mut().for_each(&mut change);
        if all != before {
            self.all.set(all);
        }
    }
}

fn target(name: &str, session: &str) -> String {
    format!(
        "/api/locks?name={}&session={}",
        escape(name),
        escape(session)
    )
}

/// Sends a claim or a renewal.
async fn send_call(ask: &ClaimCall) -> ClaimReply {
    let options = AcquireLock {
        owner: Some(ask.owner.clone()),
        ttl_ms: Some(ask.ttl_ms),
        // Join the queue and return at once; an event announces the grant.
        wait_ms: Some(1),
        session: ask.session.clone(),
        limit: Some(ask.limit),
    };
    let body = serde_json::to_string(&options).unwrap_or_default();
    let mut request = FetchRequest::new(
        Method::POST,
        format!("/api/locks?name={}", escape(&ask.name)),
    )
    .header("accept", "application/json")
    .header("content-type", "application/json")
    .header("conclave-client", client_label())
    .timeout(ask.timeout_ms)
    .text(&body);
    if let Some(id) = &ask.id {
        request = request.header("idempotency-key", id.clone());
    }
    match request
        .send()
        .await
        .and_then(|answer| answer.json::<LockGrant>())
    {
        Ok(grant) => ClaimReply::Granted {
            session: grant.session,
            token: grant.token,
            ttl_ms: grant.ttl_ms,
        },
        Err(failure) => refused(failure, ask.session.as_ref()),
    }
}

fn refused(failure: ApiError, session: Option<&String>) -> ClaimReply {
    let words = failure.message();
    let may_be_applied = failure.may_be_applied();
    let ApiError::Refused {
        problem: Some(problem),
        ..
    } = failure
    else {
        return ClaimReply::Nothing(words);
    };
    match (problem.code, &problem.lock) {
        (ErrorCode::LockHeld, Some(lock)) => match lock.session.as_ref().or(session) {
            Some(session) => ClaimReply::Queued {
                session: session.clone(),
                position: lock.position,
            },
            None => ClaimReply::Refused(words),
        },
        (ErrorCode::LockLost, _) => ClaimReply::Lost {
            newer: problem.token,
        },
        (code, _) if code.is_retryable() || may_be_applied => ClaimReply::Nothing(words),
        _ => ClaimReply::Refused(words),
    }
}
