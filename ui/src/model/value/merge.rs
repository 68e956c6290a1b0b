//! Three-way merge of two edits of the same text.

use std::ops::Range;

use super::diff::{Hunk, blocks, lines};

/// Who has changed a chunk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MergeKind {
    Same,
    Theirs,
    Yours,
    /// Both sides made the same change.
    Both,
    /// The two sides made different changes.
    Conflict,
}

/// Which side a chunk of the result comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Side {
    Opened,
    Theirs,
    Yours,
    /// Their lines, and then yours.
    Both,
}

/// Corresponding lines of the three texts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Chunk {
    pub kind: MergeKind,
    pub opened: String,
    pub theirs: String,
    pub yours: String,
    /// Empty unless the chunk is a conflict.
    pub both: String,
}

impl Chunk {
    /// Returns one side's text of the chunk.
    #[must_use]
    pub fn of(&self, side: Side) -> &str {
        match side {
            Side::Opened => &self.opened,
            Side::Theirs => &self.theirs,
            Side::Yours => &self.yours,
            Side::Both => &self.both,
        }
    }

    /// Returns the side that an automatic merge takes; `None` for a conflict.
    #[must_use]
    pub const fn natural(&self) -> Option<Side> {
        match self.kind {
            MergeKind::Same => Some(Side::Opened),
            MergeKind::Theirs => Some(Side::Theirs),
            MergeKind::Yours | MergeKind::Both => Some(Side::Yours),
            MergeKind::Conflict => None,
        }
    }

    /// Returns whether taking `side` loses a change of yours.
    #[must_use]
    pub fn drops_yours(&self, side: Option<Side>) -> bool {
        let is_other = |side| side != Side::Both && self.of(side) != self.yours;
        self.yours != self.opened && side.is_some_and(is_other)
    }
}

/// Splits three texts into chunks. Concatenating one side of all chunks gives that side's text.
#[must_use]
pub fn chunks(opened: &str, theirs: &str, yours: &str) -> Vec<Chunk> {
    let texts = (lines(opened), lines(theirs), lines(yours));
    let their_blocks = blocks(&texts.0, &texts.1);
    let your_blocks = blocks(&texts.0, &texts.2);
    let (mut t, mut y) = (&their_blocks[..], &your_blocks[..]);
    let mut out = Vec::new();
    let chunk = |at: [Range<usize>; 3], is_changed: [bool; 2]| {
        let [opened, theirs, yours] = [
            &texts.0[at[0].clone()],
            &texts.1[at[1].clone()],
            &texts.2[at[2].clone()],
        ];
        let kind = match is_changed {
            [false, false] => MergeKind::Same,
            [true, false] => MergeKind::Theirs,
            [false, true] => MergeKind::Yours,
            [true, true] if theirs == yours => MergeKind::Both,
            [true, true] => MergeKind::Conflict,
        };
        Chunk {
            kind,
            opened: opened.concat(),
            theirs: theirs.concat(),
            yours: yours.concat(),
            both: match kind {
                MergeKind::Conflict => both(theirs, yours),
                _ => String::new(),
            },
        }
    };
    // Where the last chunk ended in the three texts.
    let mut at = [0; 3];
    while let Some((start, mut end)) = first(t, y) {
        let (mut of_t, mut of_y) = (0, 0);
        // Changes of the same line form one chunk. So do two insertions at the same position.
        let joins = |block: &Hunk, end: usize| block.old.start < end || block.old.end == start;
        loop {
            if let Some(block) = t.get(of_t).filter(|block| joins(block, end)) {
                end = end.max(block.old.end);
                of_t += 1;
            } else if let Some(block) = y.get(of_y).filter(|block| joins(block, end)) {
                end = end.max(block.old.end);
                of_y += 1;
            } else {
                break;
            }
        }
        let same = start - at[0];
        if same > 0 {
            out.push(chunk(
                [at[0]..start, at[1]..at[1] + same, at[2]..at[2] + same],
                [false; 2],
            ));
        }
        let begin = [start, at[1] + same, at[2] + same];
        let ends = [
            end,
            reach(&t[..of_t], begin[1], start, end),
            reach(&y[..of_y], begin[2], start, end),
        ];
        out.push(chunk(
            [begin[0]..ends[0], begin[1]..ends[1], begin[2]..ends[2]],
            [of_t > 0, of_y > 0],
        ));
        (t, y, at) = (&t[of_t..], &y[of_y..], ends);
    }
    if at[0] < texts.0.len() {
        let ends = [texts.0.len(), texts.1.len(), texts.2.len()];
        let rest = [at[0]..ends[0], at[1]..ends[1], at[2]..ends[2]];
        out.push(chunk(rest, [false; 2]));
    }
    out
}

/// Returns where the next change begins and ends in the opened text.
fn first(theirs: &[Hunk], yours: &[Hunk]) -> Option<(usize, usize)> {
    let next = theirs.first().into_iter().chain(yours.first());
    next.map(|block| (block.old.start, block.old.end)).min()
}

/// Returns their lines and then yours. Lines with which both begin stand once.
fn both(theirs: &[&str], yours: &[&str]) -> String {
    let is_same =
        |(one, other): &(&&str, &&str)| one.trim_end_matches('\n') == other.trim_end_matches('\n');
    let shared = theirs.iter().zip(yours).take_while(is_same).count();
    let mut text = theirs.concat();
    append(&mut text, &yours[shared..].concat());
    text
}

