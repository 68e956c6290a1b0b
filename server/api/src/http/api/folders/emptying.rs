//! Refuses a rollback that would empty its prefix, as one to a time before the first key does.

use std::sync::Arc;

use conclave_core::events::PastKeys;
use conclave_shared::ErrorCode;
use conclave_shared::api::folders::RollbackResult;
use conclave_shared::plan::is_reserved;
use conclave_state::StateView;
use conclave_state::{Expiry, KeySource as _, Record, Span};

use super::rollback_input::{RollbackInput, RollbackTarget};
use crate::gateway::DataReader;
use crate::http::api::deadlines::DeadlineClock;
use crate::http::error::Failure;

/// Fails if the plan deletes keys, and leaves none but those that it skips.
pub(super) async fn refuse_emptying(
    node: &DataReader,
    view: Arc<StateView>,
    input: &RollbackInput,
    plan: &RollbackResult,
) -> Result<(), Failure> {
    let (RollbackTarget::Prefix { prefix, .. }, Some(to)) = (&input.target, plan.to) else {
        return Ok(());
    };
    let summary = &plan.summary;
    if input.allows_empty || summary.removed == 0 || summary.added + summary.changed > 0 {
        return Ok(());
    }
    let at = (Span::of_prefix(prefix), to);
    let is_key_left = match node.read_past(view.clone(), at, longest_lived).await? {
        None => false,
        Some(record) if record.expiry() == Expiry::Never => true,
        Some(record) => {
            let clock = DeadlineClock::of_revision(node, &view.state, to).await?;
            clock.lifetime(&record).is_some()
        }
    };
    if is_key_left {
        return Ok(());
    }
    let detail = format!(
        "`{prefix}` had no keys to restore at revision {to}, so the rollback would empty it; \
         check `to`, or add `\"allow_empty\": true`"
    );
    Err(Failure::new(ErrorCode::WouldEmptyFolder, detail))
}

/// Returns the record that ends last, of those that a rollback may write.
fn longest_lived(keys: &PastKeys<'_>) -> Option<Arc<Record>> {
    let (mut longest, mut latest_ms) = (None, 0);
    for (_, handle) in keys.keys_from(&[]).filter(|(key, _)| !is_reserved(key)) {
        let record = keys.record(handle)?;
        match record.expiry() {
            Expiry::Never => return Some(record),
            Expiry::At(deadline_ms) if deadline_ms > latest_ms => {
                (longest, latest_ms) = (Some(record), deadline_ms);
            }
            Expiry::At(_) | Expiry::Lease(_) => {}
        }
    }
    longest
}
