//! Access control on a secured node.
//!
//! `gate` identifies the caller before any body is read. A handler then gets the node from `edge`
//! only by stating a [`Need`], so no route can skip the permission check.

mod audit;
mod gate;
mod need;

pub(super) use audit::{AccessRefused, AuditEntry, RefusalLog};
pub(super) use gate::{Caller, SecuredClient, no_token, revoked};
pub(super) use need::Need;
