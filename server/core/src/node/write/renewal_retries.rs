//! The retry policy for renewals of locks and of leases, which are safe to repeat.
//!
//! A renewal is sent again at once when the term changes or its outcome is unknown. Other errors go
//! to the owner of the deadline, who tries again until then: a lease's client, or `locks`.

use std::time::Instant;

use conclave_base::runtime::clock;
use conclave_state::{Op, Outcome};

use crate::node::{Answer, Node, ServiceError, WriteRequest};

const MAX_ATTEMPTS: usize = 3;

impl Node {
    /// Commits renewals, and repeats them when the leader changes. A frozen leader would keep them
    /// for the whole timeout of a write, while its successor expires the locks and leases.
    /// Also returns when the successful attempt began; the new TTL starts after that.
    pub(in crate::node) async fn write_renewals(
        &self,
        op: Op,
    ) -> Result<(Answer<Outcome>, Instant), ServiceError> {
        let attempt = |op| async {
            let began = clock::now();
            Ok((self.write(WriteRequest::own(op)).await?, began))
        };
        for _ in 1..MAX_ATTEMPTS {
            let term = self.0.consensus.facts().term;
            tokio::select! {
                biased;
                written = attempt(op.clone()) => match written {
                    Err(ServiceError::OutcomeUnknown { .. }) => {}
                    written => return written,
                },
                () = self.0.consensus.term_ended(term) => {}
            }
        }
        attempt(op).await
    }
}
