//! Looking up the outcome of a write by request id, and making that outcome final.

use conclave_shared::ReadLevel;
use conclave_state::{Op, Outcome, RequestId, SettledRequest};

use crate::node::{Answer, Node, ReadOptions, Routing, ServiceError, WriteRequest};

impl Node {
    /// Looks up a request's outcome with a `consistent` read. An id without a token's name matches
    /// that of any token.
    ///
    /// `None` means that the request may still be in flight or that its outcome has expired;
    /// [`Self::settle`] gives a final answer.
    ///
    /// # Errors
    ///
    /// As [`Self::get`]. Cancel safe.
    pub async fn request_outcome(
        &self,
        id: &RequestId,
    ) -> Result<Answer<Option<SettledRequest>>, ServiceError> {
        let options = ReadOptions::level(ReadLevel::Consistent);
        let answer = self.view(&options).await?;
        Ok(Answer {
            value: self.0.consensus.published().settled(id),
            meta: answer.meta,
        })
    }

    /// Returns a request's outcome, or withdraws the request so that no pending attempt can ever be
    /// applied. Idempotent.
    ///
    /// # Errors
    ///
    /// As [`Self::write`]; call again to get the result.
    pub async fn settle(
        &self,
        id: RequestId,
        routing: Routing,
    ) -> Result<Answer<SettledRequest>, ServiceError> {
        let request = WriteRequest {
            routing,
            // The leader adds the name again, if the cluster's format has room for it.
            caller: id.caller().map(Into::into),
            ..WriteRequest::own(Op::SettleRequest {
                id: id.of_caller(None),
            })
        };
        let Answer { value, meta } = self.write(request).await?;
        match value {
            Outcome::Settlement(value) => Ok(Answer { value, meta }),
            other => Err(ServiceError::Internal(format!(
                "unexpected outcome of settling a request: {other:?}"
            ))),
        }
    }
}
