//! Requests to a node: the serving one, or another member by its address. Only this module
//! sends the token.

use std::pin::Pin;

use conclave_shared::{Problem, etag};
use gloo_net::http::{Headers, Method, RequestBuilder, Response};
use leptos::prelude::*;
use serde::{Serialize, de::DeserializeOwned};
use wasm_bindgen::{JsCast, JsValue};
use web_sys::{AbortController, AbortSignal};

use super::{
    Login,
    transfer::{Deadline, upload_ms},
};
use crate::browser::{allow_second_click, node_url};
use crate::model::{access::is_private, failure::ApiError};

/// Default limit on the silence before and within a response. A node completes or fails a write
/// within one election timeout plus one lease.
const TIMEOUT_MS: u32 = 10_000;

/// HTTP status of a request without a valid token.
pub(super) const UNAUTHORIZED: u16 = 401;

/// The scheme, host and port of the serving node.
pub(crate) fn page_origin() -> String {
    window().location().origin().unwrap_or_default()
}

pub(crate) fn is_https() -> bool {
    page_origin().starts_with("https:")
}

/// The origin of the member at this HTTP address, with the page's scheme.
pub(crate) fn member_origin(address: &str) -> String {
    let scheme = if is_https() { "https" } else { "http" };
    format!("{scheme}://{address}")
}

/// True from a timeout of a request to the serving node until its next response.
pub(crate) fn unanswered() -> ArcRwSignal<bool> {
    thread_local! {
        static UNANSWERED: ArcRwSignal<bool> = ArcRwSignal::new(false);
    }
    UNANSWERED.with(Clone::clone)
}

/// A pending response. Boxed to keep the callers' futures small.
pub(crate) type PendingReply = Pin<Box<dyn Future<Output = Result<HttpReply, ApiError>>>>;

/// An HTTP request builder.
pub(crate) struct FetchRequest {
    method: Method,
    target: String,
    /// The origin of another member; `None` for the serving node.
    member: Option<String>,
    token: Option<String>,
    /// The request tests a token, and its caller handles a refusal.
    is_trial: bool,
    headers: Vec<(&'static str, String)>,
    body: Option<JsValue>,
    timeout_ms: u32,
    abort: Option<AbortSignal>,
}

impl FetchRequest {
    /// A request to the serving node; `target` is a path with its query, such as `/api/status`.
    pub(crate) fn new(method: Method, target: impl Into<String>) -> Self {
        Self {
            method,
            target: target.into(),
            member: None,
            token: Login::of_tab()
                .token
                .get_untracked()
                .map(|token| token.text),
            is_trial: false,
            headers: Vec::new(),
            body: None,
            timeout_ms: TIMEOUT_MS,
            abort: None,
        }
    }

    /// Reads from the serving node.
    pub(crate) fn get(target: impl Into<String>) -> Self {
        Self::new(Method::GET, target)
    }

    /// Targets the member at this HTTP address. Other members accept only reads from this page.
    pub(crate) fn at(mut self, address: &str) -> Self {
        self.member = Some(member_origin(address));
        self
    }

    fn url(&self) -> String {
        match &self.member {
            Some(origin) => format!("{origin}{}", self.target),
            None => node_url(&self.target),
        }
    }

    /// Sends this token instead of the tab's, even while the log-in screen is shown.
    pub(super) fn trying(mut self, token: Option<&str>) -> Self {
        self.token = token.map(str::to_owned);
        self.is_trial = true;
        self
    }

    /// The `Authorization` header, unless the network could read it.
    fn authorization(&self) -> Option<String> {
        let token = self.token.as_ref()?;
        let origin = self.member.clone().unwrap_or_else(page_origin);
        is_private(&origin).then(|| format!("Bearer {token}"))
    }

    /// Sends only the method, URL and token, in a request that outlives the page.
    pub(super) fn send_while_leaving(self) {
        let (init, headers) = (js_sys::Object::new(), Headers::new());
        if let Some(value) = self.authorization() {
            headers.set("authorization", &value);
        }
        for (name, value) in [
            ("method", JsValue::from_str(self.method.as_str())),
            ("headers", headers.into_raw().into()),
            ("keepalive", JsValue::TRUE),
        ] {
            // Fails for a frozen object only.
            drop(js_sys::Reflect::set(&init, &name.into(), &value));
        }
        drop(window().fetch_with_str_and_init(&self.url(), init.unchecked_ref()));
    }

    pub(crate) fn header(mut self, name: &'static str, value: impl Into<String>) -> Self {
        self.headers.push((name, value.into()));
        self
    }

    pub(crate) fn text(self, body: &str) -> Self {
        self.body(JsValue::from_str(body))
    }

    pub(crate) fn json_body(self, body: &impl Serialize) -> Self {
        self.header("content-type", "application/json")
            .text(&serde_json::to_string(body).unwrap_or_default())
    }

    pub(crate) fn body(mut self, body: JsValue) -> Self {
        self.body = Some(body);
        self
    }

    pub(crate) const fn timeout(mut self, ms: u32) -> Self {
        self.timeout_ms = ms;
        self
    }

    /// Lets the caller abort the request through `controller`.
    pub(crate) fn abort(mut self, controller: &AbortController) -> Self {
        self.abort = Some(controller.signal());
        self
    }

