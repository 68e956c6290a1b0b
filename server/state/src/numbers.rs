//! The numbers of lock sessions and fencing tokens.
//!
//! Before format 6, each is the log index of its entry. From then on, all are distinct and rise,
//! because one entry can grant a lock several times. They begin at the clock, so that they are also
//! above those of a cluster that has lost its data.

/// The time from which [`number_at`] counts: 2026-01-01 in milliseconds since 1970.
pub const NUMBER_EPOCH_MS: u64 = 1_767_225_600_000;
/// A clock that gives this number or more is wrong. JavaScript's numbers are exact below 2^53.
const CLOCK_NUMBER_LIMIT: u64 = 1 << 52;

/// Returns a wall time in microseconds since 2026. No cluster uses a million numbers a second, so
/// the result is above all revisions, sessions and tokens of an earlier cluster.
#[must_use]
pub const fn number_at(wall_time_ms: u64) -> u64 {
    wall_time_ms
        .saturating_sub(NUMBER_EPOCH_MS)
        .saturating_mul(1_000)
}

/// Returns the number of format 6 that follows `last`, which is 0 before the first.
pub(super) fn next(last: u64, index: u64, wall_time_ms: u64) -> u64 {
    // No number is below its entry's index, so all are above those from before the switch.
    let number = last.saturating_add(1).max(index);

    // Only the first number reads the clock, so a clock that goes wrong later changes nothing.
    let clock = number_at(wall_time_ms);
    if last == 0 && clock < CLOCK_NUMBER_LIMIT {
        return number.max(clock);
    }
    number
}
