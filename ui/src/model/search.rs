//! The matching rules of the search.
//!
//! A key matches if each typed word is in its name or its value. A command of the palette matches
//! if each typed word begins one of its words.

use super::{
    address::{Address, escape},
    failure::UserMessage,
    invisible::visible,
    key_id,
    news::{KeyEvent, LiveEvent},
    value::secret::is_secret,
};

/// Characters of a value that are shown before the matching word, and in all.
const CHARS_BEFORE_MATCH: usize = 16;
const EXCERPT_CHARS: usize = 64;

/// A key that a search has found.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyMatch {
    /// The key's id, or the name of a multi-master key.
    pub id: String,
    pub is_multi: bool,
    /// The matching part of the value; empty if the name has all words.
    pub excerpt: String,
}

impl KeyMatch {
    /// Returns the name for display.
    #[must_use]
    pub fn label(&self) -> String {
        key_id::label(&self.id) + if self.is_multi { " (multi-master)" } else { "" }
    }

    /// Opens the key in a view of the Keys screen.
    #[must_use]
    pub fn address(&self, mut keys: Address) -> Address {
        if self.is_multi {
            keys = keys.with("space", Some("multi")).with("prefix", None);
        }
        keys.with("key", Some(&self.id))
    }
}

/// The result of a search.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SearchOutcome {
    pub keys: Vec<KeyMatch>,
    pub gap: Option<SearchGap>,
}

/// Why a search may have missed keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SearchGap {
    MoreMatches,
    MoreWithPrefix,
    UnsearchedKeys,
    UnsearchedMultiKeys,
    Outdated,
    Failed(UserMessage),
}

impl SearchOutcome {
    #[must_use]
    pub const fn has_failed(&self) -> bool {
        matches!(self.gap, Some(SearchGap::Failed(_)))
    }

    /// Adds the outcome of a second search. A failure outweighs any other gap.
    pub fn append(&mut self, rest: Self) {
        if self.gap.is_none() || (rest.has_failed() && !self.has_failed()) {
            self.gap = rest.gap;
        }
        for key in rest.keys {
            if !self.keys.contains(&key) {
                self.keys.push(key);
            }
        }
    }

    /// After a failure, keeps the keys of an earlier search for the same text.
    #[must_use]
    pub fn or_earlier(self, earlier: Self) -> Self {
        match self.gap {
            Some(SearchGap::Failed(why)) if !earlier.keys.is_empty() => Self {
                keys: earlier.keys,
                gap: Some(SearchGap::Failed(why.prefixed("This may be out of date. "))),
            },
            _ => self,
        }
    }

    /// Explains why keys may be missing; empty if none are.
    #[must_use]
    pub fn note(&self) -> UserMessage {
        let text = match &self.gap {
            None => "",
            Some(SearchGap::MoreMatches) => "More keys match. Add a word to narrow the search.",
            Some(SearchGap::MoreWithPrefix) => "More keys start with this text.",
            Some(SearchGap::UnsearchedKeys) => "Not all keys were searched, so more may match.",
            Some(SearchGap::UnsearchedMultiKeys) => "Not all multi-master keys were searched.",
            Some(SearchGap::Outdated) => {
                "Keys have changed since this search. It will be repeated."
            }
            Some(SearchGap::Failed(message)) => return message.clone(),
        };
        text.into()
    }
}

/// Returns whether an event can change what a search in names, or in values, finds.
#[must_use]
pub fn can_change(query: &str, in_values: bool, event: &LiveEvent) -> bool {
    let LiveEvent::Key(kind, change) = event else {
        return false;
    };
    // Events have no values, so any change can make a value match.
    let is_rewrite = *kind == KeyEvent::Put && change.previous_revision.is_some();
    !query.is_empty() && (in_values || (!is_rewrite && excerpt(query, &change.key, "").is_some()))
}

/// Returns the text in lower case, with the same number of characters.
fn folded(text: &str) -> String {
    if text.is_ascii() {
        return text.to_ascii_lowercase();
    }
    let lower = |letter: char| match letter {
        'ς' => 'σ',
        _ => letter.to_lowercase().next().unwrap_or(letter),
    };
    text.chars().map(lower).collect()
}

