//! Fuzzy search: the letters of a query in their order, anywhere in a text.

use crate::model::order::sort;

/// Bonus for a match at the start of a word.
const BEGIN: u32 = 8;
/// Bonus for a match directly after the previous match.
const RUN: u32 = 5;
/// Score for each matched letter.
const FOUND: u32 = 1;
/// Bonus if the query is a prefix of the text.
const PREFIX: u32 = 12;

/// Scores a match, higher is better; none unless the text contains the query's letters in order.
/// Ignores case and spaces in the query.
#[must_use]
pub fn score(query: &str, text: &str) -> Option<u32> {
    let text: Vec<char> = text.chars().flat_map(char::to_lowercase).collect();
    let query: Vec<char> = query
        .chars()
        .filter(|letter| !letter.is_whitespace())
        .flat_map(char::to_lowercase)
        .collect();
    let starts = text.iter().enumerate();
    let starts = starts.filter(|(_, letter)| Some(*letter) == query.first());
    let best = starts.filter_map(|(start, _)| score_from(&query, &text, start));
    if query.is_empty() {
        Some(0)
    } else {
        best.max()
    }
}

/// Returns the indexes of the matching texts, best first; ties keep their order.
#[must_use]
pub fn rank(query: &str, texts: &[String]) -> Vec<usize> {
    let scored = texts.iter().enumerate();
    let scored = scored.filter_map(|(position, text)| Some((position, score(query, text)?)));
    let mut scored: Vec<_> = scored.collect();
    sort(&mut scored, |(_, one), (_, other)| other.cmp(one));
    scored.into_iter().map(|(position, _)| position).collect()
}

/// Matches each letter directly after the previous one, else at a word start from which the rest
/// still matches, else at its first occurrence.
fn score_from(query: &[char], text: &[char], start: usize) -> Option<u32> {
    let mut score = if start == 0 { PREFIX } else { 0 };
    let mut at = start;
    for (nth, letter) in query.iter().enumerate() {
        let rest = query.get(nth + 1..).unwrap_or_default();
        let mut found = (at..text.len()).filter(|position| text[*position] == *letter);
        let first = found.next()?;
        let fits = |position: &usize| {
            let behind = text.get(position + 1..).unwrap_or_default();
            begins(text, *position) && contains(rest, behind)
        };
        let is_run = nth > 0 && first == at;
        let position = if is_run || fits(&first) {
            first
        } else {
            found.find(fits).unwrap_or(first)
        };
        score += FOUND;
        score += if begins(text, position) { BEGIN } else { 0 };
        score += if is_run { RUN } else { 0 };
        at = position + 1;
    }
    Some(score)
}

fn contains(query: &[char], text: &[char]) -> bool {
    let mut rest = text.iter();
    query.iter().all(|letter| rest.any(|other| other == letter))
}

fn begins(text: &[char], position: usize) -> bool {
    position == 0 || !text[position - 1].is_alphanumeric()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn best(query: &str) -> Option<String> {
        let texts: Vec<String> = [
            "Go to Overview",
            "Go to Nodes",
            "Go to Keys",
            "Go to Events",
            "Use the dark theme",
            "Copy a link to this view",
            "Node node1",
        ]
        .map(str::to_owned)
        .to_vec();
        rank(query, &texts)
            .first()
            .map(|position| texts[*position].clone())
    }

    #[test]
    fn a_few_letters_find_a_command() {
        for (query, expected) in [
            ("ov", "Go to Overview"),
            ("gk", "Go to Keys"),
            ("dark", "Use the dark theme"),
            ("link", "Copy a link to this view"),
            ("node1", "Node node1"),
            ("EVENTS", "Go to Events"),
            ("cal", "Copy a link to this view"),
        ] {
            assert_eq!(best(query).as_deref(), Some(expected), "{query}");
        }
    }

    #[test]
    fn letters_out_of_order_find_nothing() {
        assert_eq!(score("yek", "Keys"), None);
        assert_eq!(score("keysx", "Keys"), None);
        assert_eq!(best("zzz"), None);
    }

    #[test]
    fn nothing_finds_all_in_their_order() {
        let texts = ["b", "a"].map(str::to_owned);
        assert_eq!(rank("", &texts), [0, 1]);
        assert_eq!(rank(" ", &texts), [0, 1]);
    }

    #[test]
    fn the_beginnings_of_words_count_more() {
        assert!(score("nt", "new thing") > score("nt", "want"));
        assert!(score("ke", "keys") > score("ke", "a key"));
    }

    #[test]
    fn a_beginning_that_leaves_nothing_for_the_rest_is_passed_over() {
        assert!(score("ab", "ab a").is_some());
        assert!(score("aba", "xab-a").is_some());
    }
}