/// Appends lines. One side may have ended the text without a line break.
fn append(text: &mut String, lines: &str) {
    if !text.is_empty() && !lines.is_empty() && !text.ends_with('\n') {
        text.push('\n');
    }
    text.push_str(lines);
}

/// Returns where a chunk ends in one edited text. The chunk covers `start..end` of the base text
/// and starts at `begin` in the edited text.
fn reach(changes: &[Hunk], begin: usize, start: usize, end: usize) -> usize {
    let mut length = end - start;
    for block in changes {
        length = length + block.new.len() - block.old.len();
    }
    begin + length
}

/// Joins the chosen side of each chunk. A conflict without a choice keeps both sides.
#[must_use]
pub fn merged(chunks: &[Chunk], taken: &[Option<Side>]) -> String {
    let mut out = String::new();
    for (chunk, side) in chunks.iter().zip(taken) {
        append(&mut out, chunk.of(side.unwrap_or(Side::Both)));
    }
    out
}

#[cfg(test)]
mod tests {
    use conclave_test_support::Random;

    use super::{super::diff::tests::random_text, *};

    fn all(chunks: &[Chunk], side: Side) -> String {
        merged(chunks, &vec![Some(side); chunks.len()])
    }

    fn natural(opened: &str, theirs: &str, yours: &str) -> Option<String> {
        let chunks = chunks(opened, theirs, yours);
        let taken: Vec<_> = chunks.iter().map(Chunk::natural).collect();
        (!taken.contains(&None)).then(|| merged(&chunks, &taken))
    }

    #[test]
    fn taking_one_side_everywhere_gives_its_text() {
        for seed in 1..4_000 {
            let mut random = Random::new(seed);
            let mut text = || random_text(&mut random, 20);
            let (opened, theirs, yours) = (text(), text(), text());
            let chunks = chunks(&opened, &theirs, &yours);
            assert_eq!(all(&chunks, Side::Opened), opened, "seed {seed}");
            assert_eq!(all(&chunks, Side::Theirs), theirs, "seed {seed}");
            assert_eq!(all(&chunks, Side::Yours), yours, "seed {seed}");
        }
    }

    #[test]
    fn where_one_side_is_untouched_the_other_is_taken() {
        for seed in 1..1_000 {
            let mut random = Random::new(seed * 31);
            let (opened, other) = (random_text(&mut random, 20), random_text(&mut random, 20));
            assert_eq!(
                natural(&opened, &other, &opened),
                Some(other.clone()),
                "seed {seed}"
            );
            assert_eq!(
                natural(&opened, &opened, &other),
                Some(other.clone()),
                "seed {seed}"
            );
            assert_eq!(natural(&opened, &other, &other), Some(other), "seed {seed}");
        }
    }

    #[test]
    fn changes_in_different_places_merge_and_in_one_place_do_not() {
        let opened = "a\nb\nc\nd\ne\n";
        let merge = natural(opened, "a\nB\nc\nd\ne\n", "a\nb\nc\nd\nE\nf\n");
        assert_eq!(merge.as_deref(), Some("a\nB\nc\nd\nE\nf\n"));
        assert_eq!(natural(opened, "a\nB\nc\nd\ne\n", "a\n2\nc\nd\ne\n"), None);
        let kinds: Vec<_> = chunks(opened, "a\nB\nc\nd\ne\n", "a\n2\nc\nd\ne\n")
            .iter()
            .map(|chunk| chunk.kind)
            .collect();
        assert_eq!(
            kinds,
            [MergeKind::Same, MergeKind::Conflict, MergeKind::Same]
        );
        // Two insertions at the same position conflict, because their order is ambiguous.
        assert_eq!(natural("a\n", "a\nx\n", "a\ny\n"), None);
    }

    #[test]
    fn changes_of_neighbouring_lines_are_both_kept() {
        for [opened, one, other, expected] in [
            [
                "pool: 5\nwait: 3",
                "pool: 50\nwait: 3",
                "pool: 5\nwait: 9",
                "pool: 50\nwait: 9",
            ],
            ["a\nb\n", "a\nB\n", "a\nx\nb\n", "a\nx\nB\n"],
            ["a\nb\n", "a\nB", "a\nb\nc\n", "a\nB\nc\n"],
            ["a\nb\n", "b\n", "a\nB\n", "B\n"],
        ] {
            assert_eq!(natural(opened, one, other).as_deref(), Some(expected));
            assert_eq!(natural(opened, other, one).as_deref(), Some(expected));
        }
    }

    #[test]
    fn a_conflict_can_keep_both_sides() {
        for [opened, theirs, yours, expected] in [
            ["a\n", "a\nx\n", "a\ny\n", "a\nx\ny\n"],
            ["a", "a\nx", "a\ny", "a\nx\ny"],
            ["1", "2", "3", "2\n3"],
        ] {
            let chunks = chunks(opened, theirs, yours);
            let taken: Vec<_> = chunks.iter().map(Chunk::natural).collect();
            assert!(taken.contains(&None));
            assert_eq!(merged(&chunks, &taken), expected);
        }
    }
}
