//! The event filter. The node applies it to new events; this module applies it to buffered rows.

use super::row::EventRow;
use crate::model::news::{Interest, LiveEvent};

/// Kinds that a user may choose from.
pub const KINDS: [&str; 6] = ["put", "delete", "expire", "lock", "member", "leader"];

/// Conditions on a row. An empty field matches everything.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RowFilter {
    /// Prefix of key and lock names.
    pub prefix: String,
    pub kinds: Vec<String>,
    /// Substring of the originating node's name or the client's label. Applied in the browser only.
    pub by: String,
}

impl RowFilter {
    /// Parses the filter from URL parameters; unknown kinds are ignored.
    #[must_use]
    pub fn parse(prefix: Option<String>, types: Option<&str>, by: Option<String>) -> Self {
        let words = types.unwrap_or_default().split(',');
        let kinds = words.filter(|word| KINDS.contains(word));
        Self {
            prefix: prefix.unwrap_or_default(),
            kinds: kinds.map(str::to_owned).collect(),
            by: by.unwrap_or_default(),
        }
    }

    /// Returns the part of the filter that the node applies.
    #[must_use]
    pub fn interest(&self) -> Interest {
        let prefix = Some(self.prefix.clone()).filter(|prefix| !prefix.is_empty());
        Interest {
            prefixes: prefix.into_iter().collect(),
            types: self.kinds.clone(),
        }
    }

    /// Returns whether no condition is set.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.prefix.is_empty() && self.kinds.is_empty() && self.by.is_empty()
    }

    /// Returns whether a row passes the filter. Gaps always pass.
    #[must_use]
    pub fn matches(&self, row: &EventRow) -> bool {
        if matches!(row.news, LiveEvent::Gap { .. }) {
            return true;
        }
        let is_selected = self.kinds.is_empty() || self.kinds.iter().any(|kind| kind == row.kind());
        // Events without a name, such as membership changes, match any prefix.
        let begins = row.name().is_none_or(|name| name.starts_with(&self.prefix));
        is_selected && begins && (self.by.is_empty() || self.is_by(row))
    }

    fn is_by(&self, row: &EventRow) -> bool {
        row.by().is_some_and(|(node, client)| {
            node.contains(&self.by) || client.is_some_and(|label| label.contains(&self.by))
        })
    }
}

#[cfg(test)]
mod tests {
    use conclave_shared::api::events::LeaderChange;

    use super::{super::row::tests::put, *};

    #[test]
    fn a_filter_asks_for_all_of_its_parts() {
        let filter = RowFilter::parse(Some("app/".into()), Some("put,nonsense"), Some("n1".into()));
        assert_eq!(filter.kinds, ["put"]);
        assert!(filter.matches(&put(1, "app/x", "n1")));
        assert!(!filter.matches(&put(1, "app/x", "n2")));
        assert!(!filter.matches(&put(1, "other", "n1")));
    }

    #[test]
    fn a_gap_passes_every_filter_and_a_leader_every_prefix() {
        let filter = RowFilter::parse(Some("app/".into()), None, None);
        let mut row = put(1, "x", "n1");
        row.news = LiveEvent::Leader(LeaderChange {
            leader: None,
            term: 2,
        });
        assert!(filter.matches(&row));
        row.news = LiveEvent::Gap {
            after: 1,
            oldest: 2,
        };
        let strict = RowFilter::parse(None, Some("lock"), Some("nobody".into()));
        assert!(strict.matches(&row));
    }

    #[test]
    fn the_node_gets_prefix_and_kinds() {
        let interest =
            RowFilter::parse(Some("a".into()), Some("put,lock"), Some("me".into())).interest();
        assert_eq!(interest.prefixes, ["a"]);
        assert_eq!(interest.types, ["put", "lock"]);
        assert_eq!(RowFilter::default().interest(), Interest::default());
    }
}
