//! Lease ids as people read and type them, and the time that a lease has left.

use conclave_shared::api::lease::LeaseInfo;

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
/// they start with a zero, as etcdctl's padded ids do.
#[must_use]
pub fn parse_id(text: &str) -> Option<String> {
    let text = text.trim();
    let decimal = text.parse::<u64>().ok().filter(|_| !text.starts_with('0'));
    let id = decimal.or_else(|| {
        let digits = text.strip_prefix("0x").unwrap_or(text);
        let signed = || i64::from_str_radix(digits, 16).map(i64::cast_unsigned);
        u64::from_str_radix(digits, 16).or_else(|_| signed()).ok()
    });
    id.filter(|id| *id != 0).map(|id| id.to_string())
}

/// Returns the remaining TTL, `passed_ms` after it was read, as a text and as a percentage.
#[must_use]
pub fn time_left(lease: &LeaseInfo, passed_ms: u64) -> (String, u64) {
    match lease.ttl_ms.saturating_sub(passed_ms) {
        0 => ("due".to_owned(), 0),
        left => {
            let percent = left.saturating_mul(100) / lease.granted_ttl_ms.max(1);
            (age(left), percent.min(100))
        }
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
        for text in ["", "0", "lease", "../status", "18446744073709551616"] {
            assert_eq!(parse_id(text), None, "{text}");
        }
    }

    #[test]
    fn the_remaining_ttl_runs_down() {
        let lease = LeaseInfo {
            id: "1".to_owned(),
            ttl_ms: 45_000,
            granted_ttl_ms: 60_000,
            owner: None,
            key_count: 0,
            keys: None,
            keys_base64: None,
        };
        assert_eq!(time_left(&lease, 15_000), ("30 s".to_owned(), 50));
        assert_eq!(time_left(&lease, 50_000), ("due".to_owned(), 0));
    }
}
