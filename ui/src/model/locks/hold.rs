//! The state machine of one lock claim of this tab. It does no I/O: it takes responses and the time
//! (from [`super::clock`], in milliseconds) and returns requests.
//!
//! An expired lock is never reported as held: the tab counts the TTL from *before* the request was
//! sent, so its deadline is earlier than the node's. After a forced release the state is wrong
//! until the event arrives; only the fencing token protects against that.

use conclave_shared::api::events::LockChange;

use crate::model::{failure::UserMessage, text::age};

/// How long an acquire request is retried, milliseconds. Retries share an id, so they are
/// idempotent.
const CLAIM_TIMEOUT_MS: f64 = 10_000.0;
/// Minimum and maximum delay before retrying a request that got no response.
const RETRY_DELAYS_MS: (f64, f64) = (150.0, 1_000.0);
/// Longest time between two renewals, milliseconds.
const MAX_RENEW_INTERVAL_MS: f64 = 10_000.0;

/// This tab's claim on one lock, from the acquire request until release or loss.
#[derive(Debug, Clone, PartialEq)]
pub struct TabClaim {
    /// Unique among the tab's claims.
    pub number: u64,
    pub name: String,
    pub owner: String,
    pub ttl_ms: u64,
    /// The most holders that this claim accepts, itself included.
    pub limit: u64,
    /// Request id of the acquire request, reused for its retries.
    pub id: String,
    /// The session id, once the node has assigned one.
    pub session: Option<String>,
    pub state: HoldState,
    /// When the lock was requested.
    pub since: f64,
    /// The message to show after the release.
    parting: String,
    /// Why the last request's outcome is unknown. It may have created a session whose id the tab
    /// never received.
    unclear: Option<UserMessage>,
    /// When the in-flight request was sent.
    requested_at: Option<f64>,
    /// When the next request is due.
    due: f64,
}

/// The state of a claim.
#[derive(Debug, Clone, PartialEq)]
pub enum HoldState {
    /// The first request is in flight.
    Asking,
    /// In the queue; 1 is next.
    Waiting { position: u64 },
    Held {
        token: u64,
        /// The earliest time at which the lock can expire.
        until: f64,
        /// When this tab observed the grant.
        since: f64,
        /// The last renewal got no answer.
        is_unsure: bool,
    },
    /// The claim ended without this tab releasing it.
    Lost(LostClaim),
    /// Released or abandoned; holds the message for the user.
    Over(UserMessage),
}

/// Details of a claim that ended without this tab releasing it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LostClaim {
    /// The claim's fencing token; `None` if the claim was still queued.
    pub token: Option<u64>,
    /// The fencing token of the lock's new holder, if known and the claim's limit was 1.
    pub newer: Option<u64>,
    /// Time of the loss, milliseconds.
    pub at: u64,
    pub why: &'static str,
}

/// An acquire or renew request for the caller to send.
#[derive(Debug, Clone, PartialEq)]
pub struct ClaimCall {
    pub number: u64,
    pub name: String,
    pub owner: String,
    pub ttl_ms: u64,
    pub limit: u64,
    /// The request id; set only for the initial acquire request.
    pub id: Option<String>,
    /// The session to renew; `None` creates a new session.
    pub session: Option<String>,
    /// Longest wait for the answer, milliseconds.
    pub timeout_ms: u32,
}

/// The outcome of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ClaimReply {
    Granted {
        session: String,
        token: u64,
        ttl_ms: u64,
    },
    Queued {
        session: String,
        position: u64,
    },
    /// The claim was lost; holds the lock's current token.
    Lost {
        newer: Option<u64>,
    },
    /// No response, or an inconclusive error such as "no leader".
    Nothing(UserMessage),
    /// The node refused the request.
    Refused(UserMessage),
}

impl TabClaim {
    /// Starts acquiring a lock, with a limit of 1.
    #[must_use]
    pub const fn new(
        number: u64,
        name: String,
        owner: String,
        ttl_ms: u64,
        id: String,
        now: f64,
    ) -> Self {
        Self {
            number,
            name,
            owner,
            ttl_ms,
            limit: 1,
            id,
            session: None,
            state: HoldState::Asking,
            since: now,
            parting: String::new(),
            unclear: None,
            requested_at: None,
            due: now,
        }
    }

