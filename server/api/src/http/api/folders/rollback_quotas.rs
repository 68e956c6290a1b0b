//! Judges a rollback of several parts against the quotas, and chooses a first part that passes.

use std::sync::Arc;

use conclave_shared::ErrorCode;
use conclave_shared::api::folders::RollbackResult;
use conclave_state::StateView;
use conclave_state::quota_plan::QuotaPlan;
use conclave_state::{Key, State};

use super::off_connection;
use super::planning::RollbackPlan;
use super::rollback_input::{RollbackInput, RollbackTarget};
use super::rollback_rule::MaybeRecord;
use crate::gateway::{DataReader, quota_info};
use crate::http::error::Failure;
use crate::serving::Edge;

/// The writes of all parts, without their values.
pub(super) struct RollbackSizes {
    plan: QuotaPlan,
    keys: Vec<Key>,
}

impl RollbackSizes {
    /// Returns `None` if the request needs no judgement beyond that of its own transaction.
    pub(super) fn of(state: &State, input: &RollbackInput) -> Option<Self> {
        let prefix = match &input.target {
            RollbackTarget::Prefix { prefix, .. } => prefix,
            RollbackTarget::Revision(_) => "",
        };
        let quotas = state.quotas().iter().map(|it| quota_info(&it));
        let quotas = Vec::from_iter(
            quotas.filter(|it| it.prefix.starts_with(prefix) || prefix.starts_with(&it.prefix)),
        );
        ((input.is_in_parts || input.is_dry_run) && !quotas.is_empty()).then(|| Self {
            plan: QuotaPlan::new(quotas),
            keys: Vec::new(),
        })
    }

    pub(super) fn add(&mut self, key: &Key, records: [MaybeRecord<'_>; 2], bytes: usize) {
        let [before, after] = records.map(|record| record.map(|it| &it.value[..]));
        self.plan.add(&[(key.as_bytes(), before, after)], bytes);
        self.keys.push(key.clone());
    }
}

/// Makes a plan whose parts all pass the quotas, or fails.
pub(super) async fn plan_within_quotas(
    edge: &Edge,
    node: &DataReader,
    view: &Arc<StateView>,
    input: &RollbackInput,
) -> Result<RollbackPlan, Failure> {
    let mut plan = RollbackPlan::make(edge, node, view.clone(), input, None).await?;
    let (room, written) = (plan.empty_room, plan.transaction.then.len());
    let sizes = plan.sizes.take();
    let Some(sizes) = sizes.filter(|it| it.keys.len() > written && it.plan.grows()) else {
        return Ok(plan);
    };
    // A part without a cursor may be the first, which must not begin what cannot be finished.
    let max_parts = if input.after.is_empty() {
        usize::MAX
    } else {
        1
    };
    let parts = off_connection(move || sizes.plan.parts(room, max_parts)).await?;
    let parts = parts.map_err(|excess| {
        let quota = view.state.quotas().get(&excess.quota.prefix);
        Failure::new(ErrorCode::QuotaExceeded, excess.to_string()).with_quota(quota)
    })?;
    if input.is_dry_run {
        plan.result.parts = parts.len() as u64;
    }
    if parts[0].iter().copied().eq(0..written) {
        return Ok(plan);
    }
    let (whole, chosen) = (
        plan.result,
        parts[0].iter().map(|at| sizes.keys[*at].clone()),
    );
    drop(plan.transaction);
    let mut plan =
        RollbackPlan::make(edge, node, view.clone(), input, Some(chosen.collect())).await?;
    if input.is_dry_run {
        plan.result = RollbackResult {
            keys: plan.result.keys,
            ..whole
        };
    } else {
        plan.is_closed = true;
    }
    Ok(plan)
}
