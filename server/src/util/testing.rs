//! Helpers shared by unit tests.

/// The random seed of `cargo test` and CI.
const USUAL_SEED: u64 = 1;

/// Returns the rounds of a random test: `long` in the long tier, and a fifth of that otherwise.
#[expect(clippy::disallowed_methods, reason = "a test that can be long")]
pub(crate) fn rounds(long: u64) -> u64 {
    let is_set = |variable| std::env::var_os(variable).is_some();
    if is_set("CONCLAVE_TEST_LONG") || is_set("CONCLAVE_TEST_FULL") {
        long
    } else {
        long / 5
    }
}

/// xorshift64*: enough to vary inputs, and the same on every machine.
pub(crate) struct Xorshift(u64);

impl Xorshift {
    /// Uses the usual random seed, unless `variable` has a number, or `new` to draw one.
    /// `CONCLAVE_TEST_FULL=1` draws one too. Prints the seed.
    pub(crate) fn from_environment(variable: &str) -> Self {
        Self::announced(variable, given_seed(variable).unwrap_or(USUAL_SEED))
    }

    /// As [`Self::from_environment`]. Without `variable`, the seeds that once failed follow.
    pub(crate) fn each(variable: &str, once_failed: &[u64]) -> impl Iterator<Item = Self> {
        let seeds = match given_seed(variable) {
            Some(seed) => vec![seed],
            None => [&[USUAL_SEED], once_failed].concat(),
        };
        seeds
            .into_iter()
            .map(|seed| Self::announced(variable, seed))
    }

    fn announced(variable: &str, seed: u64) -> Self {
        println!("{variable}={seed}");
        Self::new(seed)
    }

    pub(crate) const fn new(seed: u64) -> Self {
        Self(seed | 1)
    }

    pub(crate) fn below(&mut self, most: usize) -> usize {
        self.0 ^= self.0 >> 12;
        self.0 ^= self.0 << 25;
        self.0 ^= self.0 >> 27;
        (self.0.wrapping_mul(0x2545_F491_4F6C_DD1D) >> 33) as usize % most
    }

    pub(crate) fn one<'a>(&mut self, of: &[&'a str]) -> &'a str {
        of[self.below(of.len())]
    }

    pub(crate) fn bytes(&mut self, most: usize) -> Vec<u8> {
        (0..self.below(most + 1))
            .map(|_| self.below(256) as u8)
            .collect()
    }
}

#[expect(
    clippy::disallowed_methods,
    reason = "replays a seed of an earlier run"
)]
fn given_seed(variable: &str) -> Option<u64> {
    let is_long = std::env::var("CONCLAVE_TEST_FULL").is_ok_and(|full| full == "1");
    let text = std::env::var(variable).ok();
    let text = text.or_else(|| is_long.then(|| "new".to_owned()))?;
    if text == "new" {
        return Some(rand::random());
    }
    let seed = text.parse();
    Some(seed.unwrap_or_else(|_| panic!("{variable}=`{text}` is neither a number nor `new`")))
}
