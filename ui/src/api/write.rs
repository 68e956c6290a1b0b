//! Writes. Each has its own request id, so its outcome can be looked up.

use conclave_shared::{FirstOutcome, RequestOutcome};
use gloo_net::http::{Headers, Method};
use wasm_bindgen::JsValue;

use leptos::prelude::WithUntracked;

use super::{
    Login,
    http::{FetchRequest, HttpReply},
};
use crate::{
    browser::{monotonic_ms, pause, stored},
    model::{
        address::escape,
        failure::ApiError,
        key_id,
        live::tracker::{WriteStep, WriteTracker},
        value::record::beginning,
    },
};

pub(crate) use crate::model::live::tracker::WritePhase;

/// Timeout per attempt, without the time for its upload. A node responds within one election timeout plus one lease.
const ATTEMPT_TIMEOUT_MS: u32 = 8_000;
/// Timeout for looking up a request's outcome.
const LOOK_UP_TIMEOUT_MS: u32 = 2_000;

/// Local storage key of the name that the user gave. It is empty if the user declined.
pub(crate) const USER_NAME: &str = "conclave-claimant";
/// Longest part of that name in a client label, bytes.
const MAX_NAME_BYTES: usize = 48;

/// The `Conclave-Client` header. A secured node puts the token's name before it.
pub(super) fn client_label() -> String {
    let name = stored(USER_NAME).filter(|_| Login::of_tab().token.with_untracked(Option::is_none));
    let name = name.unwrap_or_default().replace(char::is_control, "");
    let name = beginning(name.trim(), MAX_NAME_BYTES);
    let separator = if name.is_empty() { "" } else { "/" };
    let label = format!("{name}{separator}dashboard");
    // Browsers differ in the bytes that they send for other characters.
    if label.is_ascii() {
        label
    } else {
        format!("UTF-8''{}", escape(&label))
    }
}

/// A write request builder. A clone has the same request id.
#[derive(Clone)]
pub(crate) struct ApiWrite {
    method: Method,
    target: String,
    headers: Vec<(&'static str, String)>,
    body: Option<JsValue>,
    id: String,
}

impl ApiWrite {
    /// Creates a write; `target` is a path with its query, such as `/api/locks/a/renew`.
    pub(crate) fn of(method: Method, target: impl Into<String>) -> Self {
        Self {
            method,
            target: target.into(),
            headers: vec![("conclave-client", client_label())],
            body: None,
            id: new_id(),
        }
    }

    /// Puts a value under a key.
    pub(crate) fn put(key: &str) -> Self {
        Self::of(Method::PUT, key_id::target(key))
    }

    /// Deletes a key.
    pub(crate) fn delete(key: &str) -> Self {
        Self::of(Method::DELETE, key_id::target(key))
    }

    /// Gives a key the value that it had at `revision`.
    pub(crate) fn restore(key: &str, revision: u64) -> Self {
        Self::of(
            Method::POST,
            format!("{}&restore={revision}", key_id::target(key)),
        )
    }

    /// Adds a query parameter.
    pub(crate) fn query(mut self, name: &str, value: &str) -> Self {
        self.target
            .push(if self.target.contains('?') { '&' } else { '?' });
        self.target.push_str(name);
        self.target.push('=');
        self.target.push_str(&escape(value));
        self
    }

    /// Makes the write conditional on the key's revision; 0 means that the key must not exist.
    pub(crate) fn cas(self, revision: u64) -> Self {
        self.query("cas", &revision.to_string())
    }

    pub(crate) fn header(mut self, name: &'static str, value: impl Into<String>) -> Self {
        self.headers.push((name, value.into()));
        self
    }

    pub(crate) fn content_type(self, value: &str) -> Self {
        self.header("content-type", value)
    }

    pub(crate) fn body_text(mut self, body: &str) -> Self {
        self.body = Some(JsValue::from_str(body));
        self
    }

