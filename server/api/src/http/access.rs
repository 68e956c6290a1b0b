//! Identifies the caller of each request on a secured node, and refuses public callers of an open one.

use std::net::IpAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use axum::extract::Request;
use axum::response::{IntoResponse as _, Response};
use conclave_core::metrics::Route;
use conclave_security::security::{NodeSecurity, TokenCache, mentions_token, securing_refusal};
use conclave_shared::ErrorCode;
use http::header::{AUTHORIZATION, HOST, LOCATION};
use http::uri::Authority;
use http::{HeaderMap, Method, StatusCode};
use parking_lot::Mutex;

use crate::gateway::{Caller, GatewayError};
use crate::http::error::Failure;
use crate::http::routes::ROUTER;
use crate::serving::{Edge, OpenClient};

/// How often an open connection checks that its token is still valid.
const TOKEN_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// One client connection of a secured node.
#[derive(Debug)]
pub(crate) struct SecuredClient {
    security: Arc<NodeSecurity>,
    address: IpAddr,
    is_tls: bool,
    /// Holds the token of the latest request, if that token was accepted.
    token: Mutex<TokenCache>,
    /// Carries the caller of the latest request, until its response has ended.
    running_request: Mutex<Weak<Edge>>,
    open: OpenClient,
}

impl SecuredClient {
    pub(crate) fn new(security: Arc<NodeSecurity>, address: IpAddr, is_tls: bool) -> Self {
        Self {
            security,
            address: address.to_canonical(),
            is_tls,
            token: Mutex::default(),
            running_request: Mutex::default(),
            open: OpenClient::default(),
        }
    }

    /// Returns true when the connection is safe from eavesdropping: it uses TLS or loopback.
    pub(crate) const fn is_private(&self) -> bool {
        self.is_tls || self.address.is_loopback()
    }

    /// Identifies the caller by its token. Also returns an error if the token is missing or not
    /// accepted; the request may then use only routes that need no token.
    pub(crate) fn identify(&self, edge: &Edge, request: &Request) -> (Caller, Option<Failure>) {
        let runs_at_once = request.method() == Method::GET && edge.is_attached();
        let mut cache = self.token.lock();
        let has_token = || {
            request
                .headers()
                .get_all(AUTHORIZATION)
                .iter()
                .any(|it| mentions_token(it.as_bytes()))
        };
        let verified = if self.security.is_securing && !has_token() {
            let Some(public) = edge.public_caller(self.address, request.headers()) else {
                *cache = TokenCache::default();
                if !ROUTER.is_public(request) {
                    self.open.report(edge, self.address, request.headers());
                }
                return (Caller::open(self.address, self.is_tls), None);
            };
            Err(self.needs_token(public))
        } else if self.is_private() {
            bearer(request.headers()).and_then(|text| {
                cache
                    .verify(&self.security.token_key, text)
                    .map_err(unauthenticated)
            })
        } else {
            Err(tls_required(edge, request.headers()))
        };
        let (token, refusal) = match verified {
            Ok(token) => {
                let refusal = edge.check_still_valid(&token).err().map(Failure::from);
                (Some(token), refusal)
            }
            Err(refusal) => (None, Some(refusal)),
        };
        // The leader may still accept a recorded token.
        if refusal.is_some() && token.as_ref().is_none_or(|it| it.record.is_none()) {
            *cache = TokenCache::default();
        }
        let mut caller = Caller::new(self.address, self.is_tls, token);
        *caller.is_just_checked.get_mut() = runs_at_once && refusal.is_none();
        (caller, refusal)
    }

    /// Returns the refusal of a public caller by a node with `-securing`, with a secured node's code.
    fn needs_token(&self, public: IpAddr) -> Failure {
        let code = match self.is_private() {
            true => ErrorCode::Unauthenticated,
            false => ErrorCode::TlsRequired,
        };
        let step = "use https:// with a token from conclave token create";
        Failure::new(code, securing_refusal(public, step))
    }

