//! The HTTP port. Depends on axum, but not on Raft, storage or the peer protocol.
//!
//! A request passes `connection` (TLS, limits, timers), `service` (panics, tokens, browser checks,
//! redirects, log) and the table in `routes`. Its handler, in `api` or `compat`, makes one call on
//! the gateway.

mod access;
mod access_routes;
mod api;
mod compat;
mod connection;
mod cors;
mod dashboard;
mod error;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod headers;
mod health;
mod index;
mod json_text;
mod measure;
mod members;
mod multi;
mod pages;
mod render;
mod request;
mod request_log;
mod routes;
mod routing;
mod service;
mod sse;
mod waiting;

#[cfg(test)]
mod random_input;
#[cfg(test)]
mod tests;

pub use connection::serve;
pub use dashboard::UI_BUILD;
pub use render::envelope;
