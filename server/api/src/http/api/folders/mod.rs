//! The routes that work on a whole prefix: its differences, its rollback and its size.

mod diff;
mod emptying;
mod planning;
mod points;
mod rollback;
mod rollback_check;
mod rollback_input;
mod rollback_quotas;
mod rollback_rule;
mod usage;

use conclave_base::runtime;

use crate::http::error::Failure;

pub(crate) use diff::diff;
pub(crate) use rollback::roll_back;
pub(crate) use usage::usage;

/// Runs work that would delay the other connections of this thread.
async fn off_connection<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Failure> {
    let done = runtime::blocking(work).await;
    done.map_err(|error| Failure::internal(&error))
}
