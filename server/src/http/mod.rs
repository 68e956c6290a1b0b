//! The HTTP port. Depends on axum, but not on Raft, storage or the peer protocol.
//!
//! A request passes `connection` (TLS, limits, timers), `service` (panics, tokens, browser checks,
//! redirects, log) and the table in `routes`. Its handler, in `api` or `compat`, makes one call on
//! the gateway.

mod access;
mod api;
mod browser;
mod budget;
mod compat;
mod connection;
mod dashboard;
mod edge;
mod error;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod fuzzing;
mod headers;
mod health;
mod index;
mod json_text;
mod measure;
mod members;
mod multi;
mod render;
mod request;
mod routes;
mod routing;
mod service;
mod sse;
mod waiting;

#[cfg(test)]
mod random_input;
#[cfg(test)]
mod tests;

pub(crate) use access::AuditEntry;
pub use browser::host_check::HostCheck;
pub(crate) use budget::{BudgetShare, PageTurn, SMALL_BYTES};
pub(crate) use connection::listener::accept_clients;
pub use connection::listener::serve;
pub use connection::options::HttpOptions;
pub(crate) use connection::stream::ClientStream;
pub use connection::threads::Threads;
pub(crate) use dashboard::UI_BUILD;
pub use edge::Edge;
pub(crate) use service::check_browser;
pub use service::{RequestService, service};
