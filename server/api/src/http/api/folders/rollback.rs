//! `POST /api/rollback`: writes a plan as one ordinary transaction, and answers retries.

use axum::extract::{Request, State};
use axum::response::Response;
use conclave_core::node::read::history::HistoryPoint;
use conclave_core::node::{Answer, ReadOptions, WriteRequest};
use conclave_shared::api::folders::RollbackResult;
use conclave_shared::{ErrorCode, ReadLevel};
use conclave_state::{Key, Op, Outcome, Rejection, SettledRequest, StoredOutcome, TxnCondition};
use http::StatusCode;
use http::request::Parts;

use super::emptying::refuse_emptying;
use super::planning::{RollbackPlan, conflict, permitted_changes};
use super::points;
use super::rollback_check::find_clash;
use super::rollback_input::{RollbackInput, RollbackTarget};
use super::rollback_quotas::plan_within_quotas;
use crate::gateway::{DataReader, Need, ReadNeed};
use crate::http::error::Failure;
use crate::http::render;
use crate::http::request::extract::{self, WriteFrame};
use crate::http::request::params::Params;
use crate::http::request::{body, conditions};
use crate::serving::{BudgetShare, Edge, RequestBudget};

/// The history stores no larger revision.
const REVISION_BYTES: usize = 256 << 20;

/// In its result, `more` means that the plan may have further keys.
type RollbackAnswer = Answer<RollbackResult>;

struct RollbackCall {
    edge: Edge,
    node: DataReader,
    input: RollbackInput,
    options: ReadOptions,
    /// The write without its operation.
    frame: WriteRequest,
}

pub(crate) async fn roll_back(
    State(edge): State<Edge>,
    request: Request,
) -> Result<Response, Failure> {
    let call = RollbackCall::parse(edge, request).await?;
    let Answer {
        value: mut result,
        meta,
    } = points::dated(&call.node, Box::pin(call.run()).await).await?;
    if !result.more {
        match Box::pin(find_clash(&call.edge, &call.node, &call.input, &result)).await {
            Ok(Some(clash)) => return Err(clash.with_meta(meta)),
            Ok(None) => {}
            // This error would tell the client that nothing was written.
            Err(failure) => tracing::debug!(?failure, "a rollback's result cannot be checked"),
        }
    }
    result.more = call.input.is_in_parts && result.written;
    let bytes = result.keys.iter().map(|it| it.key.len()).sum();
    // The rollback has been applied, so its result is sent even without a share.
    let share = call.edge.budget().reserve(bytes).await.unwrap_or_default();
    share
        .render(move || render::json_with_meta(StatusCode::OK, &result, &meta))
        .await
}

impl RollbackCall {
    async fn parse(edge: Edge, request: Request) -> Result<Self, Failure> {
        let (Parts { uri, headers, .. }, body) = request.into_parts();
        let mut params = Params::parse(uri.query())?;
        let frame = WriteFrame::parse(&headers, &mut params)?.request(Op::Tick);
        let is_dry_run = params.is_on("dry_run")?;
        conditions::refuse(&headers, &mut params)?;
        extract::no_ttl(&headers)?;
        params.finish()?;
        // The body of a token that may only read is parsed too, so that the refusal names the prefix.
        edge.refuse_early(Need::AnyData)
            .or_else(|_| edge.refuse_early(Need::AnyWrite))?;
        let input = body::read(&edge, &headers, body)
            .await
            .and_then(|body| RollbackInput::parse(&body.0, is_dry_run));
        match input.as_ref().map(|it| &it.target) {
            Ok(RollbackTarget::Prefix { prefix, .. }) => edge.authorize(Need::Write(prefix))?,
            _ => edge.refuse_early(Need::AnyWrite)?,
        }
        let input = input?;
        if !is_dry_run {
            edge.check_changes()?;
        }
        let options = ReadOptions {
            routing: frame.routing,
            ..ReadOptions::level(ReadLevel::Consistent)
        };
        let node = edge.reader(ReadNeed::AnyData, &options).await?;
        Ok(Self {
            edge,
            node,
            input,
            options,
            frame,
        })
    }

