//! Formats numbers, sizes and ages.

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

/// Writes a duration with its two largest units: `0.4 s`, `14 s`, `2 h 14 m`.
#[must_use]
pub fn age(millis: u64) -> String {
    let seconds = millis / 1_000;
    let (minutes, hours, days) = (seconds / 60, seconds / 3_600, seconds / 86_400);
    if millis < 100 {
        "<0.1 s".to_owned()
    } else if millis < 10_000 {
        format!("{}.{} s", seconds, millis % 1_000 / 100)
    } else if seconds < 60 {
        format!("{seconds} s")
    } else if hours == 0 {
        format!("{minutes} m {} s", seconds % 60)
    } else if days == 0 {
        format!("{hours} h {} m", minutes % 60)
    } else {
        format!("{days} d {} h", hours % 24)
    }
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

/// Writes a byte count in binary units with one decimal: `4.0 KiB`.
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
    format!("{}.{} {}", tenths / 10, tenths % 10, UNITS[unit])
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
    fn an_age_has_at_most_two_units() {
        assert_eq!(age(99), "<0.1 s");
        assert_eq!(age(430), "0.4 s");
        assert_eq!(age(14_900), "14 s");
        assert_eq!(age(125_000), "2 m 5 s");
        assert_eq!(age(8_040_000), "2 h 14 m");
        assert_eq!(age(200_000_000), "2 d 7 h");
    }

    #[test]
    fn a_zone_is_named_by_its_offset() {
        assert_eq!(
            [0, 120, -480, 345, -210].map(zone),
            ["UTC", "UTC+2", "UTC-8", "UTC+5:45", "UTC-3:30"]
        );
    }

    #[test]
    fn a_size_keeps_one_decimal() {
        assert_eq!(size(1_023), "1023 B");
        assert_eq!(size(4_096), "4.0 KiB");
        assert_eq!(size(1_572_864), "1.5 MiB");
        assert_eq!(size(u64::MAX), "16777215.9 TiB");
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
}
