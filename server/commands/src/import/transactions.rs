//! Joins the checked operations of an import into transactions.
//!
//! A large transaction saves round trips. But on a slow link it would outlast the client's patience,
//! and be sent again. So the transactions begin small, and grow as far as the cluster keeps up.

use std::io::{self, BufRead};
use std::time::{Duration, Instant};

use conclave_base::runtime::clock;
use conclave_shared::limits;

/// Size of a transaction's JSON at which it is complete. One more key still fits in a request.
const TRANSACTION_BYTES: usize = 1 << 20;
/// The keys of the first transaction, and the fewest that a slow cluster gets.
const MIN_KEYS: usize = 128;
/// The time that one transaction should take.
const TARGET_TIME: Duration = Duration::from_secs(1);

/// Reads one operation from each line, and returns lists of them. The caller sends each list before
/// it takes the next.
pub(super) struct ImportTransactions<R> {
    lines: io::Lines<R>,
    /// The length of the last list, and when it was taken.
    last: Option<(usize, Instant)>,
}

impl<R: BufRead> ImportTransactions<R> {
    pub(super) fn new(input: R) -> Self {
        Self {
            lines: input.lines(),
            last: None,
        }
    }

    /// Returns an empty list at the end.
    pub(super) fn take_next(&mut self) -> io::Result<Vec<String>> {
        let most = (self.last).map_or(MIN_KEYS, |(keys, at)| keys_after(keys, clock::since(at)));
        let (mut operations, mut bytes) = (Vec::new(), 0);
        for line in self.lines.by_ref().take(most) {
            let line = line?;
            bytes += line.len();
            operations.push(line);
            if bytes >= TRANSACTION_BYTES {
                break;
            }
        }
        self.last = Some((operations.len(), clock::now()));
        Ok(operations)
    }
}

/// Returns the most keys for the transaction after one of `keys`, which has taken `took`.
fn keys_after(keys: usize, took: Duration) -> usize {
    let in_time = keys as f64 * TARGET_TIME.div_duration_f64(took);
    (in_time as usize).clamp(MIN_KEYS, limits::PLAN_KEYS)
}

pub(super) fn json_of(operations: &[String]) -> String {
    format!("{{\"then\":[{}]}}", operations.join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transactions_grow_only_as_far_as_the_cluster_keeps_up() {
        for (keys, took_ms, next) in [
            (128, 0, 10_000),
            (128, 125, 1_024),
            (1_024, 50, 10_000),
            (10_000, 2_000, 5_000),
            (128, 5_000, 128),
        ] {
            assert_eq!(keys_after(keys, Duration::from_millis(took_ms)), next);
        }
    }

    #[test]
    fn large_values_end_a_transaction_and_no_operation_is_lost() {
        let input = format!("{}\n", "x".repeat(TRANSACTION_BYTES / 2)).repeat(5);
        let mut transactions = ImportTransactions::new(input.as_bytes());
        let lengths = [(); 4].map(|()| transactions.take_next().unwrap().len());
        assert_eq!(lengths, [2, 2, 1, 0]);
    }
}