    /// Returns whether the tab may act as the holder at this moment.
    #[must_use]
    pub fn holds(&self, now: f64) -> bool {
        matches!(self.state, HoldState::Held { until, .. } if now < until)
    }

    /// Returns whether the claim is acquiring, queued or held.
    #[must_use]
    pub const fn is_open(&self) -> bool {
        !matches!(self.state, HoldState::Lost(_) | HoldState::Over(_))
    }

    /// Advances to time `now` and returns the request that is due, if any.
    pub fn tick(&mut self, now: f64) -> Option<ClaimCall> {
        if let HoldState::Held { token, until, .. } = self.state
            && now >= until
        {
            self.lose(Some(token), None, until, "expired");
        }
        if !self.is_open() || self.requested_at.is_some() || now < self.due {
            return None;
        }
        if self.session.is_none() && now - self.since > CLAIM_TIMEOUT_MS {
            let text = "No response. If the lock was granted, it expires after its TTL.";
            self.state = HoldState::Over(text.into());
            return None;
        }
        self.requested_at = Some(now);
        Some(ClaimCall {
            number: self.number,
            name: self.name.clone(),
            owner: self.owner.clone(),
            ttl_ms: self.ttl_ms,
            limit: self.limit,
            id: self.session.is_none().then(|| self.id.clone()),
            session: self.session.clone(),
            timeout_ms: timeout(self.ttl_ms),
        })
    }

    /// Handles the response to the in-flight request. Returns a session to release if the claim has
    /// ended meanwhile.
    pub fn answered(&mut self, reply: ClaimReply, now: f64) -> Option<String> {
        let requested_at = self.requested_at.take()?;
        self.unclear = match &reply {
            ClaimReply::Nothing(why) => Some(why.clone()),
            _ => None,
        };
        if !self.is_open() {
            let known = self.session.take();
            let unwanted = match reply {
                ClaimReply::Granted { session, .. } | ClaimReply::Queued { session, .. } => {
                    Some(session)
                }
                ClaimReply::Lost { .. } => None,
                ClaimReply::Nothing(_) | ClaimReply::Refused(_) => known,
            };
            if unwanted.is_none() {
                self.end();
            }
            return unwanted;
        }
        let third = third(self.ttl_ms);
        self.due = requested_at + third;
        match reply {
            ClaimReply::Granted {
                session,
                token,
                ttl_ms,
            } => {
                self.session = Some(session);
                let until = requested_at + millis(ttl_ms.min(self.ttl_ms));
                if until <= now {
                    // The grant may have expired already, so renew the session at once.
                    self.due = now;
                    return None;
                }
                let since = match self.state {
                    HoldState::Held { since, .. } => since,
                    _ => now,
                };
                self.state = HoldState::Held {
                    token,
                    until,
                    since,
                    is_unsure: false,
                };
            }
            ClaimReply::Queued { session, position } => {
                self.session = Some(session);
                self.state = HoldState::Waiting { position };
            }
            ClaimReply::Lost { newer } => self.lose(self.token(), newer, now, "expired"),
            ClaimReply::Nothing(_) => {
                self.due = now + (third / 2.0).clamp(RETRY_DELAYS_MS.0, RETRY_DELAYS_MS.1);
                if let HoldState::Held { is_unsure, .. } = &mut self.state {
                    *is_unsure = true;
                }
            }
            ClaimReply::Refused(why) => match self.token() {
                // This refusal does not mean that the lock is lost: it stays held until its TTL
                // expires.
                Some(_) => self.due = now + third,
                None => self.state = HoldState::Over(why),
            },
        }
        None
    }

    /// Schedules an immediate renewal, because events may have been missed.
    pub const fn missed(&mut self, now: f64) {
        if self.is_open() {
            self.due = now;
        }
    }

