//! How two texts differ, by lines and, within a changed line, by words.

use std::ops::Range;

use imara_diff::{Algorithm, Diff, InternedInput};

/// Longest line whose words are compared, bytes.
const MAX_WORD_DIFF_BYTES: usize = 2_000;
/// Equal bytes that are shown on each side of the change in a longer line.
const CONTEXT_BYTES: usize = 60;

/// One difference: range `old` of the old sequence was replaced by range `new` of the new one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hunk {
    pub old: Range<usize>,
    pub new: Range<usize>,
}

/// Splits text into lines, keeping the line endings.
#[must_use]
pub fn lines(text: &str) -> Vec<&str> {
    text.split_inclusive('\n').collect()
}

/// Diffs two sequences of lines or words. The hunks are in order and never adjacent.
#[must_use]
pub fn blocks(old: &[&str], new: &[&str]) -> Vec<Hunk> {
    let mut input = InternedInput::default();
    input.update_before(old.iter().copied());
    input.update_after(new.iter().copied());
    let range = |range: Range<u32>| range.start as usize..range.end as usize;
    let diff = Diff::compute(Algorithm::Myers, &input);
    let hunks = diff.hunks().map(|hunk| Hunk {
        old: range(hunk.before),
        new: range(hunk.after),
    });
    hunks.collect()
}

/// A piece of a line, marked as changed or unchanged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Token {
    pub text: String,
    pub is_changed: bool,
}

/// Marks the words that differ between an old and a new line. Lines with too little in common are
/// each returned as one unmarked token.
#[must_use]
pub fn words(old: &str, new: &str) -> (Vec<Token>, Vec<Token>) {
    let whole = |text: &str| {
        vec![Token {
            text: text.to_owned(),
            is_changed: false,
        }]
    };
    if old.len().max(new.len()) > MAX_WORD_DIFF_BYTES {
        return (whole(old), whole(new));
    }
    let (old_words, new_words) = (split(old), split(new));
    let blocks = blocks(&old_words, &new_words);
    let length = |words: &[&str]| {
        words
            .iter()
            .map(|word| word.trim_end_matches('\n').len())
            .sum::<usize>()
    };
    let changed: usize = blocks
        .iter()
        .map(|block| length(&old_words[block.old.clone()]) + length(&new_words[block.new.clone()]))
        .sum();
    if changed * 3 > (length(&old_words) + length(&new_words)) * 2 {
        return (whole(old), whole(new));
    }
    (
        marked(&old_words, blocks.iter().map(|block| block.old.clone())),
        marked(&new_words, blocks.iter().map(|block| block.new.clone())),
    )
}

fn marked(words: &[&str], changed: impl Iterator<Item = Range<usize>>) -> Vec<Token> {
    let mut pieces = Vec::new();
    let mut add = |range: Range<usize>, is_changed| {
        if !range.is_empty() {
            let text = words[range].concat();
            pieces.push(Token { text, is_changed });
        }
    };
    let mut at = 0;
    for range in changed {
        add(at..range.start, false);
        at = range.end;
        add(range, true);
    }
    add(at..words.len(), false);
    pieces
}

/// Splits a line into words, runs of whitespace, and single symbols.
fn split(line: &str) -> Vec<&str> {
    let kind = |c: char| match c {
        c if c.is_alphanumeric() || c == '_' => 1,
        c if c.is_whitespace() => 2,
        _ => 0,
    };
    let mut words = Vec::new();
    let mut start = 0;
    let mut last = None;
    for (at, c) in line.char_indices() {
        let now = kind(c);
        if at > start && (now == 0 || last != Some(now)) {
            words.push(&line[start..at]);
            start = at;
        }
        last = Some(now);
    }
    if start < line.len() {
        words.push(&line[start..]);
    }
    words
}

/// The kind of a diff row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DiffOp {
    Same,
    /// In the old text only.
    Old,
    /// In the new text only.
    New,
    /// This many equal lines are left out here.
    Skipped(usize),
}

/// One row of a rendered diff. Line numbers start at 1.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DiffRow {
    pub kind: DiffOp,
    pub old: Option<usize>,
    pub new: Option<usize>,
    pub pieces: Vec<Token>,
}

