//! `Edge`: the state shared by all handlers. It is the gateway, with the limits of the client ports.

use std::ops::Deref;
use std::sync::Arc;

use conclave_core::metrics::{Metrics, ServingFigures};
use conclave_shared::ReadLevel;
use http::Request;
use tokio::sync::Semaphore;

use super::audit::{AuditedRequest, RefusalLog};
use super::budget::RequestBudget;
use super::open_clients::OpenClientLog;
use super::options::HttpOptions;
use crate::gateway::{Caller, Gateway};

/// Shared by all handlers; cheap to clone.
#[derive(Debug, Clone)]
pub struct Edge {
    gateway: Gateway,
    shared: Arc<EdgeInner>,
    /// Set together with the gateway's caller.
    audited_request: Option<Arc<AuditedRequest>>,
}

#[derive(Debug)]
struct EdgeInner {
    options: HttpOptions,
    /// The advertised HTTP address, `host:port`.
    http_address: String,
    metrics: Metrics,
    budget: RequestBudget,
    refusals: RefusalLog,
    open_clients: OpenClientLog,
    /// The free connection slots of all client ports.
    connection_slots: Arc<Semaphore>,
}

impl Deref for Edge {
    type Target = Gateway;

    fn deref(&self) -> &Gateway {
        &self.gateway
    }
}

impl Edge {
    /// Returns an edge without a node. `http_address` is the advertised `host:port`.
    #[must_use]
    pub fn new(options: HttpOptions, http_address: impl Into<String>) -> Self {
        let gateway = Gateway::new(options.security.is_some(), options.read_only);
        Self::measured(gateway, options, http_address.into(), Metrics::default())
    }

    /// Returns an edge in front of `gateway` that counts requests in `metrics`.
    #[must_use]
    pub fn measured(
        gateway: Gateway,
        options: HttpOptions,
        http_address: String,
        metrics: Metrics,
    ) -> Self {
        let shared = Arc::new(EdgeInner {
            budget: RequestBudget::new(options.request_bytes),
            connection_slots: Arc::new(Semaphore::new(options.max_connections)),
            options,
            http_address,
            metrics,
            refusals: RefusalLog::default(),
            open_clients: OpenClientLog::default(),
        });
        Self {
            gateway,
            shared,
            audited_request: None,
        }
    }

    /// Returns a clone that carries the caller of one request to a secured node.
    pub(crate) fn with_caller<B>(&self, caller: Caller, request: &Request<B>) -> Self {
        Self {
            gateway: self.gateway.with_caller(caller),
            shared: self.shared.clone(),
            audited_request: Some(Arc::new(AuditedRequest::new(request))),
        }
    }

    pub(super) fn audited_request(&self) -> Option<&AuditedRequest> {
        self.audited_request.as_deref()
    }

    /// See [`Gateway::set_default_label`].
    pub(crate) fn set_default_label(&mut self, label: Arc<str>) {
        self.gateway.set_default_label(label);
    }

    /// Returns the URL scheme of the current request.
    pub(crate) fn scheme(&self) -> &'static str {
        match self.caller().is_some_and(|caller| caller.is_tls) {
            true => "https",
            false => "http",
        }
    }

    pub fn options(&self) -> &HttpOptions {
        &self.shared.options
    }

    pub(crate) fn http_address(&self) -> &str {
        &self.shared.http_address
    }

    pub(crate) fn metrics(&self) -> &Metrics {
        &self.shared.metrics
    }

    /// Returns the body of `/metrics`.
    pub(crate) fn metrics_text(&self) -> Result<String, std::fmt::Error> {
        let checks = self.readiness(ReadLevel::Default);
        let serving = ServingFigures {
            is_ready: checks.iter().all(|check| check.failure.is_none()),
            token_seconds_left: self.token_seconds_left(),
            quotas: self.quotas(),
        };
        self.metrics().exposition(self.status().ok(), serving)
    }

    pub(crate) fn budget(&self) -> &RequestBudget {
        &self.shared.budget
    }

    pub(super) fn connection_slots(&self) -> &Arc<Semaphore> {
        &self.shared.connection_slots
    }

    pub(super) fn open_clients(&self) -> &OpenClientLog {
        &self.shared.open_clients
    }

    pub(crate) fn refusals(&self) -> &RefusalLog {
        &self.shared.refusals
    }
}
