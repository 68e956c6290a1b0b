//! The indentation that a new line takes over.

/// Returns the spaces and tabs that begin the cursor's line, up to the cursor. Browsers count the
/// cursor's position in UTF-16 units.
#[must_use]
pub fn at_cursor(text: &str, cursor: usize) -> &str {
    let mut units = 0;
    let end = text.find(|letter: char| {
        units += letter.len_utf16();
        units > cursor
    });
    let before = &text[..end.unwrap_or(text.len())];
    let line = before.rsplit('\n').next().unwrap_or_default();
    &line[..line.len() - line.trim_start_matches([' ', '\t']).len()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_indentation_ends_at_the_text_or_at_the_cursor() {
        let text = "😀:\n \t b: 1\nc";
        let found = [3, 4, 6, 11, 12, 99].map(|cursor| at_cursor(text, cursor));
        assert_eq!(found, ["", "", " \t", " \t ", "", ""]);
    }
}