    /// Handles a lock event.
    pub fn on_change(&mut self, change: &LockChange, now: f64) {
        if change.lock != self.name {
            return;
        }
        let is_own = self.session.as_deref() == Some(change.session.as_str());
        // Only then does another's grant replace this one.
        let is_exclusive = self.limit == 1;
        match (&mut self.state, change.change.as_str()) {
            (HoldState::Waiting { .. }, "granted") if is_own => self.due = now,
            (HoldState::Waiting { position }, "granted") => {
                *position = position.saturating_sub(1).max(1)
            }
            // Another waiter left; only the node has the new queue position.
            (HoldState::Waiting { .. }, "left") if !is_own => self.due = now,
            (HoldState::Waiting { .. }, "left" | "expired") if is_own => {
                self.lose(None, None, now, "expired");
            }
            (HoldState::Held { token, .. }, "released" | "expired" | "broken") if is_own => {
                let token = *token;
                let why = match change.change.as_str() {
                    "released" => "released",
                    "broken" => "force-released",
                    _ => "expired",
                };
                self.lose(Some(token), None, now, why);
            }
            (HoldState::Held { token, .. }, "granted")
                if is_exclusive && !is_own && change.token > Some(*token) =>
            {
                let token = *token;
                self.lose(Some(token), change.token, now, "expired");
            }
            (HoldState::Lost(lost), "granted") if is_exclusive && change.token > lost.token => {
                lost.newer = change.token.max(lost.newer);
            }
            _ => {}
        }
    }

    /// Ends the claim at once; `words` is shown when the node confirms. Returns the session to
    /// release. If a request is in flight, [`Self::answered`] returns the session instead, so that
    /// the two requests cannot race.
    pub fn leave(&mut self, words: &str) -> Option<String> {
        words.clone_into(&mut self.parting);
        self.state = HoldState::Over("Releasing…".into());
        if self.requested_at.is_some() {
            return None;
        }
        let session = self.session.take();
        if session.is_none() {
            self.end();
        }
        session
    }

    /// Ends a claim that has no session to release.
    fn end(&mut self) {
        let unclear = self.unclear.take();
        self.given_back(unclear.as_ref());
    }

    /// Records the result of the release; `problem` explains why it is not confirmed.
    pub fn given_back(&mut self, problem: Option<&UserMessage>) {
        if let HoldState::Over(words) = &mut self.state
            && !self.parting.is_empty()
        {
            *words = match problem {
                None => std::mem::take(&mut self.parting).into(),
                Some(problem) => problem
                    .clone()
                    .prefixed("Release not confirmed. ")
                    .suffixed(&format!(
                        " The lock expires after its TTL of {}, once the cluster accepts writes.",
                        age(self.ttl_ms)
                    )),
            };
        }
    }

    /// Like [`Self::leave`], for a page that is closing and cannot wait for a response.
    pub fn leave_at_once(&mut self, words: &str) -> Option<String> {
        self.requested_at = None;
        let session = self.leave(words);
        self.given_back(None);
        session
    }

    /// Returns the fencing token while the lock is held.
    #[must_use]
    pub const fn token(&self) -> Option<u64> {
        match self.state {
            HoldState::Held { token, .. } => Some(token),
            _ => None,
        }
    }

    fn lose(&mut self, token: Option<u64>, newer: Option<u64>, at: f64, why: &'static str) {
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "milliseconds since the tab was opened"
        )]
        let at = at.max(0.0) as u64;
        self.state = HoldState::Lost(LostClaim {
            token,
            newer: newer.filter(|_| self.limit == 1),
            at,
            why,
        });
        self.session = None;
    }
}

/// The renewal interval: a third of the TTL, to leave time for retries. It is capped because, with
/// lock events filtered out, only a renewal reveals a grant or a loss.
fn third(ttl_ms: u64) -> f64 {
    (millis(ttl_ms) / 3.0).min(MAX_RENEW_INTERVAL_MS)
}

#[expect(clippy::cast_precision_loss, reason = "a TTL is at most an hour")]
const fn millis(ms: u64) -> f64 {
    ms as f64
}

