//! The median of ratios, with its 95 % confidence interval.
//!
//! The interval uses order statistics (the inverted sign test) and assumes only that the ratios are
//! independent. Of `n` sorted ratios it spans the `k`-th smallest to the `k`-th largest. It misses
//! the true median as often as `n` coin tosses give fewer than `k` heads or fewer than `k` tails.
//! `k` is the largest number that keeps this probability at or below 5 %.

use std::fmt;

/// Allowed probability that the interval misses the true median.
const MISSED: f64 = 0.05;
/// Minimum number of ratios: with fewer, even their full range gives less than 95 % confidence.
pub(crate) const LEAST: u64 = 6;
/// Maximum number of ratios, to keep the probabilities from underflowing.
pub(crate) const MOST: u64 = 1_000;

/// A median and its confidence interval.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Estimate {
    pub(crate) median: f64,
    pub(crate) low: f64,
    pub(crate) high: f64,
}

impl Estimate {
    /// Returns `None` for fewer than [`LEAST`] ratios.
    pub(crate) fn of(mut ratios: Vec<f64>) -> Option<Self> {
        ratios.sort_by(f64::total_cmp);
        let rank = rank(ratios.len())?;
        let last = ratios.len() - 1;
        Some(Self {
            median: f64::midpoint(ratios[last / 2], ratios[ratios.len() / 2]),
            low: ratios[rank - 1],
            high: ratios[last + 1 - rank],
        })
    }
}

impl fmt::Display for Estimate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { median, low, high } = self;
        write!(f, "{median:.3} | {low:.3} to {high:.3}")
    }
}

/// Returns the medians of both sides, and of their ratios.
pub(crate) fn of_pairs(pairs: &[[f64; 2]]) -> [f64; 3] {
    let figures: [fn(&[f64; 2]) -> f64; 3] = [|it| it[0], |it| it[1], |it| it[0] / it[1]];
    figures.map(|figure| {
        let mut all = Vec::from_iter(pairs.iter().map(figure));
        all.sort_by(f64::total_cmp);
        all[all.len() / 2]
    })
}

/// Returns the rank `k` of the interval's bounds, or `None` if `count` ratios are too few.
fn rank(count: usize) -> Option<usize> {
    let count = u32::try_from(count).ok()?;
    // Probability of exactly `at` heads, and of at most `at` heads.
    let mut probability = 0.5_f64.powi(i32::try_from(count).ok()?);
    let mut sum = probability;
    let mut at = 0;
    while 2.0 * sum <= MISSED && at < count {
        probability *= f64::from(count - at) / f64::from(at + 1);
        sum += probability;
        at += 1;
    }
    (at > 0).then_some(at as usize)
}

#[cfg(test)]
mod tests {
    use conclave_tests::Random;

    use super::*;

    /// The expected ranks come from the tables of the sign test.
    #[test]
    fn the_ranks_are_those_of_the_binomial_distribution() {
        for (count, wanted) in [
            (0, None),
            (5, None),
            (6, Some(1)),
            (8, Some(1)),
            (9, Some(2)),
            (20, Some(6)),
            (25, Some(8)),
            (50, Some(18)),
            (100, Some(40)),
        ] {
            assert_eq!(rank(count), wanted, "of {count}");
        }
        let most = rank(usize::try_from(MOST).unwrap());
        assert!(most > Some(450) && most < Some(500), "{most:?}");
    }

    #[test]
    fn the_median_is_in_the_middle_whatever_the_order() {
        let ratios = vec![1.3, 0.9, 1.0, 1.2, 0.8, 7.0];
        let estimate = Estimate::of(ratios).unwrap();
        assert!((estimate.median - 1.1).abs() < 1e-9, "{estimate:?}");
        assert_eq!(estimate.to_string(), "1.100 | 0.800 to 7.000");
        assert_eq!(Estimate::of(vec![1.0; 5]), None);
        let odd = Estimate::of(vec![5.0, 1.0, 2.0, 3.0, 9.0, 4.0, 8.0]).unwrap();
        assert_eq!(odd.to_string(), "4.000 | 1.000 to 9.000");
    }

    /// Uses a heavily skewed distribution: most ratios are close together, a few are far higher.
    #[test]
    fn the_interval_has_the_true_median_in_95_of_100_cases() {
        const CASES: u32 = 4_000;
        let mut random = Random::new(7);
        let mut hits = 0;
        for _ in 0..CASES {
            let ratios = (0..30).map(|_| {
                let place = f64::from(u32::try_from(random.below(1_000_001)).unwrap()) / 1e6;
                // Monotonic in `place`, so the median is the value at 0.5.
                0.9 + place.powi(6) * 50.0
            });
            let estimate = Estimate::of(ratios.collect()).unwrap();
            let median = 0.9 + 0.5_f64.powi(6) * 50.0;
            hits += u32::from(estimate.low <= median && median <= estimate.high);
        }
        let part = f64::from(hits) / f64::from(CASES);
        // With 30 ratios, the interval contains the median 95.7 % of the time.
        assert!((0.945..0.97).contains(&part), "{part}");
    }
}
