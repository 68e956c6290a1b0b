//! Lease ids as people read and type them, and the time that a lease or a lock has left.

use super::text::age;

/// Writes an id as etcdctl prints it: the signed number in hexadecimal, 16 characters wide.
#[must_use]
pub fn hexadecimal(id: &str) -> String {
    match id.parse().map(u64::cast_signed) {
        Ok(id) if id < 0 => format!("-{:015x}", id.unsigned_abs()),
        Ok(id) => format!("{id:016x}"),
        Err(_) => String::new(),
    }
}

/// Reads a decimal or hexadecimal id, and returns it in decimal. Digits alone are decimal, unless
/// they start with a zero, as etcdctl's padded ids do. A short word such as `db` is no id.
#[must_use]
pub fn parse_id(text: &str) -> Option<String> {
    const MIN_WORD_BYTES: usize = 16;
    let text = text.trim();
    if text.len() < MIN_WORD_BYTES && !text.contains(|it: char| it.is_ascii_digit()) {
        return None;
    }
    let decimal = text.parse::<u64>().ok().filter(|_| !text.starts_with('0'));
    let id = decimal.or_else(|| {
        let digits = text.strip_prefix("0x").unwrap_or(text);
        let signed = || i64::from_str_radix(digits, 16).map(i64::cast_unsigned);
        u64::from_str_radix(digits, 16).or_else(|_| signed()).ok()
    });
    id.filter(|id| *id != 0).map(|id| id.to_string())
}

/// Says when a TTL ends, for a row of a list: `in 9 min`. It counts no seconds.
#[must_use]
pub fn expiry(left_ms: u64) -> String {
    match left_ms {
        0 => "now".to_owned(),
        1..=60_000 => "within 1 min".to_owned(),
        _ => format!("in {}", age(left_ms)),
    }
}

/// Writes the rest of a TTL for the details of one lease or lock: `14 s`.
#[must_use]
pub fn time_left(left_ms: u64) -> String {
    match left_ms {
        0 => "due".to_owned(),
        _ => age(left_ms),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_written_as_etcdctl_writes_it_and_read_back() {
        for (decimal, printed) in [
            ("7587869753155676165", "694d875696c66805"),
            ("16", "0000000000000010"),
            ("18446744073709551615", "-000000000000001"),
            ("9223372036854775808", "-8000000000000000"),
        ] {
            assert_eq!(hexadecimal(decimal), printed);
            assert_eq!(parse_id(printed).as_deref(), Some(decimal));
            assert_eq!(parse_id(decimal).as_deref(), Some(decimal));
        }
        assert_eq!(parse_id(" 0x10 ").as_deref(), Some("16"));
    }

    #[test]
    fn other_texts_are_no_ids() {
        for text in ["", "0", "lease", "db", "../status", "18446744073709551616"] {
            assert_eq!(parse_id(text), None, "{text}");
        }
    }

    #[test]
    fn only_the_details_count_seconds() {
        assert_eq!(
            [0, 14_000, 60_000, 590_000].map(expiry),
            ["now", "within 1 min", "within 1 min", "in 9 min"]
        );
        assert_eq!([0, 14_000].map(time_left), ["due", "14 s"]);
    }
}
