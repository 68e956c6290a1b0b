//! Durations and sizes as people write them. Flags, variables, files, queries and headers all use
//! these parsers.

use std::time::{Duration, UNIX_EPOCH};

use bytesize::ByteSize;

/// Parses a duration with units, such as `500ms`, `1h30m`, `1.5h` or `7d`.
///
/// Months and years are refused: their length varies, and `1M` could be intended as one minute.
pub fn duration(text: &str) -> Option<Duration> {
    let units = || {
        text.split(|c: char| !c.is_alphabetic())
            .filter(|unit| !unit.is_empty())
    };
    let is_calendar = |unit: &str| unit == "M" || unit.starts_with("mo") || unit.starts_with('y');
    if units().next().is_none() || units().any(is_calendar) {
        return None;
    }
    // `humantime` panics when the parts add up to exactly 2^64 seconds. These bounds keep sums far
    // below that.
    let is_long = text.len() > 64
        || text
            .split(char::is_alphabetic)
            .any(|number| number.len() > 12);
    if is_long && units().count() > 1 {
        return None;
    }
    let duration = humantime::parse_duration(text).ok()?;
    u64::try_from(duration.as_millis())
        .is_ok()
        .then_some(duration)
}

/// Writes milliseconds in one unit, rounded down, such as `90s`, `12m` or `3d`.
pub fn rough_duration(ms: u64) -> String {
    let units = [(86_400_000, 'd'), (3_600_000, 'h'), (60_000, 'm')];
    let fitting = units.into_iter().find(|(length, _)| ms >= 2 * length);
    let (length, unit) = fitting.unwrap_or((1_000, 's'));
    format!("{}{unit}", ms / length)
}

/// As [`duration`], and a bare number is seconds.
pub fn duration_or_seconds(text: &str) -> Option<Duration> {
    match text.bytes().all(|byte| byte.is_ascii_digit()) {
        true => duration(&format!("{text}s")),
        false => duration(text),
    }
}

/// Parses a number of bytes: `64M` is 64,000,000, `64Mi` and `64MiB` are 67,108,864.
pub fn size(text: &str) -> Option<u64> {
    // `ByteSize` returns `u64::MAX` on overflow, so that value is refused.
    let with_unit = || {
        text.parse::<ByteSize>()
            .ok()
            .map(|size| size.0)
            .filter(|size| *size < u64::MAX)
    };
    text.parse().ok().or_else(with_unit)
}

/// Parses the value of a flag. clap puts the flag and the wrong value before the message.
pub fn duration_flag(text: &str) -> Result<Duration, &'static str> {
    duration_or_seconds(text).ok_or("expected a duration such as 500ms, 30s, 1h30m or 7d")
}

/// Formats milliseconds since 1970 as a time in UTC.
pub fn date(ms: u64) -> String {
    // The formatter fails for years after 9999.
    let time = UNIX_EPOCH + Duration::from_millis(ms.min(253_402_300_799_000));
    humantime::format_rfc3339_seconds(time).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_have_units_up_to_weeks() {
        for (text, ms) in [
            ("200ms", 200),
            ("1h30m", 5_400_000),
            ("1h 30min", 5_400_000),
            ("1.5h", 5_400_000),
            ("0.25s", 250),
            ("7d", 604_800_000),
            ("1w", 604_800_000),
            ("0s", 0),
        ] {
            assert_eq!(duration(text), Some(Duration::from_millis(ms)), "{text}");
        }
        for text in [
            "",
            "0",
            "5",
            "1M",
            "1month",
            "1y",
            "2years",
            "1h30",
            "-1s",
            "h",
            "1,5h",
            "18446744073709551615s",
        ] {
            assert_eq!(duration(text), None, "{text}");
        }
        assert_eq!(duration("18446744073709551615s 1000ms"), None);
        assert_eq!(duration_or_seconds("5"), Some(Duration::from_secs(5)));
        assert_eq!(duration_or_seconds(""), None);
    }

    #[test]
    fn sizes_are_decimal_or_binary() {
        for (text, bytes) in [
            ("64", 64),
            ("64M", 64_000_000),
            ("64 MB", 64_000_000),
            ("64Mi", 64 << 20),
            ("64MiB", 64 << 20),
            ("1.5GiB", 3 << 29),
            ("18446744073709551615", u64::MAX),
        ] {
            assert_eq!(size(text), Some(bytes), "{text}");
        }
        for text in [
            "",
            "M",
            "-1",
            "1.5",
            "64X",
            "1,5G",
            "99999999999T",
            "18446744073709551616",
        ] {
            assert_eq!(size(text), None, "{text}");
        }
    }
}
