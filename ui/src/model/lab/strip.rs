//! How long each write of a run took to become visible on a node.

use crate::model::nodes::probe::millis;
use crate::model::order::sort;

/// One node's measurements in a run of writes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Strip {
    /// For each write: microseconds from its response until a stale read returned the value.
    pub delays: Vec<u64>,
    /// Number of writes that did not become visible on the node in time.
    pub missed: usize,
}

impl Strip {
    /// Records a write's delay; `None` if the write did not become visible in time.
    pub fn note(&mut self, visible_us: Option<u64>) {
        match visible_us {
            Some(us) => self.delays.push(us),
            None => self.missed += 1,
        }
    }

    /// Summarizes the run.
    #[must_use]
    pub fn sentence(&self) -> String {
        let all = self.delays.len() + self.missed;
        if all == 0 {
            return "no writes yet".to_owned();
        }
        let mut sorted = self.delays.clone();
        sort(&mut sorted, Ord::cmp);
        let Some(slowest) = sorted.last() else {
            return format!("0 of {all} seen");
        };
        let median = sorted[sorted.len() / 2];
        format!(
            "{} of {all} seen, median {}, slowest {}",
            sorted.len(),
            millis(median),
            millis(*slowest)
        )
    }
}

/// Returns the strips' axis maximum in microseconds: a round number that covers all delays.
#[must_use]
pub fn scale<'a>(strips: impl IntoIterator<Item = &'a Strip>) -> u64 {
    let slowest = strips.into_iter().flat_map(|strip| &strip.delays).max();
    let slowest = slowest.copied().unwrap_or(0).max(1_000);
    let mut edge = 10_000;
    while edge < slowest {
        // 10, 20, 50, 100, …
        edge = match edge.to_string().as_bytes().first() {
            Some(b'2') => edge / 2 * 5,
            _ => edge * 2,
        };
    }
    edge
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_strip_says_its_median_and_its_slowest() {
        let mut strip = Strip::default();
        assert_eq!(strip.sentence(), "no writes yet");
        strip.note(None);
        assert_eq!(strip.sentence(), "0 of 1 seen");
        for us in [3_000, 1_000, 42_000] {
            strip.note(Some(us));
        }
        assert_eq!(
            strip.sentence(),
            "3 of 4 seen, median 3.0 ms, slowest 42 ms"
        );
    }

    #[test]
    fn the_scale_is_a_round_number_above_all() {
        let strip = |us| Strip {
            delays: vec![us],
            missed: 0,
        };
        assert_eq!(scale(&[]), 10_000);
        assert_eq!(scale(&[strip(900), strip(9_000)]), 10_000);
        assert_eq!(scale(&[strip(12_000)]), 20_000);
        assert_eq!(scale(&[strip(21_000)]), 50_000);
        assert_eq!(scale(&[strip(51_000)]), 100_000);
        assert_eq!(scale(&[strip(1_900_000)]), 2_000_000);
    }
}
