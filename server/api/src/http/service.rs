//! Middleware for every request: panic handler, tokens, browser checks, CORS, redirect location and
//! debug log.

use std::any::Any;
use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use conclave_core::metrics::Metrics;
use futures::TryFutureExt as _;
use http::header::LOCATION;
use http::{HeaderValue, Method, Request, Uri};
use http_body_util::BodyExt as _;
use tower::{Layer as _, Service};
use tower_http::catch_panic::{CatchPanic, CatchPanicLayer};

use super::access::SecuredClient;
use super::cors::MemberOrigin;
use super::error::{AccessRefused, Failure, LeaderLocation};
use super::request_log;
use super::routes::ROUTER;
use super::routing::{ResponseFuture, at_once};
use crate::serving::{AuditEntry, Edge, browser};

/// Maximum length of a redirect's `Location` header.
const LOCATION_BYTES: usize = 16 << 10;
/// The routes that tell a starting node from a dead one.
const NEVER_HELD: [&str; 2] = ["/livez", "/api/cluster/here"];

/// Answers requests; cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct HttpService {
    edge: Edge,
    /// `None` on an open node.
    client: Option<Arc<SecuredClient>>,
}

/// The request service, wrapped in the panic handler.
pub(crate) type RequestService = CatchPanic<HttpService, fn(Box<dyn Any + Send>) -> Response>;

/// Returns the HTTP service of an open node (one without TLS and tokens).
#[must_use]
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) fn service(edge: Edge) -> RequestService {
    service_for(edge, None)
}

/// Returns the service for one connection.
pub(super) fn service_for(edge: Edge, client: Option<Arc<SecuredClient>>) -> RequestService {
    let plain = HttpService { edge, client };
    CatchPanicLayer::custom(on_panic as fn(Box<dyn Any + Send>) -> Response).layer(plain)
}

impl HttpService {
    /// Returns the metrics that count requests.
    pub(crate) fn metrics(&self) -> &Metrics {
        self.edge.metrics()
    }

    /// See [`Edge::set_default_label`].
    pub(super) fn set_default_label(&mut self, label: Arc<str>) {
        self.edge.set_default_label(label);
    }

    fn respond(&self, request: Request<Body>) -> ResponseFuture {
        if !self.edge.holds_requests() || NEVER_HELD.contains(&request.uri().path()) {
            return self.respond_now(request);
        }
        let service = self.clone();
        Box::pin(async move {
            let limit = service.edge.options().starting_wait;
            drop(tokio::time::timeout(limit, service.edge.requests_released()).await);
            service.respond_now(request).await
        })
    }

    fn respond_now(&self, request: Request<Body>) -> ResponseFuture {
        match &self.client {
            None => answer(&self.edge, request, None, false),
            Some(client) => answer_secured(&self.edge, client, request),
        }
    }
}

impl Service<Request<Body>> for HttpService {
    type Response = Response;
    type Error = Infallible;
    type Future = ResponseFuture;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        ROUTER.remove_extra_slashes(request.uri_mut());
        if request_log::is_enabled() {
            return request_log::traced(request, |request| self.respond(request));
        }
        self.respond(request)
    }
}

/// Identifies the caller, and records the request in the audit log if necessary.
fn answer_secured(edge: &Edge, client: &SecuredClient, request: Request<Body>) -> ResponseFuture {
    if let Some(redirect) = client.redirect_to_https(edge, &request) {
        return at_once(redirect);
    }
    let (caller, refusal) = client.identify(edge, &request);
    let refusal = refusal.filter(|_| !ROUTER.is_public(&request));
    let edge = edge.with_caller(caller, &request);
    let running = client.begin_request(edge.clone());
    let entry = AuditEntry::new(edge.clone());
    let takes_tokens = client.is_private();
    let recorded = || {
        edge.caller()?
            .token
            .clone()
            .filter(|it| it.record.is_some())
    };
    let answer: ResponseFuture = match refusal.as_ref().and_then(|_| recorded()) {
        None => answer(&edge, request, refusal, takes_tokens),
        Some(token) => Box::pin(async move {
            let refusal = edge.check_or_ask(&token).await.err().map(Failure::from);
            answer(&edge, request, refusal, takes_tokens).await
        }),
    };
    Box::pin(answer.map_ok(|response| {
        let refusal = response.extensions().get().map(|&AccessRefused(code)| code);
        entry.finish(response.status().as_u16(), refusal);
        response.map(|body| holding(body, running))
    }))
}

