//! Line endings. A browser's text field has only `\n`, so a save puts the original ones back.

use super::diff::{blocks, lines};

/// Normalises line endings to `\n` for a text field.
#[must_use]
pub fn shown(text: &str) -> String {
    text.replace("\r\n", "\n").replace('\r', "\n")
}

/// Returns the ending of each line that has one.
fn endings(text: &str) -> Vec<&'static str> {
    let mut found = Vec::new();
    let mut bytes = text.bytes().peekable();
    while let Some(byte) = bytes.next() {
        match byte {
            b'\r' if bytes.next_if_eq(&b'\n').is_some() => found.push("\r\n"),
            b'\r' => found.push("\r"),
            b'\n' => found.push("\n"),
            _ => {}
        }
    }
    found
}

/// Counts the bytes that two lines share at their start and at their end.
fn likeness(one: &str, other: &str) -> usize {
    let is_same = |(one, other): &(u8, u8)| one == other;
    let from_end = one.bytes().rev().zip(other.bytes().rev());
    one.bytes().zip(other.bytes()).take_while(is_same).count()
        + from_end.take_while(is_same).count()
}

/// Returns for each new line the index of the old line that it stems from, or else of one nearby.
fn origins(old: &[&str], new: &[&str]) -> Vec<usize> {
    /// How many old lines are candidates for an edited line.
    const MAX_CANDIDATES: usize = 50;
    let (mut found, mut next) = (Vec::new(), 0);
    for hunk in blocks(old, new) {
        found.extend(next..hunk.old.start);
        // Lines that were added or removed shift their edited neighbours.
        let added = hunk.new.len().saturating_sub(hunk.old.len());
        let removed = hunk.old.len().saturating_sub(hunk.new.len());
        for (offset, line) in new[hunk.new].iter().enumerate() {
            let first = hunk.old.start + offset.saturating_sub(added);
            let end = hunk.old.end.min(hunk.old.start + offset + removed + 1);
            let best = (first..end)
                .take(MAX_CANDIDATES)
                .max_by_key(|at| likeness(old[*at], line));
            found.push(best.unwrap_or_else(|| first.saturating_sub(1)));
        }
        next = hunk.old.end;
    }
    found.extend(next..old.len());
    found
}

/// Gives each line of a text field's text the ending that it had in `original`. A new line ends
/// like its neighbour.
#[must_use]
pub fn written(edited: &str, original: &str) -> String {
    if !original.contains('\r') {
        return edited.to_owned();
    }
    let (ends, old, new) = (endings(original), shown(original), lines(edited));
    let mut text = String::new();
    for (line, origin) in new.iter().zip(origins(&lines(&old), &new)) {
        text.push_str(line.trim_end_matches('\n'));
        if line.ends_with('\n') {
            let end = ends[origin.min(ends.len() - 1)];
            // After a lone CR, the LF of an empty line would make one ending of the two.
            let would_join = end == "\n" && text.ends_with('\r');
            text.push_str(if would_join { "\r" } else { end });
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_edit_changes_no_line_ending() {
        for wanted in [
            "A=1\r\nB=22\nC=3\r\n",
            "A=11\r\nB=22\nC=33\r\n",
            "B=2\nC=3\r\n",
            "B=22\nC=3\r\n",
            "A=11\r\nC=3\r\n",
            "A=1\r\nnew\r\nB=2\nC=3\r\n",
            "new\r\nA=11\r\nB=22\nC=3\r\n",
            "A=1\r\nB=2\nC=3\r\nD=4\r\nE",
            "",
        ] {
            assert_eq!(written(&shown(wanted), "A=1\r\nB=2\nC=3\r\n"), wanted);
        }
    }

    #[test]
    fn every_short_text_comes_back_and_every_edit_reads_as_typed() {
        let text = |number: usize| -> String {
            let piece = |at: usize| ["", "a", "\r", "\n"][(number >> (2 * at)) & 3];
            (0..4).map(piece).collect()
        };
        for original in (0..256).map(text) {
            assert_eq!(written(&shown(&original), &original), original);
            for edited in (0..256).map(text).filter(|it| !it.contains('\r')) {
                assert_eq!(shown(&written(&edited, &original)), edited, "{original:?}");
            }
        }
    }
}