    async fn run(&self) -> Result<RollbackAnswer, Failure> {
        if let Some(first) = self.first_attempt().await? {
            return self.replay(first).await;
        }
        match self.plan_and_write().await {
            // Another attempt with this id may have been applied meanwhile, and have changed the plan.
            Err(failure) if failure.code().status() < 500 => match self.first_attempt().await? {
                Some(first)
                    if matches!(first.value.settled, StoredOutcome::Transaction { .. })
                        || failure.code() == ErrorCode::IdempotencyKeyReused =>
                {
                    self.replay(first).await
                }
                _ => Err(failure),
            },
            result => result,
        }
    }

    async fn plan_and_write(&self) -> Result<RollbackAnswer, Failure> {
        let Self {
            edge, node, input, ..
        } = self;
        let point = match input.target {
            RollbackTarget::Prefix { to, .. } => to,
            RollbackTarget::Revision(revision) => HistoryPoint::Revision(revision),
        };
        let view = points::view_with(
            node,
            &self.options,
            &[Some(point), input.seen.map(HistoryPoint::Revision)],
        )
        .await?;
        let (turn, share) = match input.target {
            RollbackTarget::Prefix { .. } => (Some(edge.budget().page_turn().await?), None),
            RollbackTarget::Revision(_) => (None, Some(reserve_revision(edge.budget()).await?)),
        };
        let plan = Box::pin(plan_within_quotas(edge, node, &view.value, input)).await?;
        refuse_emptying(node, view.value, input, &plan.result).await?;
        if plan.result.parts > 1 && !input.is_dry_run {
            return Err(too_large(&plan));
        }
        let mut share = match share {
            Some(share) => share,
            None => edge.budget().reserve(plan.result.bytes as usize).await?,
        };
        share.shrink_to(plan.result.bytes as usize);
        drop(turn);
        // An empty plan is written too. That records its id, so that a retry cannot undo newer writes.
        let request = WriteRequest {
            op: Op::Transaction(plan.transaction),
            ..self.frame.clone()
        };
        let mut answer = if input.is_dry_run {
            edge.try_out(request).await?
        } else {
            edge.write(request, None).await?
        };
        let mut result = plan.result;
        result.more = plan.is_closed;
        if let Outcome::Rejected(Rejection::ConditionFailed { at }) = answer.value {
            if !input.is_dry_run || (at as usize) < input.conditions.len() {
                return Err(self
                    .failed_condition(at as usize, &result)
                    .with_meta(answer.meta));
            }
            // A preview is of the revision `seen`, whatever was written since.
            answer.value = Outcome::Nothing;
        }
        let meta = render::applied("", answer)?.meta;
        (result.revision, result.replayed) = (meta.revision, meta.replayed);
        result.written = result.parts > 0 && !input.is_dry_run;
        Ok(Answer {
            value: result,
            meta,
        })
    }

    fn failed_condition(&self, at: usize, result: &RollbackResult) -> Failure {
        let conditions = &self.input.conditions;
        if let Some(TxnCondition::Lock { lock, token }) = conditions.get(at) {
            return Failure::new(
                ErrorCode::LockNotHeld,
                format!("the lock `{lock}` is not held with token {token}"),
            );
        }
        match result
            .keys
            .get(at.saturating_sub(conditions.len()))
            .zip(result.seen)
        {
            Some((planned, seen)) => conflict(vec![planned.key.clone()], 1, seen),
            None => Failure::new(
                ErrorCode::ConditionFailed,
                "a key changed during the first request with this id, so the rollback was refused",
            ),
        }
    }

    async fn first_attempt(&self) -> Result<Option<Answer<SettledRequest>>, Failure> {
        let Some(id) = self
            .frame
            .request_id
            .as_ref()
            .filter(|_| !self.input.is_dry_run)
        else {
            return Ok(None);
        };
        let Answer { value, mut meta } = self.edge.request_outcome(id, None).await?;
        meta.request_id = Some(id.clone());
        Ok(value.map(|value| Answer { value, meta }))
    }