    /// Begins a request. Its token is checked again and again until the result is dropped.
    pub(crate) fn begin_request(&self, edge: Edge) -> Arc<Edge> {
        let request = Arc::new(edge);
        *self.running_request.lock() = Arc::downgrade(&request);
        request
    }

    /// Records a refusal if the connection was closed during a request whose token has ended.
    pub(crate) fn report_cut_request(&self) {
        let running = self.running_request.lock().upgrade();
        if let Some(edge) = running {
            edge.refuses_stream();
        }
    }

    /// Returns a redirect to HTTPS if another machine requests the dashboard over plain HTTP.
    pub(crate) fn redirect_to_https(&self, edge: &Edge, request: &Request) -> Option<Response> {
        let uri = request.uri();
        let is_read = matches!(*request.method(), Method::GET | Method::HEAD);
        if self.is_private()
            || self.security.is_securing
            || !is_read
            || ROUTER.class_of(uri.path()) != Route::Dashboard
        {
            return None;
        }
        let location = https_origin(edge, request.headers()) + uri.path_and_query()?.as_str();
        Some((StatusCode::TEMPORARY_REDIRECT, [(LOCATION, location)]).into_response())
    }

    /// Completes when the token of a running request has ended, or has lost that request's permission.
    /// An idle connection stays open, because a proxy may be about to use it for another client.
    pub(crate) async fn token_ended(&self) {
        loop {
            tokio::time::sleep(TOKEN_CHECK_INTERVAL).await;
            let has_token = self.token.lock().last().is_some();
            let running = self.running_request.lock().upgrade().filter(|_| has_token);
            let error = running.and_then(|edge| edge.check_running_stream().err());
            if error.is_some_and(|it| it.access_refusal().is_some()) {
                return;
            }
        }
    }
}

/// Returns an open node's refusal of a request that comes from a public address.
pub(crate) fn public_refusal(edge: &Edge, peer: IpAddr, request: &Request) -> Option<Failure> {
    let public = edge.public_caller(peer, request.headers())?;
    (!is_probe(request)).then(|| edge.refuse_public(public).into())
}

/// Some load balancers probe from public addresses.
fn is_probe(request: &Request) -> bool {
    let mut uri = request.uri().clone();
    ROUTER.remove_extra_slashes(&mut uri);
    match uri.path() {
        "/livez" | "/readyz" => true,
        "/" | "*" => request.method() == Method::OPTIONS,
        _ => false,
    }
}

fn bearer(headers: &HeaderMap) -> Result<&str, Failure> {
    let mut values = headers.get_all(AUTHORIZATION).iter();
    let value = values.next().ok_or(GatewayError::NoToken)?;
    match value.to_str().unwrap_or_default().split_once(' ') {
        Some((scheme, token))
            if scheme.eq_ignore_ascii_case("bearer") && values.next().is_none() =>
        {
            Ok(token.trim())
        }
        _ => Err(unauthenticated(
            "the token is invalid: send one header of the form `Authorization: Bearer TOKEN`",
        )),
    }
}

fn unauthenticated(detail: &'static str) -> Failure {
    Failure::new(ErrorCode::Unauthenticated, detail)
}

pub(super) fn tls_required(edge: &Edge, headers: &HeaderMap) -> Failure {
    let mut detail = format!("this node is secured: use {}", https_origin(edge, headers));
    if headers.contains_key(AUTHORIZATION) {
        detail += " instead. The token was sent in clear text and must be revoked: conclave token revoke NAME";
    }
    Failure::new(ErrorCode::TlsRequired, detail)
}

/// Returns the HTTPS address of the port that a plain request was sent to.
fn https_origin(edge: &Edge, headers: &HeaderMap) -> String {
    match headers
        .get(HOST)
        .and_then(|host| Authority::try_from(host.as_bytes()).ok())
    {
        Some(used) => format!("https://{}:{}", used.host(), used.port_u16().unwrap_or(80)),
        None => format!("https://{}", edge.http_address()),
    }
}