/// Returns the same body, which keeps `request` alive until the body is dropped.
fn holding(body: Body, request: Arc<Edge>) -> Body {
    // Unlike `map_frame`, `map_err` keeps the body's length.
    Body::new(body.map_err(move |error| {
        let _held = &request;
        error
    }))
}

/// Runs the browser checks and the handler. If `refusal` is set, responds with that error instead,
/// still with CORS headers. `takes_tokens` lets other members' dashboards send a token over this
/// connection.
fn answer(
    edge: &Edge,
    request: Request<Body>,
    refusal: Option<Failure>,
    takes_tokens: bool,
) -> ResponseFuture {
    if refusal.is_none()
        && let Err(refusal) = browser::check(edge, &request)
    {
        return at_once(Failure::from(refusal));
    }
    let reader = match MemberOrigin::of(edge, &request) {
        Some(reader) if request.method() == Method::OPTIONS => {
            return at_once(reader.preflight(takes_tokens));
        }
        reader => reader,
    };
    let dispatch =
        |request| refusal.map_or_else(|| ROUTER.dispatch(edge.clone(), request), at_once);
    let is_redirectable = request
        .uri()
        .query()
        .is_some_and(|query| query.contains("redirect") || query.contains('%'));
    if !is_redirectable && reader.is_none() {
        return dispatch(request);
    }
    let (uri, scheme) = (request.uri().clone(), edge.scheme());
    let answer = dispatch(request);
    Box::pin(async move {
        let mut response = answer.await?;
        if let Some(LeaderLocation(leader)) = response.extensions_mut().remove() {
            response = redirected(response, &format!("{scheme}://{leader}"), &uri);
        }
        if let Some(reader) = reader {
            reader.admit(response.headers_mut());
        }
        Ok(response)
    })
}

fn redirected(mut response: Response, leader: &str, uri: &Uri) -> Response {
    let rest = uri.path_and_query().map_or("/", |rest| rest.as_str());
    let location = format!("{leader}{rest}");
    if location.len() > LOCATION_BYTES {
        return Failure::invalid("the URL is too long to redirect").into_response();
    }
    match HeaderValue::from_str(&location) {
        Ok(location) => {
            response.headers_mut().insert(LOCATION, location);
            response
        }
        Err(error) => Failure::internal(&error).into_response(),
    }
}

#[expect(
    clippy::needless_pass_by_value,
    reason = "`CatchPanicLayer` requires this signature"
)]
fn on_panic(panic: Box<dyn Any + Send>) -> Response {
    let text = panic
        .downcast_ref::<String>()
        .map(String::as_str)
        .or_else(|| panic.downcast_ref::<&str>().copied())
        .unwrap_or("no message");
    Failure::internal(&format_args!("panic in a request: {text}")).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_redirect_keeps_path_and_query() {
        let uri: Uri = "/api/keys/a%2Fb?redirect=true&cas=7".parse().unwrap();
        let response = redirected(Response::new(Body::empty()), "http://node1:11001", &uri);
        let wanted = "http://node1:11001/api/keys/a%2Fb?redirect=true&cas=7";
        assert_eq!(response.headers()[LOCATION], wanted);
    }

    #[tokio::test]
    async fn a_panic_is_a_500_without_its_text() {
        use http_body_util::BodyExt as _;
        let panicking = tower::service_fn(|request: Request<Body>| async move {
            assert!(request.uri().path() == "/", "secret");
            Ok::<_, Infallible>(Response::new(Body::empty()))
        });
        let mut net = CatchPanicLayer::custom(on_panic).layer(panicking);
        let request = Request::get("/a").body(Body::empty()).unwrap();
        let answer = net.call(request).await.unwrap();
        assert_eq!(answer.status(), 500);
        let body = answer.into_body().collect().await.unwrap().to_bytes();
        assert!(!String::from_utf8_lossy(&body).contains("secret"));
        assert_eq!(on_panic(Box::new(7)).status(), 500);
    }
}
