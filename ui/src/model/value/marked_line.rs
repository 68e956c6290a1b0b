//! The line on which a fault is shown.

use super::syntax::SyntaxFault;

/// A longer line gets no underline and no message beside it, bytes.
const MAX_LINE_BYTES: usize = 1_000;

/// A fault, and the text of its line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MarkedLine {
    pub fault: SyntaxFault,
    /// The text before the faulty word, that word, and the rest. `None` for a very long line.
    pub parts: Option<[String; 3]>,
}

impl MarkedLine {
    #[must_use]
    pub fn of(text: &str, mut fault: SyntaxFault) -> Self {
        // A parser may report the end of the text as a line after the last one.
        let last = text.split('\n').take(fault.line).enumerate().last();
        let (index, line) = last.unwrap_or_default();
        let column = if index + 1 == fault.line {
            fault.column
        } else {
            usize::MAX
        };
        fault.line = index + 1;
        let parts = (line.len() <= MAX_LINE_BYTES).then(|| split(line, column));
        Self { fault, parts }
    }
}

fn split(line: &str, column: usize) -> [String; 3] {
    let start = line.char_indices().nth(column.saturating_sub(1));
    let (before, rest) = line.split_at(start.map_or(line.len(), |(at, _)| at));
    let ends_word = |(at, letter): &(usize, char)| *at > 0 && matches!(letter, ' ' | ':' | ',');
    let end = rest.char_indices().find(ends_word);
    let (word, after) = rest.split_at(end.map_or(rest.len(), |(at, _)| at));
    [before, word, after].map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn marked(text: &str, line: usize, column: usize) -> (usize, Option<String>) {
        let message = String::new();
        let marked = MarkedLine::of(
            text,
            SyntaxFault {
                line,
                column,
                message,
            },
        );
        (marked.fault.line, marked.parts.map(|it| it.join("|")))
    }

    #[test]
    fn the_word_at_the_fault_is_set_apart() {
        assert_eq!(
            marked("a: 1\nserver: 2", 2, 1),
            (2, Some("|server|: 2".into()))
        );
        assert_eq!(marked("é: ü, x", 1, 4), (1, Some("é: |ü|, x".into())));
        assert_eq!(marked("[1,,", 1, 4), (1, Some("[1,|,|".into())));
    }

    #[test]
    fn a_fault_after_the_end_stands_on_the_last_line() {
        assert_eq!(marked("a: [1", 2, 1), (1, Some("a: [1||".into())));
        assert_eq!(marked(&"x".repeat(MAX_LINE_BYTES + 1), 1, 1), (1, None));
    }
}