    /// Sends the request and reads the whole response.
    ///
    /// # Errors
    ///
    /// If there is no response, or its status is not 2xx.
    pub(crate) fn send(self) -> PendingReply {
        Box::pin(async move {
            let is_write = self.method != Method::GET;
            let result = match self.exchange().await {
                Ok(answer) if !matches!(answer.status, 200..=299) => Err(answer.refusal()),
                other => other,
            };
            if is_write && result.is_err() {
                allow_second_click();
            }
            result
        })
    }

    /// Sends the request and reads the whole response, whatever its status.
    ///
    /// # Errors
    ///
    /// If there is no response.
    pub(crate) fn exchange(self) -> PendingReply {
        Box::pin(self.exchange_now())
    }

    async fn exchange_now(self) -> Result<HttpReply, ApiError> {
        if !self.is_trial && Login::of_tab().is_needed() {
            return Err(ApiError::NotAllowed(
                "Not sent: you were logged out.".to_owned(),
            ));
        }
        let (silence_ms, is_own) = (self.timeout_ms, self.member.is_none());
        let timeout_ms = silence_ms + upload_ms(self.body.as_ref());
        let broken = || ApiError::Unreachable("the connection broke".to_owned());
        let mut deadline =
            Deadline::new(timeout_ms, self.method == Method::GET).ok_or_else(broken)?;
        let clock = deadline.signal();
        let signal = match &self.abort {
            Some(abort) => AbortSignal::any(&js_sys::Array::of2(abort, &clock)),
            None => clock.clone(),
        };
        let note_silence = |is_silent| {
            if is_own && unanswered().get_untracked() != is_silent {
                unanswered().set(is_silent);
            }
        };
        let response = self.start(&signal).await.map_err(|error| {
            if clock.aborted() {
                note_silence(true);
                ApiError::TimedOut(timeout_ms)
            } else {
                ApiError::Unreachable(error.to_string())
            }
        })?;
        note_silence(false);
        let (status, headers) = (response.status(), response.headers());
        let body = deadline.body(&response, silence_ms).await.ok_or_else(|| {
            if clock.aborted() {
                ApiError::TimedOut(silence_ms)
            } else {
                broken()
            }
        })?;
        Ok(HttpReply {
            status,
            headers,
            body,
        })
    }

    /// Sends the request and parses the response as JSON.
    ///
    /// # Errors
    ///
    /// As [`FetchRequest::send`], or if the body does not parse as `T`.
    pub(crate) fn json<T: DeserializeOwned>(self) -> impl Future<Output = Result<T, ApiError>> {
        let sent = self.header("accept", "application/json").send();
        async move { sent.await?.json() }
    }

    /// Sends the request and returns once the headers arrive, so that the body can be streamed.
    pub(crate) async fn start(mut self, signal: &AbortSignal) -> Result<Response, gloo_net::Error> {
        if let Some(value) = self.authorization() {
            self.headers.push(("authorization", value));
        }
        let mut builder = RequestBuilder::new(&self.url())
            .method(self.method)
            .abort_signal(Some(signal));
        for (name, value) in &self.headers {
            builder = builder.header(name, value);
        }
        let response = match self.body {
            Some(body) => builder.body(body)?.send().await,
            None => builder.send().await,
        }?;
        if response.status() == UNAUTHORIZED && self.member.is_none() && !self.is_trial {
            Login::of_tab().recheck();
        }
        Ok(response)
    }
}

/// A fully buffered response.
pub(crate) struct HttpReply {
    pub(crate) status: u16,
    pub(crate) headers: Headers,
    pub(crate) body: Vec<u8>,
}

impl HttpReply {
    /// Converts a non-2xx response to an error.
    pub(crate) fn refusal(&self) -> ApiError {
        ApiError::Refused {
            status: self.status,
            problem: serde_json::from_slice::<Problem>(&self.body)
                .ok()
                .map(Box::new),
            body: String::from_utf8_lossy(&self.body).into_owned(),
            changed_nothing: false,
        }
    }

    /// Returns a header's value.
    pub(crate) fn header(&self, name: &str) -> Option<String> {
        self.headers.get(name)
    }

    /// Returns a header that is a number, such as `Conclave-Revision`.
    pub(crate) fn number(&self, name: &str) -> Option<u64> {
        self.header(name)?.parse().ok()
    }

    /// Returns the key's revision from the `ETag`.
    ///
    /// # Errors
    ///
    /// If the header is missing or has no revision.
    pub(crate) fn revision(&self) -> Result<u64, ApiError> {
        let tag = self.header("etag").unwrap_or_default();
        etag::revision(&tag).ok_or_else(|| {
            ApiError::Malformed(format!(
                "the ETag “{tag}” has no revision. Check the proxy."
            ))
        })
    }

    /// Reads the body as JSON.
    ///
    /// # Errors
    ///
    /// If the body does not parse as `T`.
    pub(crate) fn json<T: DeserializeOwned>(&self) -> Result<T, ApiError> {
        serde_json::from_slice(&self.body).map_err(malformed)
    }
}

#[expect(clippy::needless_pass_by_value, reason = "the form that map_err wants")]
fn malformed(error: serde_json::Error) -> ApiError {
    ApiError::Malformed(error.to_string())
}
