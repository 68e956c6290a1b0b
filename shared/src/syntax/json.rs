//! Reads JSON as tokens that stay as they are written.

use std::ops::Range;

use jsonc_parser::tokens::Token;
use jsonc_parser::{Scanner, ScannerOptions};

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

/// Returns whether the whole text is a JSON object or array.
#[must_use]
pub fn is_document(text: &str) -> bool {
    text.trim_start().starts_with(['{', '[']) && check(text).is_ok()
}

/// Replaces comments and trailing commas with spaces, so that errors keep their position. Also returns
/// the offset at which that has ended: the text's end, or the start of something that is no token.
#[must_use]
pub fn without_comments(text: &str) -> (String, usize) {
    let mut plain = text.as_bytes().to_vec();
    let mut erase = |range: Range<usize>| {
        for line in plain[range].split_mut(|byte| *byte == b'\n') {
            line.fill(b' ');
        }
    };
    let mut scanner = Scanner::new(text, &ScannerOptions::default());
    let (mut is_after_value, mut comma) = (false, None);
    while let Ok(Some(token)) = scanner.scan() {
        let range = scanner.token_start()..scanner.token_end();
        match (&token, &comma) {
            (Token::CommentLine(_) | Token::CommentBlock(_), _) => {
                erase(range);
                continue;
            }
            (Token::CloseBrace | Token::CloseBracket, Some(comma)) => erase(Range::clone(comma)),
            _ => {}
        }
        comma = (token == Token::Comma && is_after_value).then_some(range);
        is_after_value = !matches!(
            token,
            Token::OpenBrace | Token::OpenBracket | Token::Comma | Token::Colon
        );
    }
    // Only whole characters were erased.
    let plain = String::from_utf8(plain).unwrap_or_default();
    (plain, scanner.token_start())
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
///
/// # Errors
///
/// The first syntax error.
pub fn read(text: &str, take: &mut dyn FnMut(usize, &str)) -> Result<(), JsonError> {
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

/// Returns an error at a byte of the text.
#[must_use]
pub fn fault(text: &str, at: usize, what: &'static str) -> JsonError {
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
