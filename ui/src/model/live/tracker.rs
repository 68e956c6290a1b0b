//! Retries a write and determines its outcome.
//!
//! The cluster applies a request id at most once, so a write whose response was lost can be resent
//! and returns the first outcome. A write ends as applied, as refused (it was not and never will be
//! applied), or as unknown.

use conclave_shared::{ErrorCode, FirstOutcome, RequestOutcome, RequestStatus};

use crate::model::failure::ApiError;

/// How long a write is retried after its first failure, milliseconds.
pub const RETRY_FOR_MS: f64 = 5_000.0;
/// How long after the first failure the outcome is still queried, milliseconds.
pub const ASK_FOR_MS: f64 = 15_000.0;
/// Wait before the next attempt, milliseconds.
pub const RETRY_DELAY_MS: u32 = 300;

/// The progress shown while a write is in flight.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WritePhase {
    /// The write was sent; no response yet.
    Sent,
    /// The response was lost, and the write's outcome is being looked up.
    Asking,
    /// The write failed with a transient error and is being retried.
    Retrying,
}

/// The next step of a write.
#[derive(Debug, Clone, PartialEq)]
pub enum WriteStep {
    /// Send the same request under the same id, after a pause.
    Send { after_ms: u32 },
    /// Look up the outcome by request id.
    Ask,
    /// After a pause, ask the cluster to cancel the write unless it is already applied.
    Settle { after_ms: u32 },
    /// The write was applied, but the original response could not be retrieved.
    Applied(FirstOutcome),
    /// The write was not applied and never will be.
    Refused,
    /// No response: the write may have been applied, or may still be.
    Unknown,
}

/// The state of one write.
#[derive(Debug, Clone, Default)]
pub struct WriteTracker {
    first_failure_ms: Option<f64>,
    /// An attempt may have been applied.
    is_open: bool,
    /// Result of the request id lookup.
    known: Option<RequestOutcome>,
}

impl WriteTracker {
    /// Returns the progress to show.
    #[must_use]
    pub const fn phase(&self) -> WritePhase {
        match (self.first_failure_ms, self.is_open) {
            (None, _) => WritePhase::Sent,
            (Some(_), true) => WritePhase::Asking,
            (Some(_), false) => WritePhase::Retrying,
        }
    }

    /// Returns the next step after a failed attempt.
    pub fn failed(&mut self, now_ms: f64, failure: &ApiError) -> WriteStep {
        let since = now_ms - *self.first_failure_ms.get_or_insert(now_ms);
        let is_late = since >= RETRY_FOR_MS;
        if let Some(step) = self.as_known(is_late) {
            return step;
        }
        if failure.may_be_applied() {
            self.is_open = true;
            return if is_late {
                settle_now()
            } else {
                WriteStep::Ask
            };
        }
        match (self.is_open, is_transient(failure)) {
            (_, true) if !is_late => WriteStep::Send {
                after_ms: RETRY_DELAY_MS,
            },
            (true, true) => settle_now(),
            // Refused before the request id was checked, so the earlier attempt's outcome is still
            // unknown.
            (true, false) if is_before_the_log(failure) => settle_now(),
            // The refusal is definite: no attempt was applied.
            (_, false) | (false, true) => WriteStep::Refused,
        }
    }

    /// Returns the next step after an outcome lookup. `response` is `None` if the lookup failed.
    pub fn looked_up(&mut self, now_ms: f64, response: Option<RequestOutcome>) -> WriteStep {
        match response {
            Some(response) if response.status != RequestStatus::Unknown => {
                self.known = Some(response);
                WriteStep::Send { after_ms: 0 }
            }
            _ if self.is_later_than(now_ms, RETRY_FOR_MS) => settle_now(),
            _ => WriteStep::Send {
                after_ms: RETRY_DELAY_MS,
            },
        }
    }

    /// Returns the next step after a `Settle` request. `response` is `None` if the request failed.
    pub fn settled(&mut self, now_ms: f64, response: Option<RequestOutcome>) -> WriteStep {
        match response {
            // A resend returns the full original response, with the revision or the conflicting
            // record.
            Some(response) if response.outcome.is_some() => {
                self.known = Some(response);
                WriteStep::Send { after_ms: 0 }
            }
            Some(response) if response.status == RequestStatus::NotApplied => WriteStep::Refused,
            _ if self.is_later_than(now_ms, ASK_FOR_MS) => WriteStep::Unknown,
            _ => WriteStep::Settle {
                after_ms: RETRY_DELAY_MS,
            },
        }
    }

    /// Returns the next step when the outcome is known but the resend failed.
    fn as_known(&self, is_late: bool) -> Option<WriteStep> {
        let known = self.known.as_ref()?;
        if !is_late {
            return Some(WriteStep::Send {
                after_ms: RETRY_DELAY_MS,
            });
        }
        Some(match (&known.outcome, known.status) {
            (Some(outcome), RequestStatus::Applied) => WriteStep::Applied(outcome.clone()),
            _ => WriteStep::Refused,
        })
    }

    fn is_later_than(&self, now_ms: f64, limit_ms: f64) -> bool {
        now_ms - self.first_failure_ms.unwrap_or(now_ms) >= limit_ms
    }
}

const fn settle_now() -> WriteStep {
    WriteStep::Settle { after_ms: 0 }
}

/// Returns whether a refusal is caused by a temporary state of the node.
fn is_transient(failure: &ApiError) -> bool {
    matches!(
        failure.code(),
        Some(
            ErrorCode::NoLeader
                | ErrorCode::Starting
                | ErrorCode::Draining
                | ErrorCode::NotCaughtUp
                | ErrorCode::Overloaded
        )
    )
}

