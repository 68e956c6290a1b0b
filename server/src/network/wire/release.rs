//! The number of a release, as handshakes carry it.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The major, minor and patch number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Release(u16, u16, u16);

impl Release {
    pub(super) const OWN: Self = Self(
        number(env!("CARGO_PKG_VERSION_MAJOR")),
        number(env!("CARGO_PKG_VERSION_MINOR")),
        number(env!("CARGO_PKG_VERSION_PATCH")),
    );
    /// The oldest release that may be mixed into a cluster.
    pub(super) const PREVIOUS: Self = Self(0, 9, 0);
}

const fn number(text: &str) -> u16 {
    match u16::from_str_radix(text, 10) {
        Ok(number) => number,
        Err(_) => panic!("a part of the version is not a number"),
    }
}

impl fmt::Display for Release {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.0, self.1, self.2)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_previous_release_may_be_mixed_in() {
        let (own, previous) = (Release::OWN, Release::PREVIOUS);
        assert_eq!((own.0, own.1), (previous.0, previous.1 + 1));
    }
}
