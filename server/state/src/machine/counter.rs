//! Adds to a key whose value is a decimal number.

use super::ApplyContext;
use crate::{ContentType, Key, Lifetime, Outcome, Put, Rejection, State};

impl State {
    /// `content_type` and `lifetime` are those of a new key. A key that exists keeps its own.
    pub(super) fn increment(
        &mut self,
        step: &mut ApplyContext<'_>,
        (key, by): (&Key, i64),
        content_type: &ContentType,
        lifetime: Lifetime,
    ) -> Result<Outcome, Rejection> {
        let (before, content_type, lifetime) = match self.get(key) {
            None => (0, content_type, lifetime),
            Some(current) => (
                number(&current.value).ok_or(Rejection::NotANumber)?,
                current.content_type(),
                current.lifetime(self.log_time_ms),
            ),
        };
        let value = before.checked_add(by).ok_or(Rejection::Overflow)?;
        let put = Put {
            key: key.clone(),
            value: value.to_string().into(),
            content_type: content_type.clone(),
            lifetime,
        };
        self.check_leases([&put].into_iter())?;
        let stamps = self.put(step, &put).0.stamps();
        Ok(Outcome::Incremented { value, stamps })
    }
}

/// Only ASCII white space is skipped. Unicode's set could differ between the members' builds.
fn number(value: &[u8]) -> Option<i64> {
    std::str::from_utf8(value.trim_ascii()).ok()?.parse().ok()
}
