//! The HTTP side of access control on a secured node. `gate` identifies the caller before any body
//! is read; [`crate::gateway`] decides what the caller may do.

mod audit;
mod gate;

pub(crate) use audit::{AuditEntry, RefusalLog};
pub(super) use gate::SecuredClient;
