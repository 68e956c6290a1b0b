//! Splits JSON and YAML into pieces for syntax colours. The text need not be valid.

use super::syntax::ValueFormat;

/// Returns the pieces of `count` lines of a text, after the first `skipped`. Each has its class:
/// `name`, `string`, `literal`, `comment`, or none.
#[must_use]
pub fn coloured_lines(
    format: ValueFormat,
    text: &str,
    skipped: usize,
    count: usize,
) -> Vec<(&'static str, &str)> {
    let (mut found, mut yaml) = (Vec::new(), YamlColours::default());
    for (at, line) in text
        .split_inclusive('\n')
        .enumerate()
        .take(skipped.saturating_add(count))
    {
        match format {
            // A line of YAML can continue a string that began above.
            ValueFormat::Yaml => yaml.add_line(line, &mut found),
            ValueFormat::Json if at >= skipped => found.append(&mut pieces(line)),
            ValueFormat::Json => {}
            ValueFormat::Toml => found.push(("", line)),
        }
        if at < skipped {
            found.clear();
        }
    }
    found
}

/// What the earlier lines of YAML have left open.
#[derive(Default)]
struct YamlColours {
    /// The column of the last key or dash. Only lines that are indented more continue its value.
    parent: usize,
    /// The first character of an open string: a quote, or `|` for a block.
    string: Option<u8>,
    brackets: usize,
}

impl YamlColours {
    fn add_line<'a>(&mut self, line: &'a str, found: &mut Vec<(&'static str, &'a str)>) {
        let content = line.trim_ascii_start();
        let indent = line.len() - content.len();
        if !content.is_empty() && indent <= self.parent {
            self.string = None;
        }
        if indent == 0 && content.starts_with(char::is_alphanumeric) {
            self.brackets = 0;
        }
        let mut at = 0;
        while at < line.len() {
            let (class, length) = self.piece(&line[at..], at);
            found.push((class, &line[at..at + length]));
            at += length;
        }
    }

    /// Returns the class and the length of the first piece of the rest of a line.
    fn piece(&mut self, rest: &str, column: usize) -> (&'static str, usize) {
        let bytes = rest.as_bytes();
        let ends_word = |at: usize| bytes.get(at).is_none_or(u8::is_ascii_whitespace);
        let is_flow = self.brackets > 0;
        let ends_flow = |at: usize| is_flow && b",[]{}".contains(&bytes[at]);
        let word = || {
            (1..bytes.len())
                .find(|at| ends_word(*at) || ends_flow(*at))
                .unwrap_or(bytes.len())
        };
        let (class, length) = match (self.string, bytes[0]) {
            (Some(b'|'), _) => return ("string", bytes.len()),
            (Some(quote), _) => return ("string", self.quoted(quote, bytes, 0)),
            (_, quote @ (b'"' | b'\'')) => ("string", self.quoted(quote, bytes, 1)),
            _ if ends_word(0) => return ("", rest.len() - rest.trim_ascii_start().len()),
            _ if column == 0 && rest.starts_with('\u{feff}') => return ("", 3),
            (_, b'#') => return ("comment", bytes.len()),
            (_, b'&' | b'*' | b'!') => return ("literal", word()),
            (_, b'|' | b'>') if !is_flow => {
                self.string = Some(b'|');
                return ("", bytes.len());
            }
            (_, b'-' | b'.') if column == 0 && matches!(&rest[..word()], "---" | "...") => {
                return ("", 3);
            }
            (_, b'-' | b'?') if ends_word(1) => {
                self.parent = column;
                return ("", 1);
            }
            (_, sign @ (b'[' | b'{' | b']' | b'}' | b',' | b':'))
                if sign != b':' || is_flow || ends_word(1) =>
            {
                self.brackets += usize::from(matches!(sign, b'[' | b'{'));
                self.brackets -= usize::from(is_flow && matches!(sign, b']' | b'}'));
                return ("", 1);
            }
            _ => {
                let ends_plain = |at: &usize| match bytes[*at] {
                    b':' => ends_word(at + 1),
                    b'#' => ends_word(at - 1),
                    _ => ends_flow(*at),
                };
                let plain = rest[..(1..bytes.len()).find(ends_plain).unwrap_or(bytes.len())]
                    .trim_ascii_end();
                (
                    if is_yaml_literal(plain) {
                        "literal"
                    } else {
                        "string"
                    },
                    plain.len(),
                )
            }
        };
        if !rest[length..].trim_ascii_start().starts_with(':') {
            return (class, length);
        }
        if !is_flow {
            self.parent = column;
        }
        ("name", length)
    }

    /// Returns where a quoted string ends in this line, and notes if it stays open.
    fn quoted(&mut self, quote: u8, bytes: &[u8], mut at: usize) -> usize {
        self.string = None;
        while let Some(&byte) = bytes.get(at) {
            if byte == quote {
                return at + 1;
            }
            at += if byte == b'\\' && quote == b'"' { 2 } else { 1 };
        }
        self.string = Some(quote);
        bytes.len()
    }
}

