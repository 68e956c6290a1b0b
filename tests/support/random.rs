//! The random number generator of all tests. A seed gives the same numbers on every machine, and after
//! every update of a dependency.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::seed;

/// `SplitMix64` (Steele, Lea and Flood 2014): enough for test data, never for secrets.
#[derive(Debug, Clone)]
pub struct Random(u64);

impl Random {
    /// Creates a generator from a seed.
    #[must_use]
    pub const fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// Creates a generator from the test's [`seed`].
    #[must_use]
    pub fn from_environment() -> Self {
        Self::new(seed())
    }

    /// Returns the next number.
    pub fn number(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        z ^ (z >> 31)
    }

    /// Returns a number below `end`; 0 when `end` is 0.
    pub fn below(&mut self, end: usize) -> usize {
        let end = u64::try_from(end).unwrap_or(u64::MAX).max(1);
        usize::try_from(self.number() % end).unwrap_or(0)
    }

    /// Returns true with probability 1/`n`.
    pub fn one_in(&mut self, n: usize) -> bool {
        self.below(n) == 0
    }

    /// Returns true with that probability.
    pub fn chance(&mut self, probability: f64) -> bool {
        let thirty_two_bits = u32::try_from(self.number() >> 32).unwrap_or(0);
        f64::from(thirty_two_bits) < probability * f64::from(u32::MAX)
    }

    /// Returns one of the choices.
    ///
    /// # Panics
    ///
    /// `choices` is empty.
    pub fn pick<'a, T: ?Sized>(&mut self, choices: &[&'a T]) -> &'a T {
        choices[self.below(choices.len())]
    }

    /// Returns up to `most` random bytes.
    pub fn bytes(&mut self, most: usize) -> Vec<u8> {
        let length = self.below(most + 1);
        (0..length)
            .map(|_| self.number().to_le_bytes()[0])
            .collect()
    }
}

/// Returns bytes that no compression shortens. They are copied from a pool, which costs a load
/// generator no more than repeating one letter.
#[must_use]
pub fn random_value(bytes: usize) -> Vec<u8> {
    const POOL_BYTES: usize = 2 << 20;
    static POOL: LazyLock<Vec<u8>> = LazyLock::new(|| {
        let mut random = Random::new(1);
        let words = Vec::from_iter((0..POOL_BYTES / 8).map(|_| random.number().to_le_bytes()));
        words.into_flattened()
    });
    static CALLS: AtomicU64 = AtomicU64::new(0);
    let mut random = Random::new(CALLS.fetch_add(1, Ordering::Relaxed));
    let mut value = Vec::with_capacity(bytes);
    while value.len() < bytes {
        let rest = &POOL[random.below(POOL_BYTES)..];
        value.extend_from_slice(&rest[..rest.len().min(bytes - value.len())]);
    }
    value
}

/// Returns random letters, for a value that must be text.
#[must_use]
pub fn random_letters(count: usize) -> String {
    let letter = |byte: u8| char::from(b'a' + byte % 26);
    random_value(count).into_iter().map(letter).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_seed_gives_the_same_numbers() {
        let mut random = Random::new(0);
        assert_eq!(random.number(), 0xE220_A839_7B1D_CDAF);
        assert_eq!(random.number(), 0x6E78_9E6A_A1B9_65F4);
    }
}
