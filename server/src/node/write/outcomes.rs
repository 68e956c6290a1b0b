//! Looking up the outcome of a write by request id, and making that outcome final.

use conclave_shared::ReadLevel;

use crate::node::{Answer, Node, ReadOptions, Routing, ServiceError, WriteRequest};
use crate::state::{Op, Outcome, RequestId, SettledRequest};

impl Node {
    /// Looks up a request's outcome with a `consistent` read.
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
            ..WriteRequest::own(Op::SettleRequest { id })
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