/// Builds the rows of a diff, with `context` unchanged lines around each hunk.
#[must_use]
pub fn rows(old: &str, new: &str, context: usize) -> Vec<DiffRow> {
    let (old, new) = (lines(old), lines(new));
    let mut rows = Vec::new();
    let mut at = (0, 0);
    for block in blocks(&old, &new) {
        same(&mut rows, &old, at, block.old.start, context);
        let paired = block.old.len().min(block.new.len());
        let pairs: Vec<_> = (0..paired)
            .map(|line| changed_parts(old[block.old.start + line], new[block.new.start + line]))
            .collect();
        let row = |kind, number: usize, pieces| DiffRow {
            kind,
            old: (kind == DiffOp::Old).then_some(number + 1),
            new: (kind == DiffOp::New).then_some(number + 1),
            pieces,
        };
        for (line, number) in block.old.clone().enumerate() {
            let pieces = pairs.get(line).map(|(old, _)| old.clone());
            rows.push(row(
                DiffOp::Old,
                number,
                pieces.unwrap_or_else(|| plain(old[number])),
            ));
        }
        for (line, number) in block.new.clone().enumerate() {
            let pieces = pairs.get(line).map(|(_, new)| new.clone());
            rows.push(row(
                DiffOp::New,
                number,
                pieces.unwrap_or_else(|| plain(new[number])),
            ));
        }
        at = (block.old.end, block.new.end);
    }
    same(&mut rows, &old, at, old.len(), context);
    rows
}

/// As [`words`], but cuts the equal start and end off long lines, which would hide the change.
fn changed_parts(old: &str, new: &str) -> (Vec<Token>, Vec<Token>) {
    if old.len().max(new.len()) <= MAX_WORD_DIFF_BYTES {
        return words(old, new);
    }
    let is_equal = |(one, other): &(u8, u8)| one == other;
    let head = old.bytes().zip(new.bytes()).take_while(is_equal).count();
    let tail = old
        .bytes()
        .rev()
        .zip(new.bytes().rev())
        .take_while(is_equal)
        .count();
    let tail = tail.min(old.len().min(new.len()) - head);
    let cut = |line: &str| {
        let start = line.floor_char_boundary(head.saturating_sub(CONTEXT_BYTES));
        let end = line.floor_char_boundary(line.len() - tail + CONTEXT_BYTES);
        let dots = |is_cut| if is_cut { "…" } else { "" };
        [dots(start > 0), &line[start..end], dots(end < line.len())].concat()
    };
    words(&cut(old), &cut(new))
}

fn plain(line: &str) -> Vec<Token> {
    vec![Token {
        text: line.to_owned(),
        is_changed: false,
    }]
}

/// Appends the unchanged lines from `at` (old and new index) to old index `end`. Lines more than
/// `context` away from a hunk are collapsed.
fn same(rows: &mut Vec<DiffRow>, old: &[&str], at: (usize, usize), end: usize, context: usize) {
    let head = if at == (0, 0) {
        at.0
    } else {
        (at.0 + context).min(end)
    };
    let tail = if end == old.len() {
        end
    } else {
        end.saturating_sub(context).max(head)
    };
    let row = |number: usize| DiffRow {
        kind: DiffOp::Same,
        old: Some(number + 1),
        new: Some(number - at.0 + at.1 + 1),
        pieces: plain(old[number]),
    };
    // Leaving out one line would save nothing.
    let skipped = tail - head;
    let head = if skipped < 2 { tail } else { head };
    rows.extend((at.0..head).map(row));
    if skipped >= 2 {
        rows.push(DiffRow {
            kind: DiffOp::Skipped(skipped),
            old: None,
            new: None,
            pieces: Vec::new(),
        });
    }
    rows.extend((tail..end).map(row));
}

#[cfg(test)]
pub(super) mod tests {
    use conclave_test_support::Random;

    use super::*;

