//! Request ids, and the names of the tokens that they belong to.
//!
//! An id is stored as its text. From format 6 on, a space and the token's name may follow. No id has
//! a space of its own.

use std::cell::RefCell;
use std::fmt;
use std::sync::Arc;

use conclave_shared::limits;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use smol_str::SmolStr;
use xxhash_rust::xxh3::xxh3_64;

use super::interner::Interner;

thread_local! {
    static CALLERS: RefCell<Interner<SmolStr>> = const { RefCell::new(Interner::new()) };
}

/// Identifies one write across retries: 1 to 64 visible ASCII characters.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId {
    text: SmolStr,
    /// Name of the token that sent the id. A thin pointer, because the request table has many ids.
    caller: Option<Arc<SmolStr>>,
}

impl RequestId {
    const fn unnamed(text: SmolStr) -> Self {
        Self { text, caller: None }
    }

    /// Returns `None` unless `text` has 1 to 64 visible ASCII characters.
    #[must_use]
    pub fn new(text: &str) -> Option<Self> {
        let fits = (1..=limits::REQUEST_ID_BYTES).contains(&text.len());
        (fits && text.bytes().all(|b| b.is_ascii_graphic())).then(|| Self::unnamed(text.into()))
    }

    /// Builds an id from two numbers in base 36. The id is stored inline while `second` is below
    /// 36^9.
    #[must_use]
    pub fn of(first: u64, second: u64) -> Self {
        let mut text = [0; 2 * MAX_DIGITS + 1];
        let mut start = text.len();
        let mut push = |byte| {
            start -= 1;
            text[start] = byte;
        };
        push_digits(second, 1, &mut push);
        push(b'-');
        push_digits(first, MAX_DIGITS, &mut push);
        let text = text[start..].iter().map(|byte| char::from(*byte));
        Self::unnamed(text.collect())
    }

    /// Returns the id as that of a token's name, or of none. An id with a name must not be logged
    /// before format 6.
    #[must_use]
    pub fn of_caller(self, name: Option<&str>) -> Self {
        let shared = |name: &str| {
            let hash = xxh3_64(name.as_bytes());
            CALLERS.with_borrow_mut(|all| all.share(hash, |it| it == name, || name.into()))
        };
        Self {
            text: self.text,
            caller: name.map(shared),
        }
    }

    /// Returns the name of the token that the id belongs to.
    #[must_use]
    pub fn caller(&self) -> Option<&str> {
        self.caller.as_deref().map(SmolStr::as_str)
    }

    /// Returns true if both ids stand for one write. Ids of different names never do. An id without a
    /// name meets every name, so that a retry across the switch to format 6 is applied once.
    pub(super) fn matches(&self, other: &Self) -> bool {
        let names = self.caller().zip(other.caller());
        self.text == other.text && names.is_none_or(|(one, other)| one == other)
    }

    /// Returns the id as text, without its token's name.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.text
    }
}

/// Maximum number of digits of a `u64` in base 36.
const MAX_DIGITS: usize = 13;

/// Pushes the digits of a number in base 36, least significant first.
fn push_digits(number: u64, least: usize, push: &mut impl FnMut(u8)) {
    let (mut rest, mut pushed) = (number, 0);
    while rest > 0 || pushed < least {
        push(b"0123456789abcdefghijklmnopqrstuvwxyz"[(rest % 36) as usize]);
        rest /= 36;
        pushed += 1;
    }
}

impl fmt::Debug for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self.as_str(), f)?;
        self.caller().map_or(Ok(()), |name| write!(f, " of {name}"))
    }
}

impl fmt::Display for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl Serialize for RequestId {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.caller() {
            None => serializer.serialize_str(&self.text),
            Some(caller) => serializer.collect_str(&format_args!("{} {caller}", self.text)),
        }
    }
}

impl<'de> Deserialize<'de> for RequestId {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let stored = <&str>::deserialize(deserializer)?;
        Ok(match stored.split_once(' ') {
            None => Self::unnamed(stored.into()),
            Some((text, caller)) => Self::unnamed(text.into()).of_caller(Some(caller)),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_ids_are_visible_ascii() {
        assert!(RequestId::new("6f1c-7").is_some());
        for bad in ["", "a b", "é", "\n", &"x".repeat(65)] {
            assert!(RequestId::new(bad).is_none(), "{bad:?}");
        }
    }

    #[test]
    fn ids_of_two_numbers_differ_where_the_numbers_do() {
        assert_eq!(RequestId::of(0, 0).as_str(), "0000000000000-0");
        assert_eq!(RequestId::of(36, 71).as_str(), "0000000000010-1z");
        let longest = RequestId::of(u64::MAX, u64::MAX);
        assert_eq!(longest.as_str(), "3w5e11264sgsf-3w5e11264sgsf");
        assert!(
            !RequestId::of(u64::MAX, 36_u64.pow(9) - 1)
                .text
                .is_heap_allocated()
        );
    }
}
