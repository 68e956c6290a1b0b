//! Indentation while typing: what Enter, Tab and Shift+Tab insert or remove.
//!
//! Positions are in UTF-16 units, as browsers count them.

use std::ops::Range;

/// One level of indentation. It is never a tab character, which YAML forbids.
const LEVEL: &str = "  ";

/// A replacement in a text field.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IndentEdit {
    pub replaced: Range<usize>,
    pub text: String,
    /// The selection afterwards.
    pub selected: Range<usize>,
}

/// Returns whether Tab indents this text. In a single line, it moves the focus.
#[must_use]
pub fn takes_tab(text: &str) -> bool {
    text.contains('\n')
}

/// Says how to leave a field in which Tab indents; empty for any other field.
#[must_use]
pub fn hint(text: &str) -> &'static str {
    if takes_tab(text) {
        "Tab indents. Esc and then Tab leaves."
    } else {
        ""
    }
}

/// Inserts a level at the cursor, or before each selected line. `None` if nothing changes.
#[must_use]
pub fn indent(text: &str, selection: Range<usize>) -> Option<IndentEdit> {
    if selection.is_empty() {
        let cursor = selection.start + LEVEL.len();
        return Some(IndentEdit {
            replaced: selection,
            text: LEVEL.to_owned(),
            selected: cursor..cursor,
        });
    }
    change_lines(text, selection, |line| match line {
        "\n" => line.to_owned(),
        _ => format!("{LEVEL}{line}"),
    })
}

/// Removes a level from the cursor's line, or from each selected line. `None` if nothing changes.
#[must_use]
pub fn outdent(text: &str, selection: Range<usize>) -> Option<IndentEdit> {
    change_lines(text, selection, |line| {
        let rest = line.strip_prefix(LEVEL);
        let rest = rest.or_else(|| line.strip_prefix([' ', '\t']));
        rest.unwrap_or(line).to_owned()
    })
}

fn change_lines(
    text: &str,
    selection: Range<usize>,
    change: fn(&str) -> String,
) -> Option<IndentEdit> {
    let (from, to) = (offset(text, selection.start), offset(text, selection.end));
    // A selection that ends at the start of a line does not include that line.
    let last = to - usize::from(text[from..to].ends_with('\n'));
    let start = text[..from].rfind('\n').map_or(0, |at| at + 1);
    let end = text[last..].find('\n').map_or(text.len(), |at| last + at);
    let old = &text[start..end];
    let new: String = old.split_inclusive('\n').map(change).collect();
    if new == old {
        return None;
    }
    let first = units(&text[..start]);
    let selected = if selection.is_empty() {
        let moved = (selection.start + units(&new)).saturating_sub(units(old));
        moved.max(first)..moved.max(first)
    } else {
        first..first + units(&new)
    };
    Some(IndentEdit {
        replaced: first..first + units(old),
        text: new,
        selected,
    })
}

fn units(text: &str) -> usize {
    text.encode_utf16().count()
}

/// Converts a position to an offset in bytes.
fn offset(text: &str, position: usize) -> usize {
    let mut passed = 0;
    let found = text.find(|letter: char| {
        passed += letter.len_utf16();
        passed > position
    });
    found.unwrap_or(text.len())
}

/// Returns the spaces and tabs that begin the cursor's line, up to the cursor.
#[must_use]
pub fn at_cursor(text: &str, cursor: usize) -> &str {
    let before = &text[..offset(text, cursor)];
    let line = before.rsplit('\n').next().unwrap_or_default();
    &line[..line.len() - line.trim_start_matches([' ', '\t']).len()]
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Applies an edit to a text whose selection is between `[` and `]`, and marks the new selection.
    fn after(edit: fn(&str, Range<usize>) -> Option<IndentEdit>, marked: &str) -> String {
        let position = |mark: char| units(&marked[..marked.find(mark).unwrap()]);
        let mut text = marked.replace(['[', ']'], "");
        let Some(edit) = edit(&text, position('[')..position(']') - 1) else {
            return "unchanged".to_owned();
        };
        let replaced = offset(&text, edit.replaced.start)..offset(&text, edit.replaced.end);
        text.replace_range(replaced, &edit.text);
        text.insert(offset(&text, edit.selected.end), ']');
        text.insert(offset(&text, edit.selected.start), '[');
        text
    }

    #[test]
    fn tab_inserts_spaces_and_never_replaces_a_selection() {
        assert_eq!(after(indent, "😀:\n\t[]b"), "😀:\n\t  []b");
        assert_eq!(after(indent, "😀\na[b]c\nd"), "😀\n[  abc]\nd");
        assert_eq!(after(indent, "a[a\n\nb\n]c"), "[  aa\n\n  b]\nc");
        assert_eq!(after(indent, "a\n[\n]b"), "unchanged");
    }

    #[test]
    fn shift_tab_removes_one_level_and_only_blanks() {
        assert_eq!(after(outdent, "😀\n    b[]c"), "😀\n  b[]c");
        assert_eq!(after(outdent, "a\n []  b"), "a\n[] b");
        assert_eq!(after(outdent, "a\n  []"), "a\n[]");
        assert_eq!(after(outdent, "[ a\n\t\tb\nc]"), "[a\n\tb\nc]");
        assert_eq!(after(outdent, "  a\n[]b"), "unchanged");
    }

    #[test]
    fn the_indentation_ends_at_the_text_or_at_the_cursor() {
        let text = "😀:\n \t b: 1\nc";
        let found = [3, 4, 6, 11, 12, 99].map(|cursor| at_cursor(text, cursor));
        assert_eq!(found, ["", "", " \t", " \t ", "", ""]);
    }
}
