//! Formats JSON as text, without parsing numbers.
//!
//! An ordinary parser would round `9007199254740993`, turn `1.10` into `1.1`, and drop duplicate
//! names. Here tokens stay as written; only the whitespace between them changes.

pub use conclave_shared::syntax::json::{JsonError, check, is_document};
use conclave_shared::syntax::json::{fault, read};

/// Maximum nesting depth to format. Beyond it, the indentation would be larger than the value.
const MAX_DEPTH: usize = 200;

/// Re-indents with two spaces, leaving tokens unchanged. A trailing newline is kept but never
/// added.
///
/// # Errors
///
/// The first syntax error, or nesting deeper than 200 levels.
pub fn format(text: &str) -> Result<String, JsonError> {
    check(text)?;
    let mut out = String::with_capacity(text.len() * 2);
    let mut depth = 0_usize;
    let mut is_fresh = false;
    let mut too_deep = None;
    read(text, &mut |start, token| {
        if too_deep.is_some() {
            return;
        }
        let closes = matches!(token, "}" | "]");
        if closes {
            depth = depth.saturating_sub(1);
        }
        if closes != is_fresh {
            new_line(&mut out, depth);
        }
        is_fresh = matches!(token, "{" | "[");
        out.push_str(token);
        match token {
            "{" | "[" => depth += 1,
            "," => new_line(&mut out, depth),
            ":" => out.push(' '),
            _ => {}
        }
        if depth > MAX_DEPTH {
            too_deep = Some(start);
        }
    })?;
    if let Some(start) = too_deep {
        return Err(fault(text, start, "nested too deeply to format"));
    }
    if text.ends_with('\n') {
        out.push('\n');
    }
    Ok(out)
}

fn new_line(out: &mut String, depth: usize) {
    out.push('\n');
    (0..depth).for_each(|_| out.push_str("  "));
}

/// Calls `take` with the path, offset and text of each string, number and literal of a document.
/// Names in a path stay as written, and that of an array's item is empty.
pub(super) fn scalars(
    text: &str,
    take: &mut dyn FnMut(&[&str], usize, &str),
) -> Result<(), JsonError> {
    let mut path = Vec::new();
    read(text, &mut |start, token| {
        let end = start + token.len();
        match (token, path.last_mut()) {
            ("{" | "[", _) => path.push(""),
            ("}" | "]", _) => path.truncate(path.len() - 1),
            ("," | ":", _) => {}
            (_, Some(name)) if text[end..].trim_start().starts_with(':') => {
                *name = text[start..end].trim_matches('"');
            }
            _ => take(&path, start, token),
        }
    })
}

#[cfg(test)]
mod tests {
    use conclave_test_support::Random;

    use super::*;

    #[test]
    fn formatting_changes_blanks_only() {
        let text = r#"{"big":9007199254740993,"price":1.10,"z":[],"a":{},"e":1E+02,"a":"twice \u00e9 /\/","n":[1,[2,{"k":null}]]}"#;
        let formatted = format(text).unwrap();
        for kept in [
            "9007199254740993",
            "1.10",
            "1E+02",
            r#""twice \u00e9 /\/""#,
            "\"z\": []",
            "\"a\": {}",
        ] {
            assert!(formatted.contains(kept), "{kept}: {formatted}");
        }
        let bare = |text: &str| text.replace(['\n', ' '], "");
        assert_eq!(bare(&formatted), bare(text));
        assert_eq!(format(&formatted).unwrap(), formatted);
        assert_eq!(format(" [1,\n2] ").unwrap(), "[\n  1,\n  2\n]");
        assert_eq!(format("[ ]").unwrap(), "[]");
        assert_eq!(
            format("{\"a\":{\"b\":[{}]}}").unwrap(),
            "{\n  \"a\": {\n    \"b\": [\n      {}\n    ]\n  }\n}"
        );
    }

    #[test]
    fn a_fault_has_its_place() {
        let position = |text| {
            let fault = check(text).unwrap_err();
            (fault.line, fault.column)
        };
        assert_eq!(position("{\n  \"a\": 1,\n}"), (3, 1));
        assert_eq!(position("{\"\u{1f511}\": x}"), (1, 7));
        assert_eq!(position("[1 2]"), (1, 4));
        assert_eq!(position("[1,"), (1, 4));
        assert_eq!(position(""), (1, 1));
        assert_eq!(position("{} {}"), (1, 4));
        assert_eq!(position("\"a\nb\""), (1, 3));
        assert_eq!(position("[\"open"), (1, 2));
    }

    #[test]
    fn it_agrees_with_a_parser_on_what_is_json() {
        let parts = [
            "{", "}", "[", "]", ",", ":", "\"a\"", "1", "-0.5e3", "01", "true", "nul", " ", "\n",
            "\"\\x\"", "1.", "-",
        ];
        for seed in 1..60_000 {
            let mut random = Random::new(seed);
            let text: String = (0..random.below(8))
                .map(|_| parts[random.below(parts.len())])
                .collect();
            let parsed = serde_json::from_str::<serde::de::IgnoredAny>(&text).is_ok();
            assert_eq!(check(&text).is_ok(), parsed, "{text:?}");
            if parsed {
                let formatted = format(&text).unwrap();
                let read = |text: &str| serde_json::from_str::<serde_json::Value>(text).ok();
                assert_eq!(read(&formatted), read(&text), "{text:?}");
            }
        }
    }

    #[test]
    fn hostile_nesting_neither_overflows_nor_grows() {
        let deep = "[".repeat(400_000) + &"]".repeat(400_000);
        assert!(check(&deep).is_ok());
        assert_eq!(
            format(&deep).unwrap_err().what,
            "nested too deeply to format"
        );
        assert!(check(&"[".repeat(1_000_000)).is_err());
    }
}
