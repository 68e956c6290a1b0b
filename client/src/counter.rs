//! Counters: keys whose value is a decimal 64-bit number.

use std::time::Duration;

use conclave_shared::api::keys::CounterResult;

use crate::error::parse;
use crate::{Conclave, Error, ErrorKind, Result, WriteRequest};

/// An addition to a counter that has not been sent yet.
#[derive(Debug)]
#[must_use]
pub struct Increment {
    write: WriteRequest,
}

/// An addition that was applied.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Incremented {
    /// The counter's new value.
    pub value: i64,
    /// The revision from which on that value is visible.
    pub revision: u64,
    /// The key did not exist before.
    pub created: bool,
    /// The response as the node has sent it.
    pub json: String,
}

impl Conclave {
    /// Adds `by` to the number in a key. An absent key counts as 0, and an existing one keeps its
    /// TTL or lease.
    pub fn increment(&self, key: &str, by: i64) -> Increment {
        let request = self.request("POST", "/api/keys").query("key", key);
        Increment {
            write: WriteRequest::of(request.query("add", by)),
        }
    }
}

impl Increment {
    /// Lets the key expire after this time, if this addition creates it.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.write = self.write.ttl(ttl);
        self
    }

    /// As [`WriteRequest::id`]. A repetition returns the first number.
    pub fn id(mut self, id: &str) -> Self {
        self.write = self.write.id(id);
        self
    }

    /// Sends the addition, as [`WriteRequest::send`] does.
    ///
    /// # Errors
    ///
    /// The key has another value (`not_a_number`), the sum does not fit (`counter_overflow`), or the
    /// request fails. Nothing was changed, unless the kind is [`ErrorKind::OutcomeUnknown`].
    pub async fn send(self) -> Result<Incremented> {
        let written = self.write.send().await?;
        let result: CounterResult = parse(written.json.as_bytes())
            .map_err(|error| Error::new(ErrorKind::OutcomeUnknown, error.message))?;
        Ok(Incremented {
            value: result.value,
            revision: written.revision,
            created: result.created,
            json: written.json,
        })
    }
}
