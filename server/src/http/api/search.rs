//! `GET /api/keys?contains=`: keys whose name contains a text, in any case.

use conclave_shared::KeyPage;

use crate::http::render::{ListDetail, envelope_ref};
use crate::state::StateView;

/// Maximum number of names that one request compares.
const SCANNED_NAMES: u64 = 100_000;

/// A search among the keys with a prefix.
#[derive(Debug)]
pub(super) struct NameSearch<'a> {
    pub(super) prefix: &'a str,
    pub(super) start: &'a str,
    pub(super) text: &'a str,
    pub(super) show: ListDetail,
    /// Maximum number of keys, and their maximum size in bytes. One key may exceed the size.
    pub(super) limit: usize,
    pub(super) bytes: usize,
}

impl<'a> NameSearch<'a> {
    /// Searches an immutable view, so writes go on meanwhile.
    pub(super) fn page(&self, view: &'a StateView) -> KeyPage<&'a str> {
        let (mut wanted, mut name) = (String::new(), String::new());
        fold_case(self.text, &mut wanted);
        let mut page = KeyPage {
            revision: view.state.revision(),
            ..KeyPage::default()
        };
        let (mut scanned, mut bytes) = (0, 0);
        let keys = view.state.from(self.start.max(self.prefix));
        for (key, record) in keys.take_while(|(key, _)| key.starts_with(self.prefix)) {
            fold_case(key, &mut name);
            let matches = name.contains(&wanted);
            if matches {
                bytes += key.len() + record.value.len();
            }
            let is_full =
                page.keys.len() >= self.limit || (bytes > self.bytes && !page.keys.is_empty());
            if scanned == SCANNED_NAMES || (matches && is_full) {
                page.next_start = Some(key.to_string());
                break;
            }
            scanned += 1;
            if matches {
                let now_ms = view.state.log_time_ms();
                page.keys.push(envelope_ref(key, record, self.show, now_ms));
            }
        }
        page.scanned = Some(scanned);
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
    use std::sync::Arc;

    use super::*;
    use crate::http::render::tests::record;
    use crate::state::{Key, State};

    #[test]
    fn a_search_ends_at_its_scan_limit_and_continues_there() {
        let mut state = State::restore(7, 0, 0);
        let value = Arc::new(record(b"v", "text/plain"));
        let names = (0..SCANNED_NAMES).map(|n| format!("a/{n:06}"));
        for name in names.chain(["b/ÄRGER".to_owned()]) {
            state.restore_key(&Key::try_from(&*name).unwrap(), value.clone());
        }
        let view = StateView {
            state,
            ..StateView::default()
        };
        let from = |start| {
            let search = NameSearch {
                prefix: "",
                start,
                text: "ärg",
                show: ListDetail::KeysOnly,
                limit: 10,
                bytes: 100,
            };
            let page = search.page(&view);
            (page.keys.len(), page.scanned, page.next_start)
        };
        assert_eq!(from(""), (0, Some(SCANNED_NAMES), Some("b/ÄRGER".into())));
        assert_eq!(from("b/ÄRGER"), (1, Some(1), None));
    }
}
