//! Helpers shared by unit tests.

/// The random seed of `cargo test` and CI.
const USUAL_SEED: u64 = 1;

const SEED: &str = "CONCLAVE_TEST_SEED";

/// Returns the value for the tier that `CONCLAVE_TEST_TIER` names.
#[expect(clippy::disallowed_methods, reason = "a test that can be long")]
pub(crate) fn by_tier<T>(ci: T, long: T, full: T) -> T {
    match std::env::var("CONCLAVE_TEST_TIER").as_deref() {
        Err(_) | Ok("ci") => ci,
        Ok("long") => long,
        Ok("full") => full,
        Ok(other) => panic!("CONCLAVE_TEST_TIER=`{other}` is not ci, long or full"),
    }
}

/// Returns the rounds of a random test: a fifth of `long` in CI.
pub(crate) fn rounds(long: u64) -> u64 {
    by_tier(long / 5, long, long)
}

/// xorshift64*: enough to vary inputs, and the same on every machine.
pub(crate) struct Xorshift(u64);

impl Xorshift {
    /// Uses the usual random seed, unless `CONCLAVE_TEST_SEED` has a number, or `new` to draw one.
    /// The longer tiers draw one too. Prints the seed.
    pub(crate) fn from_environment() -> Self {
        Self::announced(given_seed().unwrap_or(USUAL_SEED))
    }

    /// As [`Self::from_environment`]. Without `CONCLAVE_TEST_SEED`, the seeds that once failed follow.
    pub(crate) fn each(once_failed: &[u64]) -> impl Iterator<Item = Self> + use<> {
        let seeds = match given_seed() {
            Some(seed) => vec![seed],
            None => [&[USUAL_SEED], once_failed].concat(),
        };
        seeds.into_iter().map(Self::announced)
    }

    fn announced(seed: u64) -> Self {
        println!("{SEED}={seed}");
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
fn given_seed() -> Option<u64> {
    let is_long = by_tier(false, true, true);
    let text = std::env::var(SEED).ok();
    let text = text.or_else(|| is_long.then(|| "new".to_owned()))?;
    if text == "new" {
        return Some(rand::random());
    }
    let seed = text.parse();
    Some(seed.unwrap_or_else(|_| panic!("{SEED}=`{text}` is neither a number nor `new`")))
}
