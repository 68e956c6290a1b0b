//! The Lab screen's logic: each member's result at each read level, its lag, and a summary.

pub mod cell;
pub mod verdict;

pub use cell::{Cell, LabRead, guarantee};
pub use verdict::{MemberReads, verdict};

/// The only key that this screen writes.
pub const PROBE_KEY: &str = "lab/probe";
/// Timeout of a stale read, milliseconds. After it, the member counts as unreachable from this
/// browser.
pub const REACH_TIMEOUT_MS: u32 = 2_000;
/// Response timeout for a reachable member, milliseconds. A node without a leader returns an error
/// sooner.
pub const ANSWER_TIMEOUT_MS: u32 = 6_000;

/// Returns the key's counter plus one; `None` if the value is not a counter, so the lab must not
/// overwrite it.
#[must_use]
pub fn next_counter(value: Option<&str>) -> Option<u64> {
    match value {
        None => Some(1),
        Some(text) => text.trim().parse::<u64>().ok()?.checked_add(1),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_counter_is_counted_on() {
        assert_eq!(next_counter(None), Some(1));
        assert_eq!(next_counter(Some("41")), Some(42));
        assert_eq!(next_counter(Some("41\n")), Some(42));
        for other in ["", "on", "-1", "1.5", "{\"a\":1}", "18446744073709551615"] {
            assert_eq!(next_counter(Some(other)), None, "{other}");
        }
    }
}
