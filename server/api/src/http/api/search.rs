//! `GET /api/keys?contains=&value_contains=`: keys whose name or value contains a text, in any case.

use std::borrow::Cow;
use std::sync::Arc;

use conclave_shared::KeyPage;
use conclave_state::{Key, KeySource, Record};
use regex::bytes::{Regex, RegexBuilder};

use crate::http::render::{ListDetail, envelope_ref};

/// Maximum number of names that one request compares.
const MAX_SCANNED_NAMES: u64 = 100_000;
/// A request ends once it has compared values of this size.
const SCANNED_VALUE_BYTES: usize = 32 << 20;
/// Characters of a search text that its pattern has. With thousands, matching could take quadratic time.
const MAX_PATTERN_CHARS: usize = 64;

/// A search among the keys with a prefix.
#[derive(Debug)]
pub(super) struct KeySearch<'a> {
    pub(super) prefix: &'a str,
    pub(super) start: &'a [u8],
    /// What the name must contain, and what the value must contain.
    pub(super) text: &'a str,
    pub(super) value_text: Option<&'a str>,
    /// Maximum number of keys, and their maximum size in bytes. One key may exceed the size.
    pub(super) limit: usize,
    pub(super) bytes: usize,
}

/// The result of one request.
#[derive(Debug, Default)]
pub(super) struct SearchPage {
    keys: Vec<(Key, Arc<Record>)>,
    scanned: u64,
    next_start: Option<Key>,
}

impl SearchPage {
    pub(super) fn body(
        &self,
        revision: u64,
        now_ms: u64,
        show: ListDetail,
    ) -> KeyPage<Cow<'_, str>> {
        KeyPage {
            revision,
            keys: self
                .keys
                .iter()
                .map(|(key, record)| envelope_ref(key, record, show, now_ms))
                .collect(),
            scanned: Some(self.scanned),
            next_start: self.next_start.as_ref().map(Key::to_string),
            next_start_base64: self.next_start.as_ref().and_then(Key::base64),
            ..KeyPage::default()
        }
    }
}

impl KeySearch<'_> {
    /// Searches an immutable view, so writes go on meanwhile.
    pub(super) fn page(&self, source: &impl KeySource) -> SearchPage {
        let in_name = SearchText::new(self.text);
        let in_value = self.value_text.map(SearchText::new);
        let (mut page, mut bytes, mut scanned_bytes) = (SearchPage::default(), 0, 0);
        let keys = source.keys_from(self.start.max(self.prefix.as_bytes()));
        for (key, handle) in keys.take_while(|(key, _)| key.starts_with(self.prefix)) {
            let mut found = in_name
                .is_in(key.shown().as_bytes())
                .then(|| source.record(handle))
                .flatten();
            if let Some(in_value) = &in_value {
                scanned_bytes += found.as_ref().map_or(0, |it| it.value.len());
                found = found.filter(|it| in_value.is_in(&it.value));
            }
            if let Some(record) = &found {
                bytes += key.len() + record.value.len();
            }
            let is_full =
                page.keys.len() >= self.limit || (bytes > self.bytes && !page.keys.is_empty());
            if page.scanned == MAX_SCANNED_NAMES
                || scanned_bytes > SCANNED_VALUE_BYTES
                || (found.is_some() && is_full)
            {
                page.next_start = Some(key.into_owned());
                break;
            }
            page.scanned += 1;
            page.keys
                .extend(found.map(|record| (key.into_owned(), record)));
        }
        page
    }
}

/// A text that is found in any case.
struct SearchText {
    start: Regex,
    /// The whole text in lower case, if `start` has only a part of it.
    whole: Option<String>,
}

impl SearchText {
    fn new(text: &str) -> Self {
        let start: String = text.chars().take(MAX_PATTERN_CHARS).collect();
        let pattern = RegexBuilder::new(&regex::escape(&start))
            .case_insensitive(true)
            .build();
        Self {
            start: pattern.expect("a short, escaped text is a valid pattern"),
            whole: (start.len() < text.len()).then(|| lower_case(text)),
        }
    }

    /// Returns whether the bytes are UTF-8, and contain this text.
    fn is_in(&self, bytes: &[u8]) -> bool {
        let has_whole = |text| {
            let whole = self.whole.as_ref();
            whole.is_none_or(|whole| lower_case(text).contains(whole))
        };
        self.start.is_match(bytes) && str::from_utf8(bytes).is_ok_and(has_whole)
    }
}

/// Both forms of the Greek sigma count as one letter.
fn lower_case(text: &str) -> String {
    text.to_lowercase().replace('ς', "σ")
}

#[cfg(test)]
mod tests {
    use conclave_state::State;

    use super::*;
    use crate::http::render::tests::record;

    #[test]
    fn a_text_is_found_in_any_case_and_is_no_pattern() {
        let finds = |text: &str, value: &str| SearchText::new(text).is_in(value.as_bytes());
        assert!(finds("CAFÉ", "un café noir") && finds("привет", "ПРИВЕТ"));
        assert!(finds("οδος", "ΟΔΟΣΑ") && finds("", ""));
        assert!(finds("a.(b #", "A.(B #") && !finds("a.c", "abc") && !finds("e", "é"));
        assert!(!SearchText::new("a").is_in(b"a\xff"));

        let long = "ä".repeat(2_000);
        let text = format!("{long}σ");
        assert!(finds(&text, &format!("x{}Σ", long.to_uppercase())));
        assert!(!finds(&text, &long.repeat(100)));
    }

    #[test]
    fn a_search_ends_at_its_scan_limit_and_continues_there() {
        let mut state = State::restore(7, 0, 0);
        let value = Arc::new(record(b"v", "text/plain"));
        let names = (0..MAX_SCANNED_NAMES).map(|n| format!("a/{n:06}"));
        for name in names.chain(["b/ÄRGER".to_owned()]) {
            state.restore_key(&Key::try_from(&*name).unwrap(), value.clone());
        }
        let from = |start| {
            let search = KeySearch {
                prefix: "",
                start,
                text: "ärg",
                value_text: None,
                limit: 10,
                bytes: 100,
            };
            let page = search.page(&state);
            let page = page.body(7, 0, ListDetail::KeysOnly);
            (page.keys.len(), page.scanned, page.next_start)
        };
        assert_eq!(
            from(b""),
            (0, Some(MAX_SCANNED_NAMES), Some("b/ÄRGER".into()))
        );
        assert_eq!(from("b/ÄRGER".as_bytes()), (1, Some(1), None));
    }
}
