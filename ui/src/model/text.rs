//! Formats numbers, sizes, ages and names.

use conclave_shared::api::login::readable_name;

/// Groups the digits of a number by thousands: `48,211`.
#[must_use]
pub fn grouped(number: u64) -> String {
    let digits = number.to_string();
    let mut out = String::with_capacity(digits.len() + digits.len() / 3);
    for (position, digit) in digits.chars().enumerate() {
        if position > 0 && (digits.len() - position).is_multiple_of(3) {
            out.push(',');
        }
        out.push(digit);
    }
    out
}

/// Writes a number with its noun: `1 key`, `1,000 keys`.
#[must_use]
pub fn count(number: u64, one: &str, many: &str) -> String {
    format!(
        "{} {}",
        grouped(number),
        if number == 1 { one } else { many }
    )
}

const SECOND_MS: u64 = 1_000;
const MINUTE_MS: u64 = 60 * SECOND_MS;
const HOUR_MS: u64 = 60 * MINUTE_MS;
/// A day in milliseconds.
pub const DAY_MS: u64 = 24 * HOUR_MS;
/// The units of a duration, the largest first.
const UNITS_MS: [u64; 4] = [DAY_MS, HOUR_MS, MINUTE_MS, SECOND_MS];

/// Writes a measured duration in its largest unit, rounded down: `0.4 s`, `14 s`, `4 min`, `3 days`.
#[must_use]
pub fn age(millis: u64) -> String {
    match UNITS_MS.into_iter().find(|&unit| millis >= unit) {
        Some(unit) => in_unit(millis, unit),
        None => format!("0.{} s", (millis / 100).max(1)),
    }
}

/// Writes the length of a finished outage to the nearest unit, of which it has at least two: `111 s`, `3 min`.
#[must_use]
pub fn length(millis: u64) -> String {
    let fits = |unit: &u64| millis >= 2 * unit || (*unit == SECOND_MS && millis >= SECOND_MS);
    match UNITS_MS.into_iter().find(fits) {
        Some(unit) => in_unit(millis + unit / 2, unit),
        None => age(millis),
    }
}

/// Joins names: `n1`, `n1 and n2`, `n1, n2 and n3`.
#[must_use]
pub fn listed(names: &[&str]) -> String {
    match names {
        [] => String::new(),
        [one] => (*one).to_owned(),
        [most @ .., last] => format!("{} and {last}", most.join(", ")),
    }
}

/// Writes a duration that somebody chose, such as a TTL, in the largest unit that loses nothing:
/// `90 s`, `2 min`, `36 h`.
#[must_use]
pub fn exact_duration(millis: u64) -> String {
    let divides = |unit: &u64| millis >= *unit && millis.is_multiple_of(*unit);
    match UNITS_MS.into_iter().find(divides) {
        Some(unit) => in_unit(millis, unit),
        None => format!("{} ms", grouped(millis)),
    }
}

fn in_unit(millis: u64, unit_ms: u64) -> String {
    let (one, many) = match unit_ms {
        DAY_MS => ("day", "days"),
        HOUR_MS => ("h", "h"),
        MINUTE_MS => ("min", "min"),
        _ => ("s", "s"),
    };
    count(millis / unit_ms, one, many)
}

/// Says how long ago something happened: `just now`, `4 min ago`. The text changes at most once a
/// minute.
#[must_use]
pub fn ago(millis: u64) -> String {
    if millis < MINUTE_MS {
        "just now".to_owned()
    } else {
        format!("{} ago", age(millis))
    }
}

/// Splits a name before the end that stays visible when the name is too long. A short name has no
/// such end, and neither has one that ends in a script whose letters may join or run leftwards.
#[must_use]
pub fn split_end(name: &str) -> (&str, &str) {
    const END_BYTES: usize = 10;
    name.split_at_checked(name.len().saturating_sub(END_BYTES))
        .filter(|(start, end)| start.len() > END_BYTES / 2 && end.is_ascii())
        .unwrap_or((name, ""))
}

/// Leaves out the hash of each name that a log-in gave: `by ada--HASH/cli` becomes `by ada/cli`.
/// Two people can then look the same, so the whole text must be at hand.
#[must_use]
pub fn with_readable_names(text: &str) -> String {
    const ENDS: [char; 3] = [' ', '/', ','];
    let mut shown = String::new();
    for piece in text.split_inclusive(ENDS) {
        let word = piece.trim_end_matches(ENDS);
        shown += readable_name(word);
        shown += &piece[word.len()..];
    }
    shown
}

/// Names a time zone by its minutes ahead of UTC: `UTC`, `UTC-8`, `UTC+5:30`.
#[must_use]
pub fn zone(minutes: i32) -> String {
    let sign = if minutes < 0 { '-' } else { '+' };
    match (minutes.abs() / 60, minutes.abs() % 60) {
        (0, 0) => "UTC".to_owned(),
        (hours, 0) => format!("UTC{sign}{hours}"),
        (hours, rest) => format!("UTC{sign}{hours}:{rest:02}"),
    }
}