    /// Returns up to `max_lines` short lines, sometimes followed by one without a line end.
    pub(in super::super) fn random_text(random: &mut Random, max_lines: usize) -> String {
        let count = random.below(max_lines + 1);
        let mut text: String = (0..count)
            .map(|_| format!("{}\n", ["a", "b", "cc dd", "", "e"][random.below(5)]))
            .collect();
        if random.one_in(3) {
            text.push_str("end");
        }
        text
    }

    fn applied(old: &[&str], new: &[&str], blocks: &[Hunk]) -> String {
        let mut out = String::new();
        let mut at = 0;
        for block in blocks {
            out.push_str(&old[at..block.old.start].concat());
            out.push_str(&new[block.new.clone()].concat());
            at = block.old.end;
        }
        out + &old[at..].concat()
    }

    #[test]
    fn a_long_line_is_cut_to_its_change() {
        let line = |pool| format!("{0} pool={pool} {0}", "ä ".repeat(5_000));
        let pieces = &rows(&line(10), &line(99), 3)[1].pieces;
        assert_eq!(
            (pieces[1].text.as_str(), pieces[1].is_changed),
            ("99", true)
        );
        assert!(pieces.iter().all(|it| it.text.len() < 2 * CONTEXT_BYTES));
    }

    #[test]
    fn the_blocks_turn_one_text_into_the_other() {
        for seed in 1..3_000 {
            let mut random = Random::new(seed);
            let (old, new) = (random_text(&mut random, 30), random_text(&mut random, 30));
            let (a, b) = (lines(&old), lines(&new));
            let blocks = blocks(&a, &b);
            assert_eq!(applied(&a, &b, &blocks), new, "seed {seed}");
            for pair in blocks.windows(2) {
                assert!(
                    pair[0].old.end < pair[1].old.start,
                    "seed {seed}: {blocks:?}"
                );
            }
        }
    }

    #[test]
    fn texts_with_nothing_in_common_cost_a_bounded_time() {
        let text = |word: &str| {
            (0..60_000)
                .map(|n| format!("{word}{n}\n"))
                .collect::<String>()
        };
        let (old, new) = (text("a"), text("b"));
        let (a, b) = (lines(&old), lines(&new));
        let found = blocks(&a, &b);
        assert_eq!(applied(&a, &b, &found), new);
        let changed = old.replace("a777\n", "x\n").replace("a50000\n", "");
        assert_eq!(blocks(&a, &lines(&changed)).len(), 2);
    }

    #[test]
    fn words_mark_what_differs() {
        let (old, new) = words(
            "{\"port\": 8080, \"host\": \"a\"}\n",
            "{\"port\": 8443, \"host\": \"a\"}\n",
        );
        let marked = |pieces: &[Token]| -> Vec<String> {
            let changed = pieces.iter().filter(|piece| piece.is_changed);
            changed.map(|piece| piece.text.clone()).collect()
        };
        assert_eq!(marked(&old), ["8080"]);
        assert_eq!(marked(&new), ["8443"]);
        let (old, _) = words("nothing", "at all");
        assert_eq!(marked(&old), [""; 0]);
        assert_eq!(
            split("a_1  b\u{e9}-\u{1f511}c"),
            ["a_1", "  ", "b\u{e9}", "-", "\u{1f511}", "c"]
        );
    }

    #[test]
    fn rows_show_the_blocks_and_some_lines_around_them() {
        let old: String = (1..=20).map(|n| format!("{n}\n")).collect();
        let new = old.replace("10\n", "ten\n");
        let shown: Vec<String> = rows(&old, &new, 2)
            .into_iter()
            .map(|row| match row.kind {
                DiffOp::Skipped(count) => format!("skip {count}"),
                DiffOp::Same => format!("{}={}", row.old.unwrap(), row.new.unwrap()),
                DiffOp::Old => format!("-{}", row.old.unwrap()),
                DiffOp::New => format!("+{}", row.new.unwrap()),
            })
            .collect();
        let expected = [
            "skip 7", "8=8", "9=9", "-10", "+10", "11=11", "12=12", "skip 8",
        ];
        assert_eq!(shown, expected);
        assert_eq!(rows("a\nb\n", "a\nb\n", 3).len(), 1);
        assert!(rows("", "", 3).is_empty());
    }
}