/// Returns the [`KeyMatch::excerpt`] of a key that has each word of `query` in its name or value.
#[must_use]
pub fn excerpt(query: &str, name: &str, value: &str) -> Option<String> {
    let (query, in_name, in_value) = (folded(query), folded(name), folded(value));
    let mut first = None;
    for word in query.split_whitespace().filter(|it| !in_name.contains(it)) {
        first = first.or(Some(in_value.find(word)?));
    }
    let Some(at) = first else {
        return Some(String::new());
    };
    if is_secret(name, value.as_bytes()) {
        return Some("Secret: the value is hidden".to_owned());
    }
    let before = &in_value[..at];
    let in_line = before
        .rsplit('\n')
        .next()
        .unwrap_or_default()
        .trim_start()
        .chars()
        .count();
    let skipped = before.chars().count() - in_line.min(CHARS_BEFORE_MATCH);
    let mut line = value
        .chars()
        .skip(skipped)
        .take_while(|it| !matches!(it, '\r' | '\n'));
    let shown = visible(&line.by_ref().take(EXCERPT_CHARS).collect::<String>());
    let dots = |is_cut| if is_cut { "…" } else { "" };
    Some(
        [
            dots(in_line > CHARS_BEFORE_MATCH),
            &shown,
            dots(line.next().is_some()),
        ]
        .concat(),
    )
}

/// Returns the scans that find all keys with the words of `query` in their names, or else with
/// some of them in their values.
///
/// A node filters by one word of the name and one of the value. Each filter of a scan passes all
/// keys that the scan looks for. Pages take turns with them, so the rarest word sets the pace.
#[must_use]
pub fn scans(query: &str, in_values: bool) -> Vec<Vec<String>> {
    let words: Vec<String> = query.split_whitespace().map(escape).collect();
    let filter = if in_values {
        "limit=100&value_contains"
    } else {
        "limit=500&keys=true&contains"
    };
    let (mut scans, mut all) = (Vec::new(), Vec::new());
    for (at, word) in words.iter().enumerate() {
        all.push(format!("{filter}={word}"));
        // If name and value share the words, some word of the value precedes one of the name,
        // counted in a circle.
        let next = &words[(at + 1) % words.len()];
        if in_values && next != word {
            scans.push(vec![format!("{filter}={word}&contains={next}")]);
        }
    }
    scans.insert(0, all);
    scans
}

/// Returns true when each word of `query` begins a word of `text`, in any case.
#[must_use]
pub fn begins_words(query: &str, text: &str) -> bool {
    let text = text.to_ascii_lowercase();
    let query = query.to_ascii_lowercase();
    let begins = |typed: &str| text.split(' ').any(|word| word.starts_with(typed));
    query.split_whitespace().all(begins)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_matches_only_by_the_beginnings_of_its_words() {
        assert!(begins_words("", "Go to Keys"));
        assert!(begins_words("DARK th", "Use the dark theme"));
        assert!(!begins_words("users", "Turn single-key shortcuts off"));
        assert!(!begins_words("eys", "Go to Keys"));
    }

    #[test]
    fn each_word_is_in_the_name_or_in_the_value() {
        let of = |query| excerpt(query, "prod/database", "İẞ:\n  host: Ärger-1\r\npool: 2");
        assert_eq!(of("DATABASE  prod").as_deref(), Some(""));
        assert_eq!(of("prod ärger pool").as_deref(), Some("host: Ärger-1"));
        assert_eq!(of("ärger staging"), None);
        let long = format!("{0}x{0}", "é".repeat(99));
        let shown = format!("…{}x{}…", "é".repeat(16), "é".repeat(47));
        assert_eq!(excerpt("x", "a", &long), Some(shown));
    }

    #[test]
    fn a_secret_has_no_excerpt() {
        for (name, value) in [
            ("/registry/secrets/default/db", "hunter2"),
            ("copy", "k8s\0\n\x0c\n\x02v1\x12\x06Secret hunter2"),
            ("json", r#"{"data":{"a":"hunter2"}, "kind" : "Secret"}"#),
            ("yaml", "kind: Secret\nstringData:\n  a: hunter2"),
        ] {
            assert!(!excerpt("hunt", name, value).unwrap().contains("hunt"));
        }
    }
}
