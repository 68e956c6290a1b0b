//! The event filter. The node applies it to the history, and most of it to the stream.

use super::row::{EXPIRY, HELD_BY, UNNAMED, made_by};
use crate::model::news::{Interest, LiveEvent};

/// Kinds that a user may choose from.
pub const KINDS: [&str; 5] = ["put", "delete", "expire", "lock", "member"];

/// Conditions on an event. An empty field matches everything.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RowFilter {
    /// Prefix of key and lock names.
    pub prefix: String,
    pub kinds: Vec<String>,
    /// Part of the text in the column "By", in any case of ASCII letters.
    pub by: String,
    /// First and last time, milliseconds since 1970.
    pub from_ms: Option<u64>,
    pub to_ms: Option<u64>,
}

impl RowFilter {
    /// Parses a comma-separated list of kinds; unknown kinds are ignored.
    #[must_use]
    pub fn kinds(types: &str) -> Vec<String> {
        let kinds = types.split(',').filter(|word| KINDS.contains(word));
        kinds.map(str::to_owned).collect()
    }

    /// Returns true if a condition other than the prefix is set.
    #[must_use]
    pub fn has_more_than_prefix(&self) -> bool {
        !self.kinds.is_empty() || !self.by.is_empty() || self.from_ms.is_some()
    }

    /// Returns the part of the filter that the node applies to a stream.
    #[must_use]
    pub fn interest(&self) -> Interest {
        let prefix = Some(self.prefix.clone()).filter(|prefix| !prefix.is_empty());
        Interest {
            prefixes: prefix.into_iter().collect(),
            types: self.kinds.clone(),
        }
    }

    /// Returns the part of `by` that the node can search: every match has it in its label or owner.
    #[must_use]
    pub fn client(&self) -> &str {
        if [UNNAMED, EXPIRY, HELD_BY]
            .iter()
            .any(|words| self.is_in(words))
        {
            return "";
        }
        let owner = (0..HELD_BY.len()).find_map(|at| {
            let (start, owner) = self.by.split_at_checked(HELD_BY.len() - at)?;
            start.eq_ignore_ascii_case(&HELD_BY[at..]).then_some(owner)
        });
        owner.unwrap_or(&self.by)
    }

    fn is_in(&self, text: &str) -> bool {
        text.to_ascii_lowercase()
            .contains(&self.by.to_ascii_lowercase())
    }

    /// Returns whether an event meets the condition `by`.
    #[must_use]
    pub fn is_by(&self, event: &LiveEvent) -> bool {
        self.by.is_empty() || self.is_in(&made_by(event))
    }

    /// Returns whether an event passes the filter at time `now_ms`. Gaps always pass.
    #[must_use]
    pub fn matches(&self, event: &LiveEvent, now_ms: u64) -> bool {
        if matches!(event, LiveEvent::Gap { .. }) {
            return true;
        }
        let times = self.from_ms.unwrap_or(0)..=self.to_ms.unwrap_or(u64::MAX);
        // Events without a name, such as membership changes, match any prefix.
        (self.kinds.is_empty() || self.kinds.iter().any(|kind| kind == event.kind()))
            && event
                .name_text()
                .is_none_or(|name| name.starts_with(&self.prefix))
            && self.is_by(event)
            && times.contains(&event.time_ms().unwrap_or(now_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::events::row::tests::put;

    #[test]
    fn by_finds_what_a_row_shows() {
        let by = |text: &str| RowFilter {
            by: text.to_owned(),
            ..RowFilter::default()
        };
        let mut event = put(1, "a");
        assert!(!by("unnamed").matches(&event, 0));
        assert!(by("DEPLOY").matches(&event, 0));
        if let LiveEvent::Key(_, change) = &mut event {
            change.client = None;
        }
        assert!(by("unnamed").matches(&event, 0));
        for (text, sent) in [
            ("unnamed", ""),
            ("ttl", ""),
            ("held by Job", "Job"),
            ("Held by job", "job"),
            ("curl at", "curl at"),
        ] {
            assert_eq!(by(text).client(), sent);
        }
    }

    #[test]
    fn every_condition_must_hold_but_not_for_a_gap() {
        let filter = RowFilter {
            prefix: "app/".to_owned(),
            kinds: RowFilter::kinds("put,leader,nonsense"),
            by: "depl".to_owned(),
            from_ms: Some(2_000),
            to_ms: Some(3_000),
        };
        assert_eq!(filter.interest().types, ["put"]);
        assert!(filter.matches(&put(2, "app/x"), 0));
        for other in [put(1, "app/x"), put(4, "app/x"), put(2, "other")] {
            assert!(!filter.matches(&other, 0), "{other:?}");
        }
        let by = "nobody".to_owned();
        let strict = RowFilter { by, ..filter };
        assert!(!strict.matches(&put(2, "app/x"), 0));
        assert!(strict.matches(
            &LiveEvent::Gap {
                after: 1,
                oldest: 9
            },
            0
        ));
    }
}
