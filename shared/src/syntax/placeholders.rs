//! Fills in the placeholders that a program or a build replaces before it parses a file.
//!
//! `{{ … }}` is not among them. Ansible replaces it only after parsing, and Helm's actions can stand
//! for any part of a file.

use std::collections::BTreeMap;
use std::iter;

/// Returns the text with a number in place of each placeholder, or `None` if it has none. Digits are
/// valid as a value and within a string in every format. Only equal placeholders get equal numbers,
/// because they may be names. A number is as long as its placeholder if it fits, so faults keep their position.
pub(super) fn filled(text: &str) -> Option<String> {
    let (mut filled, mut rest) = (String::with_capacity(text.len()), text);
    let mut numbers: BTreeMap<&str, usize> = BTreeMap::new();
    while let Some(start) = rest.find(['$', '@', '<']) {
        filled.push_str(&rest[..start]);
        rest = &rest[start..];
        let Some(length) = placeholder_length(rest) else {
            filled.push_str(&rest[..1]);
            rest = &rest[1..];
            continue;
        };
        let placeholder = &rest[..length];
        let mut letters = placeholder.chars().peekable();
        // A statement of Ruby leaves no text.
        let is_statement = rest.starts_with("<%") && !rest.starts_with("<%=");
        if !is_statement {
            let width = iter::from_fn(|| letters.next_if(|it| *it != '\n')).count() - 1;
            let unused = numbers.len();
            let number = *numbers.entry(placeholder).or_insert(unused);
            let digits = format!("1{number:0width$}");
            filled.push_str(&digits);
        }
        filled.extend(letters.map(|it| if it == '\n' { it } else { ' ' }));
        rest = &rest[length..];
    }
    filled.push_str(rest);
    (filled != text).then_some(filled)
}

/// Limits the search for a placeholder's end, so that many open ones take no quadratic time.
const PLACEHOLDER_BYTES: usize = 1_024;

/// Returns the length of the `${NAME:default}`, `$(NAME)`, `$NAME`, `@name@` or `<% … %>` that `text`
/// starts with.
fn placeholder_length(text: &str) -> Option<usize> {
    let text = &text[..text.floor_char_boundary(PLACEHOLDER_BYTES)];
    let name_end = |signs: &str| {
        let is_in_name = |it: &u8| it.is_ascii_alphanumeric() || signs.as_bytes().contains(it);
        1 + text.bytes().skip(1).take_while(is_in_name).count()
    };
    match text.as_bytes() {
        [b'$', b'{', ..] => enclosed_length(text, b'{', b'}'),
        [b'$', b'(', ..] => enclosed_length(text, b'(', b')'),
        [b'$', b'A'..=b'Z', ..] => Some(name_end("_")),
        [b'@', b'a'..=b'z' | b'A'..=b'Z', ..] => {
            let end = name_end("_.-");
            text[end..].starts_with('@').then_some(end + 1)
        }
        [b'<', b'%', ..] => text.find("%>").map(|end| end + 2),
        _ => None,
    }
}

/// A placeholder ends within its line and its string, so that it cannot hide another fault.
fn enclosed_length(text: &str, open: u8, close: u8) -> Option<usize> {
    let mut depth = 0_usize;
    for (at, byte) in text.bytes().enumerate() {
        if matches!(byte, b'\n' | b'"') {
            break;
        }
        if byte == close && depth == 1 {
            return Some(at + 1);
        }
        depth = depth + usize::from(byte == open) - usize::from(byte == close);
    }
    None
}
