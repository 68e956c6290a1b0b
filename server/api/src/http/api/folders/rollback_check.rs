//! Checks that a rollback has left its whole prefix as it was. The transaction has conditions only
//! on the keys that it writes, and earlier parts are not protected at all.

use conclave_core::node::ReadOptions;
use conclave_core::node::read::differences::{ComparedKey, RevisionComparison};
use conclave_core::node::read::history::HistoryPoint;
use conclave_shared::api::folders::RollbackResult;
use conclave_shared::plan::PlanAction;
use conclave_shared::{ErrorCode, ReadLevel, limits};
use conclave_state::Key;

use super::planning::named_keys;
use super::rollback_input::{RollbackInput, RollbackTarget};
use super::rollback_rule::{RollbackRule, expires, is_renewal};
use super::{off_connection, points};
use crate::gateway::DataReader;
use crate::http::error::Failure;
use crate::serving::Edge;

/// Returns the error for a finished rollback whose prefix has changes of other clients.
pub(super) async fn find_clash(
    edge: &Edge,
    node: &DataReader,
    input: &RollbackInput,
    result: &RollbackResult,
) -> Result<Option<Failure>, Failure> {
    let (RollbackTarget::Prefix { prefix, to }, revision) = (&input.target, result.revision) else {
        return Ok(None);
    };
    let was_alone = !result.written || result.seen.is_some_and(|seen| seen + 1 == revision);
    // A retry does not know the revision that an age meant at first.
    let is_target_lost = result.to.is_none() && input.is_relative;
    if input.is_dry_run || is_target_lost || (was_alone && input.after.is_empty()) {
        return Ok(None);
    }
    let written = [Some(HistoryPoint::Revision(revision))];
    let view = points::view_with(node, &ReadOptions::level(ReadLevel::Stale), &written)
        .await?
        .value;
    let to = points::resolve(node, &view, result.to.map_or(*to, HistoryPoint::Revision)).await?;
    let mut query = RevisionComparison {
        prefix: prefix.clone(),
        start: Key::LEAST,
        from: revision,
        to: to.min(revision),
        seen: input.seen.or(result.seen),
        max_keys: limits::PLAN_KEYS,
    };
    let _turn = edge.budget().page_turn().await?;
    let (mut keys, mut count) = (Vec::new(), 0);
    let mut rule = RollbackRule::at(view.state.log_time_ms());
    loop {
        let page = node.compare(view.clone(), query.clone()).await?;
        let has_ttls = || page.keys.iter().any(|it| expires(it.to.as_ref()));
        rule.prepare(node, (&view.state, query.to), has_ttls)
            .await?;
        let found = off_connection(move || {
            Vec::from_iter(page.keys.iter().filter_map(|it| clashing_name(rule, it)))
        })
        .await?;
        count += found.len();
        keys.extend(found);
        keys.truncate(limits::PAGE_ENTRIES);
        let Some(start) = page.next else { break };
        query.start = start;
    }
    Ok((count > 0).then(|| {
        let detail = format!(
            "the rollback was written at revision {revision}, but another client changed {} meanwhile, \
             so `{prefix}` needs another rollback to match revision {to}",
            named_keys(&keys, count)
        );
        let failure = Failure::new(ErrorCode::ConditionFailed, detail).after_write();
        failure.with_count(count as u64).with_keys(keys)
    }))
}

fn clashing_name(
    rule: RollbackRule,
    ComparedKey {
        key,
        from,
        to,
        seen,
    }: &ComparedKey,
) -> Option<String> {
    let (current, wanted, seen) = (from.as_ref(), to.as_ref(), seen.as_ref());
    // A slow write makes a restored deadline late, which is no change of another client.
    let differs = matches!(rule.action(key, current, wanted), PlanAction::Write(_))
        && !is_renewal(current, wanted);
    let was_skipped = matches!(rule.action(key, seen, wanted), PlanAction::Skip(_));
    (differs && !was_skipped).then(|| key.to_string())
}