    /// Answers a request whose id has an outcome already.
    async fn replay(
        &self,
        Answer {
            value: first,
            mut meta,
        }: Answer<SettledRequest>,
    ) -> Result<RollbackAnswer, Failure> {
        meta.replayed = true;
        let rejection = match first.settled {
            StoredOutcome::Transaction { revision, .. } => {
                if let Some(result) = self.first_result(&first, revision).await? {
                    meta.revision = revision;
                    let value = RollbackResult {
                        revision,
                        written: revision == first.index,
                        more: self.input.is_in_parts && revision == first.index,
                        replayed: true,
                        ..result
                    };
                    return Ok(Answer { value, meta });
                }
                Rejection::KeyReused
            }
            StoredOutcome::ConditionFailed { at } => {
                return Err(self
                    .failed_condition(at as usize, &RollbackResult::default())
                    .with_meta(meta));
            }
            StoredOutcome::TokenSuperseded { token } => Rejection::TokenSuperseded { token },
            StoredOutcome::LockNotHeld => Rejection::LockNotHeld,
            StoredOutcome::QuotaExceeded => Rejection::QuotaExceeded { quota: None },
            StoredOutcome::Withdrawn => Rejection::Withdrawn,
            _ => Rejection::KeyReused,
        };
        meta.replayed = !matches!(rejection, Rejection::KeyReused | Rejection::Withdrawn);
        Err(render::rejected(&Key::LEAST, rejection, meta))
    }

    /// Rebuilds the first attempt's transaction from its changes. Returns `None` if that was another request.
    async fn first_result(
        &self,
        first: &SettledRequest,
        revision: u64,
    ) -> Result<Option<RollbackResult>, Failure> {
        let _share = reserve_revision(self.edge.budget()).await?;
        let mut changes = None;
        if revision == first.index {
            match permitted_changes(&self.edge, &self.node, revision, revision).await {
                Ok(entry) => changes = Some(entry),
                Err(failure) => match failure.code() {
                    ErrorCode::RevisionGone => return Ok(Some(RollbackResult::default())),
                    ErrorCode::Forbidden | ErrorCode::InvalidArgument => return Ok(None),
                    _ => return Err(failure),
                },
            }
        }
        let plan = RollbackPlan::of_changes(&self.input, changes.as_deref());
        let is_retry = first.is_for(
            &Op::Transaction(plan.transaction),
            self.frame.guard.as_ref(),
        );
        Ok(is_retry.then_some(plan.result))
    }
}

/// Reserves memory for reading one revision, whose size is known only afterwards. Of a small budget
/// it takes just over half: revisions are then read one at a time, and other requests go on.
async fn reserve_revision(budget: &RequestBudget) -> Result<BudgetShare, Failure> {
    let over_half = budget.bytes().map_or(0, |all| all / 2 + 1024);
    Ok(budget
        .reserve_exactly(over_half.min(REVISION_BYTES))
        .await?)
}

fn too_large(plan: &RollbackPlan) -> Failure {
    let (keys, bytes, room) = (
        plan.result.summary.writes(),
        plan.result.bytes,
        plan.empty_room,
    );
    let detail = format!(
        "the rollback has {keys} keys and {bytes} bytes, but one transaction of this cluster holds {} keys \
         or {} bytes; add `\"parts\": true`, and repeat the request while `more` is true",
        room.keys, room.bytes
    );
    let (count, limit) = if keys > room.keys as u64 {
        (keys, room.keys)
    } else {
        (bytes, room.bytes)
    };
    Failure::too_large(detail, limit).with_count(count)
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn a_small_budget_admits_one_revision_beside_other_requests() {
        let budget = RequestBudget::new(Some(64 << 20));
        let first = reserve_revision(&budget).await.unwrap();
        assert!(reserve_revision(&budget).now_or_never().is_none());
        assert!(budget.reserve(1 << 20).now_or_never().is_some());
        drop(first);
        assert!(reserve_revision(&budget).now_or_never().is_some());
    }
}
