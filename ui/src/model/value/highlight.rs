//! Splits JSON text into pieces for syntax colours. The text need not be valid.

/// Returns the pieces of `text`, each with its class: `name`, `string`, `literal`, or none.
#[must_use]
pub fn pieces(text: &str) -> Vec<(&'static str, &str)> {
    let is_literal = |letter: char| letter.is_ascii_alphanumeric() || "+-.".contains(letter);
    let mut found = Vec::new();
    let mut rest = text;
    while let Some(first) = rest.chars().next() {
        let (class, end) = if first == '"' {
            let end = string_end(rest);
            let is_name = rest[end..].trim_start().starts_with(':');
            (if is_name { "name" } else { "string" }, Some(end))
        } else if is_literal(first) {
            ("literal", rest.find(|letter| !is_literal(letter)))
        } else {
            ("", rest.find(|letter| letter == '"' || is_literal(letter)))
        };
        let (piece, after) = rest.split_at(end.unwrap_or(rest.len()));
        found.push((class, piece));
        rest = after;
    }
    found
}

/// Returns the length of the string that `text` begins with. An open string ends with its line.
fn string_end(text: &str) -> usize {
    let mut is_escaped = false;
    for (at, byte) in text.bytes().enumerate().skip(1) {
        match byte {
            b'\n' => return at,
            b'"' if !is_escaped => return at + 1,
            _ => is_escaped = byte == b'\\' && !is_escaped,
        }
    }
    text.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pieces_are_the_whole_text() {
        let text = "{\"a\\\"\": [-1.5, \"ü\\\\\"], \"open\né";
        let found = pieces(text);
        assert_eq!(found.iter().map(|it| it.1).collect::<String>(), text);
        let classes: Vec<_> = found
            .iter()
            .map(|it| it.0)
            .filter(|it| !it.is_empty())
            .collect();
        assert_eq!(classes, ["name", "literal", "string", "string"]);
    }
}
