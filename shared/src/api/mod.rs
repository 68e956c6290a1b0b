//! Every request and response body of the HTTP API. The server serialises these types, the
//! dashboard reads them, and the `OpenAPI` document is generated from them, doc comments included.
//!
//! The type parameter `S` is the string type: `String` for deserialising, `&str` where the server
//! serialises without copying.

pub mod access;
pub mod backup;
pub mod cause;
pub mod cluster;
pub mod compat;
pub mod error;
pub mod events;
pub mod folders;
pub mod history;
pub mod keys;
pub mod lease;
pub mod listing;
pub mod lock;
pub mod login;
mod membership;
pub mod metrics;
pub mod multi;
pub mod quotas;
pub mod requests;
pub mod timeline;
pub mod tokens;
pub mod txn;
