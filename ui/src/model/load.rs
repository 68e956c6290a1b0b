//! What the page knows about a list or a figure. Only current data can be called empty.

use conclave_shared::ErrorCode;

use super::failure::{ApiError, UserMessage};

/// The state of data that the page reads from a node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum LoadState {
    #[default]
    Loading,
    /// There is no data, and another read would be refused too.
    Refused(UserMessage),
    /// There is no data, and the page keeps trying.
    Unreachable(UserMessage),
    /// The data may have changed since it was read. The message is empty if no read has failed.
    Old(UserMessage),
    /// The data is current, and has no entries.
    Empty,
    Current,
}

impl LoadState {
    /// `failure` is the error of the latest read. Never returns [`Self::Empty`]; see [`Self::or_empty`].
    #[must_use]
    pub fn of(has_data: bool, failure: Option<&ApiError>) -> Self {
        let Some(failure) = failure else {
            return if has_data {
                Self::Current
            } else {
                Self::Loading
            };
        };
        let mut why = failure.message();
        if failure.code() == Some(ErrorCode::RevisionGone) {
            why = why
                .prefixed("This point is not in the history: ")
                .suffixed(".");
        }
        if has_data {
            Self::Old(why)
        } else if failure.is_temporary() {
            Self::Unreachable(why)
        } else {
            Self::Refused(why)
        }
    }

    /// Calls current data old if it `is_behind`: its update is late, or the node is out of contact.
    #[must_use]
    pub fn or_old(self, is_behind: bool) -> Self {
        match self {
            Self::Current | Self::Empty if is_behind => Self::Old(UserMessage::default()),
            other => other,
        }
    }

    /// Calls current data empty if it has no entries. Any other state stays.
    #[must_use]
    pub fn or_empty(self, is_empty: bool) -> Self {
        match self {
            Self::Current if is_empty => Self::Empty,
            other => other,
        }
    }

    /// Returns the state of a view that needs both: the one that knows less, and else the first.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        if other.doubt() > self.doubt() {
            other
        } else {
            self
        }
    }

    const fn doubt(&self) -> u8 {
        match self {
            Self::Current => 0,
            Self::Empty => 1,
            Self::Old(why) if why.is_empty() => 2,
            Self::Loading => 3,
            Self::Old(_) => 4,
            Self::Unreachable(_) => 5,
            Self::Refused(_) => 6,
        }
    }

    /// Returns whether there is data to show. Without it, a figure such as `0 keys` would be false.
    #[must_use]
    pub const fn has_data(&self) -> bool {
        matches!(self, Self::Old(_) | Self::Empty | Self::Current)
    }

    /// Says why the data is missing or old. Empty while it loads or is current.
    #[must_use]
    pub fn note(&self) -> UserMessage {
        match self {
            Self::Refused(why) | Self::Unreachable(why) => why.clone(),
            Self::Old(why) => why.clone().prefixed("This may be out of date. "),
            Self::Loading | Self::Empty | Self::Current => UserMessage::default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::failure::tests::refused;

    #[test]
    fn only_data_that_was_read_and_is_current_can_be_empty() {
        let failures = [
            None,
            Some(refused(ErrorCode::Forbidden)),
            Some(refused(ErrorCode::NoLeader)),
            Some(ApiError::TimedOut(1_000)),
        ];
        for failure in &failures {
            for (has_data, is_behind) in
                [(false, false), (false, true), (true, false), (true, true)]
            {
                let state = LoadState::of(has_data, failure.as_ref())
                    .or_old(is_behind)
                    .or_empty(true);
                let is_known = has_data && !is_behind && failure.is_none();
                assert_eq!(state == LoadState::Empty, is_known, "{state:?}");
                assert_eq!(state.has_data(), has_data, "{state:?}");
                assert_eq!(
                    state.note().is_empty(),
                    is_known || state == LoadState::Loading
                );
            }
        }
    }

    #[test]
    fn a_refusal_is_told_from_a_failure_that_may_pass() {
        let of = |code| LoadState::of(false, Some(&refused(code)));
        assert!(matches!(of(ErrorCode::Forbidden), LoadState::Refused(_)));
        assert!(matches!(of(ErrorCode::NoLeader), LoadState::Unreachable(_)));
    }

    #[test]
    fn a_view_of_two_sources_is_empty_only_if_both_were_read() {
        let failed = LoadState::of(false, Some(&ApiError::TimedOut(1_000)));
        for other in [LoadState::Loading, LoadState::Current.or_old(true), failed] {
            assert_eq!(LoadState::Current.and(other.clone()).or_empty(true), other);
            assert_eq!(other.clone().and(LoadState::Empty), other);
        }
    }
}