fn timeout(ttl_ms: u64) -> u32 {
    u32::try_from(ttl_ms / 3).map_or(5_000, |third| third.clamp(300, 5_000))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hold() -> TabClaim {
        TabClaim::new(1, "jobs".into(), "me".into(), 9_000, "id".into(), 0.0)
    }

    fn granted(token: u64) -> ClaimReply {
        ClaimReply::Granted {
            session: "7".into(),
            token,
            ttl_ms: 9_000,
        }
    }

    fn news(change: &str, session: &str, token: Option<u64>) -> LockChange {
        LockChange {
            client: None,
            lock: "jobs".into(),
            change: change.into(),
            session: session.into(),
            owner: "x".into(),
            node: "n".into(),
            token,
            waiters: 0,
            revision: 9,
            wall_time_ms: None,
        }
    }

    fn held(token: u64) -> TabClaim {
        let mut hold = hold();
        assert!(hold.tick(0.0).is_some());
        hold.answered(granted(token), 50.0);
        hold
    }

    #[test]
    fn it_renews_at_a_third_of_the_ttl_and_holds_from_before_the_request() {
        let mut hold = held(41);
        assert!(hold.holds(8_999.0) && !hold.holds(9_000.0));
        assert_eq!(hold.tick(2_999.0), None);
        let ask = hold.tick(3_000.0).unwrap();
        assert_eq!((ask.session.as_deref(), ask.id), (Some("7"), None));
        assert_eq!(hold.tick(3_100.0), None, "one request at a time");
        hold.answered(granted(41), 5_000.0);
        assert!(hold.holds(11_999.0) && !hold.holds(12_000.0));
    }

    #[test]
    fn without_an_answer_it_is_unsure_and_then_lost_by_its_own_clock() {
        let mut hold = held(41);
        let mut now = 0.0;
        while now < 9_000.0 {
            if hold.tick(now).is_some() {
                hold.answered(ClaimReply::Nothing("cut off".into()), now + 1.0);
                assert!(matches!(
                    hold.state,
                    HoldState::Held {
                        is_unsure: true,
                        ..
                    }
                ));
            }
            now += 50.0;
        }
        assert_eq!(hold.tick(9_000.0), None);
        let HoldState::Lost(lost) = &hold.state else {
            panic!("{hold:?}");
        };
        assert_eq!((lost.token, lost.newer, lost.at), (Some(41), None, 9_000));
        hold.on_change(&news("granted", "8", Some(42)), 9_100.0);
        let HoldState::Lost(lost) = &hold.state else {
            panic!("{hold:?}");
        };
        assert_eq!(lost.newer, Some(42));
    }

    #[test]
    fn a_late_answer_does_not_bring_a_lost_claim_back() {
        let mut hold = held(41);
        assert!(hold.tick(3_000.0).is_some());
        assert_eq!(hold.tick(9_000.0), None);
        let unwanted = hold.answered(granted(41), 9_001.0);
        assert_eq!(unwanted.as_deref(), Some("7"), "it is given back");
        assert!(!hold.is_open() && !hold.holds(9_001.0));
    }

    #[test]
    fn a_grant_that_came_too_late_is_asked_for_again() {
        let mut hold = hold();
        assert!(hold.tick(0.0).is_some());
        hold.answered(granted(41), 9_500.0);
        assert!(!hold.holds(9_500.0));
        let ask = hold.tick(9_500.0).unwrap();
        assert_eq!(ask.session.as_deref(), Some("7"));
        hold.answered(granted(41), 9_600.0);
        assert!(hold.holds(9_600.0));
    }

    #[test]
    fn one_who_waits_moves_up_and_asks_when_it_is_its_turn() {
        let mut hold = hold();
        assert!(hold.tick(0.0).is_some());
        let queued = ClaimReply::Queued {
            session: "7".into(),
            position: 3,
        };
        hold.answered(queued, 10.0);
        hold.on_change(&news("granted", "5", Some(40)), 20.0);
        assert_eq!(hold.state, HoldState::Waiting { position: 2 });
        hold.on_change(&news("granted", "7", Some(41)), 30.0);
        assert!(!hold.holds(30.0), "the news do not say until when");
        assert!(hold.tick(30.0).is_some());
        hold.answered(granted(41), 40.0);
        assert_eq!(hold.token(), Some(41));
    }

    #[test]
    fn the_first_request_keeps_its_id_and_is_given_up() {
        let mut hold = hold();
        let mut now = 0.0;
        while let Some(ask) = hold.tick(now) {
            assert_eq!(ask.id.as_deref(), Some("id"));
            hold.answered(ClaimReply::Nothing("no leader".into()), now);
            now += 1_000.0;
        }
        assert!(matches!(hold.state, HoldState::Over(_)) && now > CLAIM_TIMEOUT_MS);
    }

    #[test]
    fn who_leaves_holds_nothing_from_that_moment() {
        let mut hold = held(41);
        assert!(hold.tick(3_000.0).is_some());
        assert_eq!(hold.leave("Released."), None, "a renewal is under way");
        assert!(!hold.holds(3_000.0) && !hold.is_open());
        assert_eq!(hold.answered(granted(41), 3_001.0), Some("7".to_owned()));
        assert!(!hold.holds(3_001.0) && !hold.is_open());
        let mut hold = held(41);
        assert_eq!(hold.leave("Released."), Some("7".to_owned()));
        assert_ne!(hold.state, HoldState::Over("Released.".into()));
        hold.given_back(None);
        assert_eq!(hold.state, HoldState::Over("Released.".into()));
        let mut hold = held(41);
        hold.leave("Released.");
        hold.given_back(Some(&"There is no leader.".into()));
        assert!(
            matches!(&hold.state, HoldState::Over(words) if words.to_string().contains("not confirmed")),
            "{hold:?}"
        );
    }

    #[test]
    fn a_claim_that_was_given_up_is_released_once_its_renewal_has_ended() {
        let given_up = || {
            let mut hold = held(41);
            assert!(hold.tick(3_000.0).is_some());
            hold.leave("Released.");
            hold
        };
        let unknown = ClaimReply::Nothing("no answer".into());
        assert_eq!(given_up().answered(unknown, 4_000.0), Some("7".to_owned()));
        let lost = ClaimReply::Lost { newer: None };
        assert_eq!(given_up().answered(lost, 4_000.0), None);
        let mut hold = held(41);
        assert!(hold.tick(3_000.0).is_some());
        assert_eq!(hold.leave_at_once("Gone."), Some("7".to_owned()));
        assert_eq!(hold.answered(granted(41), 3_001.0), None);
    }

    #[test]
    fn a_lock_broken_or_granted_to_another_is_lost_at_once() {
        for change in [
            news("broken", "7", Some(41)),
            news("granted", "8", Some(42)),
        ] {
            let mut hold = held(41);
            hold.on_change(&change, 100.0);
            assert!(!hold.holds(100.0), "{change:?}");
        }
        let mut hold = held(41);
        hold.on_change(&news("granted", "7", Some(41)), 100.0);
        hold.on_change(&news("queued", "8", None), 100.0);
        assert!(hold.holds(100.0));
    }

    #[test]
    fn a_long_claim_is_asked_about_often_and_at_once_when_news_are_missing() {
        let mut hold = TabClaim::new(1, "jobs".into(), "me".into(), 3_600_000, "id".into(), 0.0);
        assert!(hold.tick(0.0).is_some());
        let reply = || ClaimReply::Granted {
            session: "7".into(),
            token: 7,
            ttl_ms: 3_600_000,
        };
        assert_eq!(hold.answered(reply(), 1.0), None);
        assert!(hold.tick(9_000.0).is_none());
        hold.missed(9_000.0);
        assert!(hold.tick(9_000.0).is_some());
        assert_eq!(hold.answered(reply(), 9_001.0), None);
        assert!(hold.tick(19_001.0).is_some());
    }

    #[test]
    fn a_shared_lock_stays_held_when_others_get_it() {
        let mut hold = held(41);
        hold.limit = 3;
        hold.on_change(&news("granted", "8", Some(42)), 100.0);
        hold.on_change(&news("broken", "8", Some(42)), 100.0);
        assert!(hold.holds(100.0));
        assert_eq!(hold.tick(3_000.0).unwrap().limit, 3);
        hold.answered(ClaimReply::Lost { newer: Some(40) }, 3_001.0);
        hold.on_change(&news("granted", "9", Some(43)), 3_002.0);
        assert!(matches!(
            hold.state,
            HoldState::Lost(LostClaim { newer: None, .. })
        ));
    }
}
