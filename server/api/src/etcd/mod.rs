//! The etcd v3 API, as gRPC and as JSON, on a port of its own.
//!
//! A request passes `connection` (TLS, HTTP/1 or HTTP/2), `access` (its token), and `grpc` or `json`,
//! which turn its body into messages. The table in `methods` has its handler. Handlers translate, and
//! have no rule of their own about consistency, time or permissions (invariant 8).

mod access;
mod call;
mod cluster;
mod connection;
mod deadline;
mod elections;
mod error;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod grpc;
mod http2;
mod json;
mod keys;
mod leases;
mod locks;
mod messages;
mod methods;
mod probes;
mod queue;
mod snapshot;
pub mod source;
mod steps;
mod watch;
mod websocket;

pub use connection::serve;
