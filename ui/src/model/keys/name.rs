//! Displaying and validating key names, and parsing TTLs.

use conclave_shared::limits::KEY_BYTES;

use crate::model::{invisible::visible, text::grouped};

/// Returns the offset at which labels start: after the prefix's last delimiter.
#[must_use]
pub fn label_from(prefix: &str, delimiter: &str) -> usize {
    if delimiter.is_empty() {
        return 0;
    }
    prefix.rfind(delimiter).map_or(0, |at| at + delimiter.len())
}

/// Explains why a key name is invalid; `None` if it is valid.
#[must_use]
pub fn name_problem(name: &str) -> Option<String> {
    if name.is_empty() {
        return Some("Enter a name of 1 to 1,024 bytes. Use / for folders.".to_owned());
    }
    let bytes = name.len();
    (bytes > KEY_BYTES).then(|| {
        format!(
            "The name is {} bytes, the limit is 1,024.",
            grouped(bytes as u64)
        )
    })
}

/// Warns of a valid name that is probably a slip; `None` for an ordinary one.
#[must_use]
pub fn name_doubt(name: &str) -> Option<String> {
    let shown = visible(name);
    if shown != name {
        return Some(format!(
            "The name has a space or character that is hard to see: {shown}"
        ));
    }
    name.ends_with('/')
        .then(|| "The name ends in /, like a folder. Add the key's own name.".to_owned())
}

/// Reads a time to live such as `90`, `90s`, `10m`, `2h` or `1d`; seconds from 1 to a year.
///
/// # Errors
///
/// A message that describes the valid range and format.
pub fn ttl_seconds(text: &str) -> Result<u64, String> {
    const YEAR_S: u64 = 365 * 86_400;
    let text = text.trim();
    let digits = text.trim_end_matches(|last: char| !last.is_ascii_digit());
    let unit = match text[digits.len()..].trim() {
        "" | "s" => Some(1),
        "m" => Some(60),
        "h" => Some(3_600),
        "d" => Some(86_400),
        _ => None,
    };
    let number: Option<u64> = digits.parse().ok();
    let seconds = unit.and_then(|unit| number?.checked_mul(unit));
    seconds
        .filter(|seconds| (1..=YEAR_S).contains(seconds))
        .ok_or_else(|| "Enter a TTL from 1 s to 365 d, such as 90s, 10m, 2h or 1d.".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_label_starts_after_the_last_delimiter_of_what_is_listed() {
        assert_eq!(label_from("", "/"), 0);
        assert_eq!(label_from("app/", "/"), 4);
        assert_eq!(label_from("app/fo", "/"), 4);
        assert_eq!(label_from("app/fo", ""), 0);
        assert_eq!(label_from("a::b", "::"), 3);
    }

    #[test]
    fn a_name_that_no_key_can_have_is_refused_before_it_is_sent() {
        for good in ["a", "/a", "a/../b", "🗝", &"x".repeat(1_024)] {
            assert_eq!(name_problem(good), None);
        }
        for bad in ["", &"ü".repeat(513)] {
            assert!(name_problem(bad).is_some(), "{bad}");
        }
    }

    #[test]
    fn a_name_that_looks_like_another_is_doubted() {
        for name in ["deploy ", " a", "a /b", "a\u{200b}", "prod/"] {
            assert!(name_doubt(name).is_some(), "{name}");
        }
        for name in ["a", "/a/b", "my key"] {
            assert_eq!(name_doubt(name), None);
        }
    }

    #[test]
    fn a_time_to_live_has_a_unit_or_is_seconds() {
        assert_eq!(ttl_seconds("90"), Ok(90));
        assert_eq!(ttl_seconds(" 10 m "), Ok(600));
        assert_eq!(ttl_seconds("1d"), Ok(86_400));
        for wrong in ["", "0", "x", "5y", "-1", "400d", "99999999999999999999"] {
            assert!(ttl_seconds(wrong).is_err(), "{wrong}");
        }
    }
}
