//! Sends the steps of a plan, and records what the node has confirmed.

use gloo_net::http::Method;
use leptos::prelude::*;

use super::{PlanPhase, PlanRun};
use crate::{
    api::{http::PendingReply, write::ApiWrite},
    model::{
        failure::ApiError,
        plan::{PlanStep, RollbackReply, RollbackScope},
    },
};

impl PlanRun {
    /// Returns false if the user has stopped the action before the step's end.
    pub(super) async fn write(self, step: &PlanStep) -> Result<bool, ApiError> {
        match step {
            PlanStep::Rollback { scope, seen, keys } => self.roll_back(scope, *seen, *keys).await,
            PlanStep::Transaction { .. } if self.is_stopping() => Ok(false),
            PlanStep::Transaction { body, counts, .. } => {
                let reply = send(post("/api/txn", body)).await?;
                let revision = reply.number("conclave-revision").ok_or_else(details_lost)?;
                self.progress.write().record(revision, *counts);
                Ok(true)
            }
        }
    }

    fn is_stopping(self) -> bool {
        self.phase.get_untracked() == PlanPhase::Stopping
    }

    async fn roll_back(
        self,
        scope: &RollbackScope,
        seen: u64,
        mut keys: u64,
    ) -> Result<bool, ApiError> {
        let mut cursor = None;
        // The node refuses a plan that has grown since `seen`, so it never has more keys.
        // The number of its parts can change with the use of a quota.
        while keys > 0 {
            if self.is_stopping() {
                return Ok(false);
            }
            let write = post(
                "/api/rollback",
                &scope.json(true, Some(seen), cursor.as_deref()),
            );
            let mut reply = send(write.clone()).await?.json::<RollbackReply>();
            if reply.is_err() {
                // A recovered outcome has neither counts nor cursor. The same id replays them.
                reply = send(write).await.and_then(|it| it.json());
            }
            let reply = reply
                .ok()
                .filter(|it| it.written == (it.counts().total() > 0));
            let reply = reply.ok_or_else(details_lost)?;
            if !reply.written {
                break;
            }
            self.progress.write().record(reply.revision, reply.counts());
            keys = keys.saturating_sub(reply.counts().total());
            cursor = reply.next;
        }
        Ok(true)
    }
}

fn post(target: &str, body: &str) -> ApiWrite {
    ApiWrite::of(Method::POST, target)
        .content_type("application/json")
        .body_text(body)
}

fn send(write: ApiWrite) -> PendingReply {
    Box::pin(write.send(|_| ()))
}

fn details_lost() -> ApiError {
    ApiError::Malformed("the write was applied, but its details were lost.".to_owned())
}
