//! Every request and response body of the HTTP API. The server serialises these types, the dashboard reads them, and
//! the `OpenAPI` document is generated from them, doc comments included.
//!
//! A type parameter `S` is the type of the texts: `String` for readers, `&str` where the server avoids copies.

pub mod access;
pub mod cluster;
pub mod compat;
pub mod error;
pub mod events;
pub mod keys;
pub mod listing;
pub mod lock;
pub mod metrics;
pub mod multi;
pub mod requests;
pub mod txn;
