//! Erases the cluster's history.

use conclave_shared::api::history::HistoryErased;

use crate::{Conclave, Error, ErrorKind, Result, WriteRequest};

impl Conclave {
    /// Erases the earlier versions of all keys, for good. Needs `admin`.
    ///
    /// Returns the floor at once. A member has deleted its older files when `erasure.finished` in
    /// its status has reached that number.
    ///
    /// # Errors
    ///
    /// As [`WriteRequest::send`].
    pub async fn erase_history(&self) -> Result<u64> {
        let write = WriteRequest::of(self.request("POST", "/api/history/erase"));
        let erased = write.respond().await?.json::<HistoryErased>();
        erased
            .map(|erased| erased.floor)
            .map_err(|error| Error::new(ErrorKind::OutcomeUnknown, error.message))
    }
}