/// Returns whether the node refused the request before it reached the log, regardless of its
/// content.
fn is_before_the_log(failure: &ApiError) -> bool {
    matches!(failure, ApiError::NotAllowed(_))
        || matches!(
            failure.code(),
            Some(
                ErrorCode::DiskFull
                    | ErrorCode::MemoryFull
                    | ErrorCode::NodeRemoved
                    | ErrorCode::Diverged
                    | ErrorCode::ReadOnly
                    | ErrorCode::BodyTimeout
                    | ErrorCode::Unauthenticated
                    | ErrorCode::Forbidden
                    | ErrorCode::TlsRequired
            )
        )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::failure::tests::refused;

    fn lost() -> ApiError {
        ApiError::Unreachable("reset".to_owned())
    }

    fn response(status: RequestStatus, http: Option<u16>) -> Option<RequestOutcome> {
        Some(RequestOutcome {
            request_id: "a".to_owned(),
            status,
            outcome: http.map(|status| FirstOutcome {
                status,
                revision: Some(7),
                keys: None,
            }),
        })
    }

    #[test]
    fn a_write_without_a_leader_is_sent_again_for_five_seconds_and_then_refused() {
        let mut tracker = WriteTracker::default();
        assert_eq!(tracker.phase(), WritePhase::Sent);
        let none = refused(ErrorCode::NoLeader);
        assert_eq!(
            tracker.failed(100.0, &none),
            WriteStep::Send {
                after_ms: RETRY_DELAY_MS
            }
        );
        assert_eq!(tracker.phase(), WritePhase::Retrying);
        assert_eq!(
            tracker.failed(5_000.0, &none),
            WriteStep::Send {
                after_ms: RETRY_DELAY_MS
            }
        );
        assert_eq!(tracker.failed(5_100.0, &none), WriteStep::Refused);
    }

    #[test]
    fn what_the_request_itself_is_refused_for_is_said_at_once() {
        let mut tracker = WriteTracker::default();
        let refusal = refused(ErrorCode::PreconditionFailed);
        assert_eq!(tracker.failed(0.0, &refusal), WriteStep::Refused);
    }

    #[test]
    fn a_lost_answer_is_asked_for_and_then_had_again() {
        let mut tracker = WriteTracker::default();
        assert_eq!(tracker.failed(0.0, &lost()), WriteStep::Ask);
        assert_eq!(tracker.phase(), WritePhase::Asking);
        let applied = response(RequestStatus::Applied, Some(200));
        assert_eq!(
            tracker.looked_up(10.0, applied),
            WriteStep::Send { after_ms: 0 }
        );
    }

    #[test]
    fn an_id_that_nobody_knows_is_sent_again() {
        let mut tracker = WriteTracker::default();
        tracker.failed(0.0, &lost());
        let unknown = response(RequestStatus::Unknown, None);
        assert_eq!(
            tracker.looked_up(10.0, unknown),
            WriteStep::Send {
                after_ms: RETRY_DELAY_MS
            }
        );
    }

    #[test]
    fn after_a_lost_answer_no_leader_is_no_refusal() {
        let mut tracker = WriteTracker::default();
        tracker.failed(0.0, &lost());
        let none = refused(ErrorCode::NoLeader);
        assert_eq!(
            tracker.failed(900.0, &none),
            WriteStep::Send {
                after_ms: RETRY_DELAY_MS
            }
        );
        assert_eq!(
            tracker.failed(5_000.0, &none),
            WriteStep::Settle { after_ms: 0 }
        );
        assert_eq!(tracker.phase(), WritePhase::Asking);
    }

    #[test]
    fn a_settled_id_is_certain_either_way() {
        let mut tracker = WriteTracker::default();
        tracker.failed(0.0, &lost());
        let withdrawn = response(RequestStatus::NotApplied, None);
        assert_eq!(tracker.settled(6_000.0, withdrawn), WriteStep::Refused);
        let applied = response(RequestStatus::Applied, Some(201));
        assert_eq!(
            tracker.settled(6_000.0, applied),
            WriteStep::Send { after_ms: 0 }
        );
        let outcome = FirstOutcome {
            status: 201,
            revision: Some(7),
            keys: None,
        };
        assert_eq!(
            tracker.failed(6_100.0, &lost()),
            WriteStep::Applied(outcome)
        );
    }

    #[test]
    fn a_refusal_that_is_kept_is_no_success() {
        let mut tracker = WriteTracker::default();
        tracker.failed(0.0, &lost());
        let kept = response(RequestStatus::NotApplied, Some(412));
        assert_eq!(
            tracker.settled(6_000.0, kept),
            WriteStep::Send { after_ms: 0 }
        );
        assert_eq!(tracker.failed(6_100.0, &lost()), WriteStep::Refused);
    }

    #[test]
    fn without_any_answer_the_outcome_stays_unknown() {
        let mut tracker = WriteTracker::default();
        tracker.failed(0.0, &lost());
        assert_eq!(
            tracker.looked_up(4_000.0, None),
            WriteStep::Send {
                after_ms: RETRY_DELAY_MS
            }
        );
        assert_eq!(
            tracker.looked_up(6_000.0, None),
            WriteStep::Settle { after_ms: 0 }
        );
        assert_eq!(
            tracker.settled(7_000.0, None),
            WriteStep::Settle {
                after_ms: RETRY_DELAY_MS
            }
        );
        assert_eq!(tracker.settled(15_000.0, None), WriteStep::Unknown);
    }
}
