//! Makes characters visible that would let two names or values look the same.

use super::text::grouped;

/// Returns true for a character that is drawn as nothing, or like a space without being one.
fn is_hidden(letter: char, before: Option<char>) -> bool {
    match letter as u32 {
        0x20 => false,
        // These two change the look of an emoji.
        0x200d | 0xfe0f => {
            !matches!(before.map_or(0, u32::from), 0x2190..=0x2bff | 0xfe0f | 0x1f000..=0x1faff)
        }
        // Unicode's default ignorable code points, and the blank Braille pattern.
        0xad | 0x34f | 0x61c | 0x115f | 0x1160 | 0x17b4 | 0x17b5 | 0x180b..=0x180f => true,
        0x200b..=0x200f | 0x202a..=0x202e | 0x2060..=0x206f | 0x2800 | 0x3164 => true,
        0xfe00..=0xfe0e | 0xfeff | 0xffa0 | 0xfff0..=0xfffc => true,
        0x1bca0..=0x1bca3 | 0x1d173..=0x1d17a | 0xe0000..=0xe0fff => true,
        _ => letter.is_control() || letter.is_whitespace(),
    }
}

fn code(letter: char) -> String {
    match letter {
        '\t' => "tab".to_owned(),
        '\n' => "LF".to_owned(),
        '\r' => "CR".to_owned(),
        _ => format!("U+{:04X}", letter as u32),
    }
}

/// Returns a name, or one line of a value, for display. Only a single space between two words
/// stays a space.
#[must_use]
pub fn visible(text: &str) -> String {
    let is_edge = |beside: Option<char>| matches!(beside, None | Some(' ' | '/'));
    let (mut shown, mut before, mut letters) = (String::new(), None, text.chars());
    while let Some(letter) = letters.next() {
        if is_hidden(letter, before) {
            shown += &format!("‹{}›", code(letter));
        } else if letter == ' ' && (is_edge(before) || is_edge(letters.clone().next())) {
            shown.push('␣');
        } else {
            shown.push(letter);
        }
        before = Some(letter);
    }
    shown
}

/// Names the first character of a line that an editor does not show. Indentation can be seen.
fn first_hidden(line: &str, is_only_line: bool) -> Option<String> {
    let mut before = None;
    for letter in line.chars() {
        if letter != '\t' && is_hidden(letter, before) {
            return Some(code(letter) + " in");
        }
        before = Some(letter);
    }
    let what = match before? {
        ' ' => "a space at the end of",
        '\t' => "a tab at the end of",
        _ if is_only_line && line.starts_with(' ') => "a space at the start of",
        _ => return None,
    };
    Some(what.to_owned())
}

/// Says where a value has characters that an editor does not show; empty if it has none.
#[must_use]
pub fn note(text: &str) -> String {
    const MAX_NAMED_CHARS: usize = 3;
    let is_one_line = text.lines().nth(1).is_none();
    let mut found = Vec::new();
    for (line, number) in text.lines().zip(1..) {
        let Some(what) = first_hidden(line, is_one_line) else {
            continue;
        };
        if found.len() == MAX_NAMED_CHARS {
            found.push("and more".to_owned());
            break;
        }
        found.push(format!("{what} line {}", grouped(number)));
    }
    if is_one_line && text.ends_with('\n') {
        found.push("a line break at the end".to_owned());
    }
    if found.is_empty() {
        return String::new();
    }
    format!("Invisible characters: {}.", found.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_that_differ_look_different() {
        for (name, shown) in [
            (" db ", "␣db␣"),
            ("a /b  c", "a␣/b␣␣c"),
            ("db\u{200b}", "db‹U+200B›"),
            ("d\u{200d}b", "d‹U+200D›b"),
            ("a\u{a0}b\u{202e}", "a‹U+00A0›b‹U+202E›"),
        ] {
            assert_eq!(visible(name), shown);
        }
        for plain in ["", "my key", "ключ/é", "❤\u{fe0f}"] {
            assert_eq!(visible(plain), plain);
        }
    }

    #[test]
    fn a_note_names_the_first_lines_with_invisible_characters() {
        for (value, what) in [
            ("8080 ", "a space at the end of line 1"),
            (" 8080", "a space at the start of line 1"),
            ("8080\n", "a line break at the end"),
            ("a\r\n8\u{200b}0", "U+200B in line 2"),
        ] {
            assert_eq!(note(value), format!("Invisible characters: {what}."));
        }
        assert!(note(&"a \n".repeat(9)).ends_with("line 3, and more."));
        assert_eq!(note("a:\r\n  b: 1\n\tc\n"), "");
    }
}
