//! Filters that select the changes a watcher receives.

use std::sync::Arc;

use conclave_state::{Change, Span};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::NameRange;

/// Kinds of changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum ChangeKind {
    Put,
    Delete,
    Expire,
    Lock,
    Member,
}

impl ChangeKind {
    /// All kinds.
    pub const ALL: [Self; 5] = [
        Self::Put,
        Self::Delete,
        Self::Expire,
        Self::Lock,
        Self::Member,
    ];

    /// The kinds that change a key.
    pub const OF_KEYS: [Self; 3] = [Self::Put, Self::Delete, Self::Expire];

    /// Returns the kind of a change.
    #[must_use]
    pub const fn of(change: &Change) -> Self {
        match change {
            Change::Put { .. } => Self::Put,
            Change::Delete { .. } => Self::Delete,
            Change::Expire { .. } => Self::Expire,
            Change::Lock(_) => Self::Lock,
            Change::Members { .. } => Self::Member,
        }
    }

    /// Returns the kind's name in the API.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Put => "put",
            Self::Delete => "delete",
            Self::Expire => "expire",
            Self::Lock => "lock",
            Self::Member => "member",
        }
    }

    /// Returns the kind's bit in a set of kinds. The index of history stores such sets.
    #[must_use]
    pub(crate) const fn bit(self) -> u8 {
        1 << self as u8
    }
}

/// Selects changes by kind, and by the name of the key or lock.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Filter {
    kinds: u8,
    names: Arc<Names>,
    ranges: Arc<[NameRange]>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
enum Names {
    /// Names that start with any of these prefixes. An empty list matches all names.
    Prefixes(Vec<String>),
    /// One key, and optionally its immediate children below `key/`.
    Key {
        key: String,
        children: bool,
    },
    Span(Span),
}

impl Filter {
    fn new(kinds: impl IntoIterator<Item = ChangeKind>, names: Names) -> Self {
        let kinds = kinds.into_iter().fold(0, |all, kind| all | kind.bit());
        let mut ranges = names.ranges();
        if kinds & ChangeKind::Member.bit() != 0 {
            ranges.push(NameRange::only(b""));
        }
        // Two of these ranges are either disjoint or nested. Only the outer one is kept.
        ranges.sort_by(|one, other| (&one.start, &other.end).cmp(&(&other.start, &one.end)));
        ranges.dedup_by(|later, earlier| later.end <= earlier.end);
        Self {
            kinds,
            names: Arc::new(names),
            ranges: ranges.into(),
        }
    }

    /// Matches the given kinds for the keys of a span.
    #[must_use]
    pub fn span(kinds: impl IntoIterator<Item = ChangeKind>, span: Span) -> Self {
        Self::new(kinds, Names::Span(span))
    }

    /// Returns sorted, disjoint ranges that contain the [name](Change::name) of every match.
    #[must_use]
    pub(crate) fn ranges(&self) -> &[NameRange] {
        &self.ranges
    }

    /// Returns the [bits](ChangeKind::bit) of the kinds.
    #[must_use]
    pub(crate) const fn kinds(&self) -> u8 {
        self.kinds
    }

    /// Matches the given kinds for names that start with any of `prefixes`, or for all names if
    /// there is no prefix. Membership changes match any prefix.
    #[must_use]
    pub fn prefixes(kinds: impl IntoIterator<Item = ChangeKind>, prefixes: Vec<String>) -> Self {
        Self::new(kinds, Names::Prefixes(prefixes))
    }

    /// Matches the changes of one key, and of its direct children if `children`.
    #[must_use]
    pub fn key(key: String, children: bool) -> Self {
        Self::new(ChangeKind::OF_KEYS, Names::Key { key, children })
    }

    /// Returns whether the filter matches a change.
    #[must_use]
    pub fn matches(&self, change: &Change) -> bool {
        self.selects(ChangeKind::of(change), change.name())
    }

    /// As [`Self::matches`], by the change's kind and [name](Change::name).
    pub(crate) fn selects(&self, kind: ChangeKind, name: &[u8]) -> bool {
        self.has(kind) && (kind == ChangeKind::Member || self.names.contain(name))
    }

    /// Returns whether the filter includes this kind of change.
    #[must_use]
    pub const fn has(&self, kind: ChangeKind) -> bool {
        self.kinds & kind.bit() != 0
    }

    /// Returns whether the filter matches this key or lock name.
    #[must_use]
    pub fn has_name(&self, name: &[u8]) -> bool {
        self.names.contain(name)
    }

    /// Returns prefixes that together cover every name that the filter can match.
    #[must_use]
    pub fn covering_prefixes(&self) -> Vec<&str> {
        match &*self.names {
            Names::Prefixes(prefixes) if prefixes.is_empty() => vec![""],
            Names::Prefixes(prefixes) => prefixes.iter().map(String::as_str).collect(),
            Names::Key { key, .. } => vec![key],
            Names::Span(span) => vec![span.common_prefix()],
        }
    }
}

impl Serialize for Filter {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        (self.kinds, &*self.names).serialize(to)
    }
}

/// The ranges are computed again, because the index relies on their order.
impl<'de> Deserialize<'de> for Filter {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let (bits, names) = <(u8, Names)>::deserialize(from)?;
        let kinds = ChangeKind::ALL.into_iter();
        Ok(Self::new(kinds.filter(|it| bits & it.bit() != 0), names))
    }
}

impl Names {
    fn ranges(&self) -> Vec<NameRange> {
        match self {
            Self::Prefixes(prefixes) if prefixes.is_empty() => vec![NameRange::of_prefix("")],
            Self::Prefixes(prefixes) => {
                prefixes.iter().map(|it| NameRange::of_prefix(it)).collect()
            }
            Self::Key { key, children } => {
                let folder = format!("{}/", key.strip_suffix('/').unwrap_or(key));
                let mut ranges = vec![NameRange::only(key.as_bytes())];
                ranges.extend(children.then(|| NameRange::of_prefix(&folder)));
                ranges
            }
            Self::Span(span) => vec![span.into()],
        }
    }

    fn contain(&self, name: &[u8]) -> bool {
        match self {
            Self::Prefixes(prefixes) => {
                prefixes.is_empty()
                    || prefixes
                        .iter()
                        .any(|prefix| name.starts_with(prefix.as_bytes()))
            }
            Self::Key { key, children } => match name.strip_prefix(key.as_bytes()) {
                Some([]) => true,
                Some(rest) if *children => rest
                    .strip_prefix(b"/")
                    .or_else(|| key.ends_with('/').then_some(rest))
                    .is_some_and(|child| !child.is_empty() && !child.contains(&b'/')),
                _ => false,
            },
            Self::Span(span) => span.contains(name),
        }
    }
}
