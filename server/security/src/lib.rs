//! Who a caller is, and the requests that a node sends to other services.
//!
//! - `security`: the secret, certificates, TLS and tokens.
//! - `login`: the file of `-login`, the keys of identity providers, and the checks of their proofs.
//! - `outbound`: the one HTTP/1 client, for buckets, identity providers and other nodes. It uses no proxy.
//! - `bucket`: the client of S3-compatible storage.
//!
//! It must not know the Raft node or a route, because the commands use it too. It says what a token
//! permits; the gateway in `conclave_api` enforces that.
//!
//! All certificates and tokens of a cluster derive from its secret. So only revocations and the records
//! of tokens are replicated.
//!
//! Read `security/mod.rs` first, and then `security/token.rs`.

pub mod bucket;
pub mod login;
pub mod outbound;
pub mod security;