    pub(crate) fn body_bytes(mut self, body: &[u8]) -> Self {
        self.body = Some(js_sys::Uint8Array::from(body).into());
        self
    }

    /// Retries until the outcome is certain, for at most about 25 s, and calls `phase` on each
    /// phase change. If the future is dropped, the write may or may not be applied.
    ///
    /// Returns the original response or its replay. If only the outcome was recovered, the response
    /// has the status, `Conclave-Revision`, and `{"revision":…}` as its body.
    ///
    /// # Errors
    ///
    /// A definite refusal, or an unknown outcome ([`ApiError::is_unknown`]).
    pub(crate) async fn send(
        self,
        phase: impl Fn(WritePhase) + 'static,
    ) -> Result<HttpReply, ApiError> {
        let phase: Box<dyn Fn(WritePhase)> = Box::new(phase);
        let mut tracker = WriteTracker::default();
        let mut reported = tracker.phase();
        phase(reported);
        let mut step = WriteStep::Send { after_ms: 0 };
        let mut failure = ApiError::Unknown(self.id.clone());
        loop {
            step = match step {
                WriteStep::Send { after_ms } => {
                    wait(after_ms).await;
                    match self.attempt().await {
                        Ok(answer) => return Ok(answer),
                        Err(why) => {
                            let next = tracker.failed(monotonic_ms(), &why);
                            failure = why;
                            next
                        }
                    }
                }
                WriteStep::Ask => {
                    let response = self.outcome(Method::GET).await;
                    tracker.looked_up(monotonic_ms(), response)
                }
                WriteStep::Settle { after_ms } => {
                    wait(after_ms).await;
                    let response = self.outcome(Method::DELETE).await;
                    tracker.settled(monotonic_ms(), response)
                }
                WriteStep::Applied(outcome) => return Ok(repeated(&outcome)),
                WriteStep::Refused if failure.may_be_applied() => return Err(ApiError::Withdrawn),
                WriteStep::Refused => return Err(failure.of_write()),
                WriteStep::Unknown => return Err(ApiError::Unknown(self.id)),
            };
            if reported != tracker.phase() {
                reported = tracker.phase();
                phase(reported);
            }
        }
    }

    async fn attempt(&self) -> Result<HttpReply, ApiError> {
        let mut request = FetchRequest::new(self.method.clone(), self.target.clone())
            .timeout(ATTEMPT_TIMEOUT_MS)
            .header("accept", "application/json")
            .header("idempotency-key", self.id.clone());
        for (name, value) in &self.headers {
            request = request.header(name, value.clone());
        }
        if let Some(body) = &self.body {
            request = request.body(body.clone());
        }
        request.send().await
    }

    /// Looks up the write's outcome. DELETE also cancels a write that is not yet applied. Returns
    /// `None` if the lookup fails.
    async fn outcome(&self, method: Method) -> Option<RequestOutcome> {
        FetchRequest::new(method, format!("/api/requests/{}", self.id))
            .timeout(LOOK_UP_TIMEOUT_MS)
            .json()
            .await
            .ok()
    }
}

async fn wait(ms: u32) {
    if ms > 0 {
        pause(ms).await;
    }
}

/// Rebuilds a lost response from its recorded outcome.
fn repeated(outcome: &FirstOutcome) -> HttpReply {
    let headers = Headers::new();
    let mut body = b"{}".to_vec();
    if let Some(revision) = outcome.revision {
        headers.set("conclave-revision", &revision.to_string());
        body = format!(r#"{{"revision":{revision}}}"#).into_bytes();
    }
    HttpReply {
        status: outcome.status,
        headers,
        body,
    }
}

/// Generates an id with 104 random bits. `crypto.randomUUID` is available on secure origins only.
#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "52 bits of a number from 0 to 1"
)]
pub(super) fn new_id() -> String {
    let chance = || (js_sys::Math::random() * 4_503_599_627_370_496.0) as u64;
    format!("dashboard-{:013x}{:013x}", chance(), chance())
}
