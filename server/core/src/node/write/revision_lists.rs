//! Writes whose condition is a list of revisions, such as `If-Match: "2", "7"`.
//!
//! A log entry can require only one revision. A consistent read picks it from the list, and the
//! state machine checks it again when it applies the write.

use conclave_shared::ReadLevel;
use conclave_state::{Op, Outcome, Put, Rejection};

use crate::metrics::PendingWrite;
use crate::node::{Answer, Node, ReadOptions, ServiceError, WriteRequest};

/// No key ever has this revision, so a write that requires it fails with the current record.
const NO_REVISION: u64 = 0;

/// The revisions that a key may have for a write to be applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RevisionList {
    OneOf(Vec<u64>),
    /// The key has none of these revisions, or does not exist.
    NoneOf(Vec<u64>),
}

impl RevisionList {
    /// Returns the revision that the log entry requires, given the key's current revision.
    fn pick(&self, current: Option<u64>) -> Option<u64> {
        let listed = |list: &[u64]| current.filter(|revision| list.contains(revision));
        match self {
            Self::OneOf(list) => listed(list).or(Some(NO_REVISION)),
            // An unlisted revision needs no check at apply time: revisions only grow, so the key
            // cannot return to a revision that the client has seen.
            Self::NoneOf(list) => listed(list).map(|_| NO_REVISION),
        }
    }

    /// Returns every result that [`Self::pick`] can have.
    fn picks(&self) -> impl Iterator<Item = Option<u64>> {
        let (Self::OneOf(list) | Self::NoneOf(list)) = self;
        let currents = list.iter().copied().map(Some).chain([None]);
        currents.map(|current| self.pick(current))
    }
}

impl Node {
    /// As [`Self::write`], for a put or a delete that may have a list of revisions as a further
    /// condition.
    ///
    /// # Errors
    ///
    /// As [`Self::write`] and [`Self::get`].
    pub async fn write_if(
        &self,
        request: WriteRequest,
        revisions: Option<RevisionList>,
    ) -> Result<Answer<Outcome>, ServiceError> {
        let pending = PendingWrite::begin(&self.0.options.metrics);
        let written = match revisions {
            // Boxed, so that the rare case does not enlarge the future of every write.
            Some(revisions) => Box::pin(self.write_with_one_revision(&request, &revisions)).await,
            None => self.write(request).await,
        };
        pending.finish();
        written
    }

    async fn write_with_one_revision(
        &self,
        request: &WriteRequest,
        revisions: &RevisionList,
    ) -> Result<Answer<Outcome>, ServiceError> {
        let (Op::Put {
            put: Put { key, .. },
            ..
        }
        | Op::Delete { key, .. }) = &request.op
        else {
            return Err(ServiceError::Internal(
                "a list of revisions needs a put or a delete".to_owned(),
            ));
        };
        let requiring = |revision| {
            let mut op = request.op.clone();
            if let Op::Put { condition, .. } | Op::Delete { condition, .. } = &mut op {
                condition.mod_revision = revision;
            }
            op
        };
        let options = ReadOptions {
            routing: request.routing,
            ..ReadOptions::level(ReadLevel::Consistent)
        };
        // The leader reads the key, because this node may lag.
        let current = self.get_from_leader(&options, options.level, key).await?;
        let write = |op| {
            self.write(WriteRequest {
                op,
                ..request.clone()
            })
        };
        let revision = revisions.pick(current.value.map(|record| record.mod_revision));
        let answer = write(requiring(revision)).await?;

        // A retry counts as another request if the key has changed since its first attempt. The
        // operation of that attempt gets the first outcome.
        if answer.value == Outcome::Rejected(Rejection::KeyReused)
            && let Some(id) = &answer.meta.request_id
            && let Some(first) = self.request_outcome(id).await?.value
            && let Some(op) = revisions
                .picks()
                .map(requiring)
                .find(|op| first.is_for(op, request.guard.as_ref()))
        {
            return write(op).await;
        }
        Ok(answer)
    }
}