fn is_yaml_literal(text: &str) -> bool {
    let digits = text
        .strip_prefix(['-', '+'])
        .unwrap_or(text)
        .replacen('.', "", 1);
    let mut words = "true false null ~".split(' ');
    (!digits.is_empty() && digits.bytes().all(|it| it.is_ascii_digit()))
        || words.any(|it| text.eq_ignore_ascii_case(it))
}

/// Returns the pieces of JSON.
fn pieces(text: &str) -> Vec<(&'static str, &str)> {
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
    use conclave_test_support::Random;

    use super::*;

    /// Writes each coloured piece as the first letter of its class, with the text in brackets.
    fn yaml(text: &str, skipped: usize) -> String {
        let piece = |(class, text): (&str, &str)| match class {
            "" => text.to_owned(),
            _ => format!("{}({})", &class[..1], text.trim()),
        };
        coloured_lines(ValueFormat::Yaml, text, skipped, 9)
            .into_iter()
            .map(piece)
            .collect()
    }

    #[test]
    fn yaml_has_names_strings_literals_and_comments() {
        for (text, expected) in [
            ("---\na b: -1.5  # c", "---\nn(a b): l(-1.5)  c(# c)"),
            ("- a: http://b:1/#c, d", "- n(a): s(http://b:1/#c, d)"),
            ("'a': \"b\\\" # c\"", "n('a'): s(\"b\\\" # c\")"),
            (
                "a: &b {c: [true, it's], d: *e}",
                "n(a): l(&b) {n(c): [l(true), s(it's)], n(d): l(*e)}",
            ),
            (
                "- a: |\n    b: 1\n  c: 1.2.3",
                "- n(a): |\ns(b: 1)  n(c): s(1.2.3)",
            ),
            (
                "a: \"b\n  c: d\"\ne: 'open\nf: ~",
                "n(a): s(\"b)s(c: d\")\nn(e): s('open)n(f): l(~)",
            ),
        ] {
            assert_eq!(yaml(text, 0), expected);
        }
        assert_eq!(yaml("a: >\n\n  # b\nc:", 2), "s(# b)n(c):");
    }

    #[test]
    fn the_pieces_of_any_yaml_are_the_whole_text() {
        let parts: Vec<char> = "aé1 \t\r\n\n:-.#'\"\\|[]{},&\u{feff}".chars().collect();
        for seed in 1..5_000 {
            let mut random = Random::new(seed);
            let text: String = (0..12).map(|_| parts[random.below(parts.len())]).collect();
            let found = coloured_lines(ValueFormat::Yaml, &text, 0, usize::MAX);
            assert_eq!(found.iter().map(|it| it.1).collect::<String>(), text);
        }
    }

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
