//! The three read levels and their parsing.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// How fresh a read must be.
///
/// See Ongaro's Raft dissertation, §6.4, for linearizable reads and the read index.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ReadLevel {
    /// Reads the serving node's local state, even without a leader. The response headers give its
    /// maximum age.
    Stale,
    /// Reads the leader's state under a valid lease. The result can be old if the leader's clock has
    /// stood still. Despite its name, this level applies only when it is asked for.
    Default,
    /// Linearizable: waits for a quorum round that started after the request arrived, then for the
    /// log to be applied. This is the level of a read that names none.
    #[default]
    Consistent,
}

impl ReadLevel {
    /// All levels, weakest first.
    pub const ALL: [Self; 3] = [Self::Stale, Self::Default, Self::Consistent];

    /// Returns the word used in `?level=` and in `Conclave-Consistency`.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Stale => "stale",
            Self::Default => "default",
            Self::Consistent => "consistent",
        }
    }
}

impl fmt::Display for ReadLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// An unknown read level. It is never mapped to a weaker or stronger level.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnknownReadLevel(pub String);

impl fmt::Display for UnknownReadLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "read level `{}` is not one of stale, default, consistent",
            self.0
        )
    }
}

impl std::error::Error for UnknownReadLevel {}

impl FromStr for ReadLevel {
    type Err = UnknownReadLevel;

    fn from_str(s: &str) -> Result<Self, Self::Err> {
        Self::ALL
            .into_iter()
            .find(|level| level.as_str() == s)
            .ok_or_else(|| UnknownReadLevel(s.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_level_parses_back_from_its_word() {
        for level in ReadLevel::ALL {
            assert_eq!(level.as_str().parse(), Ok(level));
        }
    }

    #[test]
    fn a_typo_is_an_error_and_not_a_weaker_level() {
        for word in ["consistant", "", "STALE", "strong", "stale "] {
            assert!(word.parse::<ReadLevel>().is_err(), "{word}");
        }
    }
}
