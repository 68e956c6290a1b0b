//! `GET /api/keys?contains=&value_contains=`: keys whose name or value contains a text, in any case.

use std::borrow::Cow;
use std::sync::Arc;

use conclave_shared::KeyPage;

use crate::http::render::{ListDetail, envelope_ref};
use crate::state::{Key, KeySource, Record};

/// Maximum number of names that one request compares.
const SCANNED_NAMES: u64 = 100_000;
/// A request ends once it has compared values of this size.
const SCANNED_VALUE_BYTES: usize = 32 << 20;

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
        let [mut in_name, mut in_value, mut folded] = [const { String::new() }; 3];
        fold_case(self.text, &mut in_name);
        fold_case(self.value_text.unwrap_or_default(), &mut in_value);
        let mut contains = |text: &str, wanted: &str| {
            fold_case(text, &mut folded);
            folded.contains(wanted)
        };
        let (mut page, mut bytes, mut scanned_bytes) = (SearchPage::default(), 0, 0);
        let keys = source.keys_from(self.start.max(self.prefix.as_bytes()));
        for (key, handle) in keys.take_while(|(key, _)| key.starts_with(self.prefix)) {
            let mut found = contains(&key.shown(), &in_name)
                .then(|| source.record(handle))
                .flatten();
            if self.value_text.is_some() {
                scanned_bytes += found.as_ref().map_or(0, |it| it.value.len());
                found = found.filter(|it| {
                    str::from_utf8(&it.value).is_ok_and(|text| contains(text, &in_value))
                });
            }
            if let Some(record) = &found {
                bytes += key.len() + record.value.len();
            }
            let is_full =
                page.keys.len() >= self.limit || (bytes > self.bytes && !page.keys.is_empty());
            if page.scanned == SCANNED_NAMES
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

/// Replaces `out` by `text` in lower case. Both forms of the Greek sigma count as one letter.
fn fold_case(text: &str, out: &mut String) {
    out.clear();
    if text.is_ascii() {
        out.push_str(text);
        out.make_ascii_lowercase();
    } else {
        let letters = text.chars().flat_map(char::to_lowercase);
        out.extend(letters.map(|letter| if letter == 'ς' { 'σ' } else { letter }));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http::render::tests::record;
    use crate::state::State;

    #[test]
    fn a_search_ends_at_its_scan_limit_and_continues_there() {
        let mut state = State::restore(7, 0, 0);
        let value = Arc::new(record(b"v", "text/plain"));
        let names = (0..SCANNED_NAMES).map(|n| format!("a/{n:06}"));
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
        assert_eq!(from(b""), (0, Some(SCANNED_NAMES), Some("b/ÄRGER".into())));
        assert_eq!(from("b/ÄRGER".as_bytes()), (1, Some(1), None));
    }
}
