//! Validates and formats JSON as text, without parsing numbers.
//!
//! An ordinary parser would round `9007199254740993`, turn `1.10` into `1.1`, and drop duplicate
//! names. Here tokens stay as written; only the whitespace between them changes.

/// Maximum nesting depth to format. Beyond it, the indentation would be larger than the value.
const DEEPEST: usize = 200;

/// A JSON syntax error (RFC 8259). Lines and columns count from 1, columns in characters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JsonError {
    pub line: usize,
    pub column: usize,
    pub what: &'static str,
}

impl JsonError {
    /// Describes the error and its position.
    #[must_use]
    pub fn sentence(&self) -> String {
        format!("Line {}, column {}: {}.", self.line, self.column, self.what)
    }
}

/// Validates JSON syntax.
///
/// # Errors
///
/// The first syntax error.
pub fn check(text: &str) -> Result<(), JsonError> {
    read(text, &mut |_, _| {})
}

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
        if depth > DEEPEST {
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

/// Returns whether the whole text is a JSON object or array.
#[must_use]
pub fn is_document(text: &str) -> bool {
    text.trim_start().starts_with(['{', '[']) && check(text).is_ok()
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

/// Calls `take` for each name of a document, with the offset of its object, its own offset, and its
/// text without escapes.
pub(super) fn names(text: &str, take: &mut dyn FnMut(usize, usize, &str)) -> Result<(), JsonError> {
    let (mut objects, mut previous) = (Vec::new(), 0..0);
    read(text, &mut |start, token| {
        match (token, objects.last()) {
            ("{", _) => objects.push(start),
            ("}", _) => objects.truncate(objects.len() - 1),
            (":", Some(object)) => {
                let quoted = &text[previous.clone()];
                let name = serde_json::from_slice::<String>(quoted.as_bytes());
                take(*object, previous.start, name.as_deref().unwrap_or(quoted));
            }
            _ => {}
        }
        previous = start..start + token.len();
    })
}

/// The token that the parser expects next.
#[derive(Clone, Copy, PartialEq, Eq)]
enum JsonState {
    Value,
    /// A value, or the end of an empty array.
    ValueOrEnd,
    Name,
    /// A name, or the end of an empty object.
    NameOrEnd,
    Colon,
    CommaOrEnd,
    Nothing,
}

/// Calls `take` with each token's offset and text. Iterative, so deep nesting cannot overflow the
/// stack.
fn read(text: &str, take: &mut dyn FnMut(usize, &str)) -> Result<(), JsonError> {
    let bytes = text.as_bytes();
    let mut open = Vec::new();
    let mut next = JsonState::Value;
    let mut at = 0;
    loop {
        while matches!(bytes.get(at), Some(b' ' | b'\t' | b'\n' | b'\r')) {
            at += 1;
        }
        let Some(&byte) = bytes.get(at) else {
            return match next {
                JsonState::Nothing => Ok(()),
                _ => Err(fault(text, at, expected(next, &open))),
            };
        };
        let end = token(text, at)?;
        let wrong = || Err(fault(text, at, expected(next, &open)));
        let is_value = !matches!(byte, b'}' | b']' | b',' | b':');
        let after = if open.is_empty() {
            JsonState::Nothing
        } else {
            JsonState::CommaOrEnd
        };
        next = match (next, byte) {
            (JsonState::Value | JsonState::ValueOrEnd, b'{' | b'[') => {
                open.push(byte);
                if byte == b'{' {
                    JsonState::NameOrEnd
                } else {
                    JsonState::ValueOrEnd
                }
            }
            (JsonState::Value | JsonState::ValueOrEnd, _) if is_value => after,
            (JsonState::Name | JsonState::NameOrEnd, b'"') => JsonState::Colon,
            (JsonState::Colon, b':') => JsonState::Value,
            (JsonState::CommaOrEnd, b',') if open.last() == Some(&b'{') => JsonState::Name,
            (JsonState::CommaOrEnd, b',') => JsonState::Value,
            (JsonState::CommaOrEnd | JsonState::NameOrEnd, b'}') if open.last() == Some(&b'{') => {
                closed(&mut open)
            }
            (JsonState::CommaOrEnd | JsonState::ValueOrEnd, b']') if open.last() == Some(&b'[') => {
                closed(&mut open)
            }
            _ => return wrong(),
        };
        take(at, &text[at..end]);
        at = end;
    }
}

fn closed(open: &mut Vec<u8>) -> JsonState {
    open.pop();
    if open.is_empty() {
        JsonState::Nothing
    } else {
        JsonState::CommaOrEnd
    }
}

const fn expected(next: JsonState, open: &[u8]) -> &'static str {
    match next {
        JsonState::Value => "expected a value",
        JsonState::ValueOrEnd => "expected a value or ]",
        JsonState::Name => "expected a quoted name",
        JsonState::NameOrEnd => "expected a quoted name or }",
        JsonState::Colon => "expected a colon",
        JsonState::CommaOrEnd => match open {
            [.., b'{'] => "expected a comma or }",
            _ => "expected a comma or ]",
        },
        JsonState::Nothing => "unexpected text after the value",
    }
}

/// Returns where the token that begins at `start` ends.
fn token(text: &str, start: usize) -> Result<usize, JsonError> {
    let rest = &text[start..];
    match rest.as_bytes()[0] {
        b'{' | b'}' | b'[' | b']' | b',' | b':' => Ok(start + 1),
        b'"' => string(text, start),
        b'-' | b'0'..=b'9' => number(text, start),
        _ => {
            let words = ["true", "false", "null"];
            let word = words.into_iter().find(|word| rest.starts_with(word));
            let end = word.map(|word| start + word.len());
            end.filter(|end| !text[*end..].starts_with(|c: char| c.is_alphanumeric()))
                .ok_or_else(|| fault(text, start, "not a valid JSON value"))
        }
    }
}

fn string(text: &str, start: usize) -> Result<usize, JsonError> {
    let bytes = text.as_bytes();
    let mut at = start + 1;
    loop {
        match bytes.get(at) {
            None => return Err(fault(text, start, "unterminated string")),
            Some(b'"') => return Ok(at + 1),
            Some(b'\\') => {
                let hex = |from: usize| {
                    bytes
                        .get(from..from + 4)
                        .is_some_and(|four| four.iter().all(u8::is_ascii_hexdigit))
                };
                at += match bytes.get(at + 1) {
                    Some(b'"' | b'\\' | b'/' | b'b' | b'f' | b'n' | b'r' | b't') => 2,
                    Some(b'u') if hex(at + 2) => 6,
                    _ => return Err(fault(text, at, "invalid escape sequence")),
                };
            }
            Some(0..=0x1f) => {
                return Err(fault(
                    text,
                    at,
                    "unescaped line break or control character in a string",
                ));
            }
            Some(_) => at += 1,
        }
    }
}

fn number(text: &str, start: usize) -> Result<usize, JsonError> {
    let bytes = text.as_bytes();
    let digits = |from: usize| {
        from + bytes[from.min(bytes.len())..]
            .iter()
            .take_while(|b| b.is_ascii_digit())
            .count()
    };
    let wrong = |at| Err(fault(text, at, "invalid number"));
    let first = start + usize::from(bytes[start] == b'-');
    let mut at = digits(first);
    if at == first || (bytes[first] == b'0' && at > first + 1) {
        return wrong(start);
    }
    if bytes.get(at) == Some(&b'.') {
        let end = digits(at + 1);
        if end == at + 1 {
            return wrong(start);
        }
        at = end;
    }
    if let Some(b'e' | b'E') = bytes.get(at) {
        let from = at + 1 + usize::from(matches!(bytes.get(at + 1), Some(b'+' | b'-')));
        let end = digits(from);
        if end == from {
            return wrong(start);
        }
        at = end;
    }
    match bytes.get(at) {
        Some(byte) if byte.is_ascii_alphanumeric() || *byte == b'.' => wrong(start),
        _ => Ok(at),
    }
}

fn fault(text: &str, at: usize, what: &'static str) -> JsonError {
    let (line, column) = position(text, at);
    JsonError { line, column, what }
}

/// Returns the line and the column of a byte.
pub(super) fn position(text: &str, at: usize) -> (usize, usize) {
    let before = text.get(..at).unwrap_or(text);
    let last = before.rfind('\n').map_or(0, |end| end + 1);
    (
        before.matches('\n').count() + 1,
        before[last..].chars().count() + 1,
    )
}

#[cfg(test)]
mod tests {
    use super::{super::diff::tests::DiffRng, *};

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
            let mut random = DiffRng(seed);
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