/// Writes a byte count in binary units, with one decimal below ten: `4.0 KiB`, `68 GiB`.
#[must_use]
pub fn size(bytes: u64) -> String {
    const UNITS: [&str; 4] = ["KiB", "MiB", "GiB", "TiB"];
    if bytes < 1_024 {
        return format!("{bytes} B");
    }
    let mut tenths = u128::from(bytes) * 10 / 1_024;
    let mut unit = 0;
    while tenths >= 10_240 && unit + 1 < UNITS.len() {
        tenths /= 1_024;
        unit += 1;
    }
    if tenths < 100 {
        format!("{}.{} {}", tenths / 10, tenths % 10, UNITS[unit])
    } else {
        format!("{} {}", tenths / 10, UNITS[unit])
    }
}

/// Describes a value above the size limit: `the value is 1.2 MiB, the limit is 1 MiB`. Uses exact
/// byte counts if both sizes would look equal. `is_truncated` marks `bytes` as a lower bound.
#[must_use]
pub fn above_limit(bytes: u64, limit: u64, is_truncated: bool) -> String {
    let look_equal = size(bytes) == size(limit);
    let text = |count| {
        if look_equal {
            format!("{} bytes", grouped(count))
        } else {
            size(count).replace(".0 ", " ")
        }
    };
    let (value, limit) = (text(bytes), text(limit));
    let bound = if is_truncated { "at least " } else { "" };
    format!("the value is {bound}{value}, the limit is {limit}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digits_are_grouped_from_the_right() {
        assert_eq!(grouped(0), "0");
        assert_eq!(grouped(999), "999");
        assert_eq!(grouped(48_211), "48,211");
        assert_eq!(grouped(u64::MAX), "18,446,744,073,709,551,615");
    }

    #[test]
    fn an_age_has_one_unit() {
        assert_eq!(
            [
                0,
                430,
                1_900,
                59_999,
                125_000,
                8_040_000,
                DAY_MS,
                200_000_000
            ]
            .map(age),
            [
                "0.1 s", "0.4 s", "1 s", "59 s", "2 min", "2 h", "1 day", "2 days"
            ]
        );
        assert_eq!([59_999, 277_000].map(ago), ["just now", "4 min ago"]);
    }

    #[test]
    fn a_chosen_duration_is_not_rounded() {
        assert_eq!(
            [0, 1_500, 90_000, 120_000, 36 * HOUR_MS, 7 * DAY_MS].map(exact_duration),
            ["0 ms", "1,500 ms", "90 s", "2 min", "36 h", "7 days"]
        );
    }

    #[test]
    fn a_long_name_keeps_its_end() {
        assert_eq!(
            split_end("conclave-prod-eu-west-1a"),
            ("conclave-prod-", "eu-west-1a")
        );
        for whole in [
            "",
            "node0",
            "limits.json",
            "настройки/сервер",
            "הגדרות/שרת/ראשי",
        ] {
            assert_eq!(split_end(whole), (whole, ""));
        }
    }

    #[test]
    fn only_the_hash_of_a_login_is_left_out() {
        for (text, shown) in [
            ("ada--abcdefgh234567ab", "ada"),
            (" by ada--abcdefgh234567ab/cli, ü", " by ada/cli, ü"),
            ("ada--laptop/cli", "ada--laptop/cli"),
        ] {
            assert_eq!(with_readable_names(text), shown);
        }
    }

    #[test]
    fn a_zone_is_named_by_its_offset() {
        assert_eq!(
            [0, 120, -480, 345, -210].map(zone),
            ["UTC", "UTC+2", "UTC-8", "UTC+5:45", "UTC-3:30"]
        );
    }

    #[test]
    fn a_size_has_a_decimal_below_ten() {
        assert_eq!(size(1_023), "1023 B");
        assert_eq!(size(4_096), "4.0 KiB");
        assert_eq!(size(1_572_864), "1.5 MiB");
        assert_eq!(size(256 << 20), "256 MiB");
        assert_eq!(size(u64::MAX), "16777215 TiB");
    }

    #[test]
    fn a_value_above_the_limit_is_described_with_both_sizes() {
        assert_eq!(
            above_limit(1_300_000, 1 << 20, false),
            "the value is 1.2 MiB, the limit is 1 MiB"
        );
        assert_eq!(
            above_limit(1_048_577, 1 << 20, false),
            "the value is 1,048,577 bytes, the limit is 1,048,576 bytes"
        );
        assert_eq!(
            above_limit(4 << 20, 1 << 20, true),
            "the value is at least 4 MiB, the limit is 1 MiB"
        );
    }

    #[test]
    fn the_length_of_an_outage_is_not_halved() {
        assert_eq!(
            [500, 1_900, 111_000, 179_000, 119 * MINUTE_MS].map(length),
            ["0.5 s", "2 s", "111 s", "3 min", "119 min"]
        );
    }
}
