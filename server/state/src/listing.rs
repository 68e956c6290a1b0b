//! One page of an ordered listing: keys and folders of one revision, in byte order.
//!
//! Each page limits its number of entries, its size, and the keys scanned for folder counts. Page
//! cursors and pinned revisions belong to `node::listing`; here the start of the next page is just
//! a key, [`Page::next`].

use std::sync::Arc;

use conclave_shared::limits;

use super::span::after_prefix;
use super::{Key, KeySource, Record};

/// Maximum keys scanned per page for folder counts. Later folders get only the remaining budget.
const MAX_COUNTED_KEYS: u64 = 100_000;

/// What to list, and how much of it.
#[derive(Debug, Clone)]
pub struct Listing<'a> {
    /// Only keys that start with this.
    pub prefix: &'a str,
    /// Keys with this text after the prefix are grouped into a folder that ends with it. A
    /// folder's name is text, so a delimiter after a byte that is not UTF-8 does not count.
    pub delimiter: Option<&'a str>,
    /// First key or folder of the page. If it lies inside a folder, the page begins with that
    /// folder.
    pub start: &'a [u8],
    /// Maximum number of keys and folders combined; at least one is returned.
    pub limit: usize,
    /// Maximum total size of the page's keys and values. The first entry is returned even if it is
    /// larger.
    pub bytes: usize,
}

/// A key, or the keys that share a folder.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ListEntry {
    Key(Key, Arc<Record>),
    Folder {
        /// The listing's prefix, the folder's name and the delimiter.
        prefix: String,
        /// Number of keys in the folder; a lower bound if `capped` is set.
        count: u64,
        capped: bool,
    },
}

/// Entries in byte order.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Page {
    pub entries: Vec<ListEntry>,
    /// Start of the following page; `None` at the end.
    pub next: Option<Key>,
}

/// Returns the page that starts at `listing.start`.
#[must_use]
pub fn page(state: &impl KeySource, listing: &Listing<'_>) -> Page {
    let mut page = Page::default();
    let mut bytes = 0;
    let mut budget = MAX_COUNTED_KEYS;
    let mut at = listing.start.max(listing.prefix.as_bytes()).to_vec();
    loop {
        let mut jump = None;
        for (key, handle) in state.keys_from(&at) {
            if !key.starts_with(listing.prefix) {
                return page;
            }
            let folder = folder_of(key.leading_text(), listing);
            let record = folder.map_or_else(|| state.record(handle), |_| None);
            let value_bytes = record.as_ref().map_or(0, |record| record.value.len());
            let size = folder.map_or(key.len() + value_bytes, str::len);
            let is_full = page.entries.len() >= listing.limit || bytes + size > listing.bytes;
            if is_full && !page.entries.is_empty() {
                page.next = Some(Key::bound(folder.map_or(key.as_bytes(), str::as_bytes)));
                return page;
            }
            bytes += size;
            let Some(folder) = folder else {
                let Some(record) = record else { return page };
                page.entries.push(ListEntry::Key(key.into_owned(), record));
                continue;
            };
            page.entries.push(count_folder(state, folder, &mut budget));
            jump = Some(after_prefix(folder).to_vec());
            break;
        }
        match jump {
            Some(next) => at = next,
            None => return page,
        }
    }
}

/// Returns the number of keys that start with `prefix`. Walks all of them.
#[must_use]
pub fn count(state: &impl KeySource, prefix: &str) -> u64 {
    state.count(prefix)
}

fn count_up_to(state: &impl KeySource, prefix: &str, limit: usize) -> u64 {
    let keys = state.keys_from(prefix.as_bytes()).take(limit);
    keys.take_while(|(key, _)| key.starts_with(prefix)).count() as u64
}

fn folder_of<'k>(key: &'k str, listing: &Listing<'_>) -> Option<&'k str> {
    let delimiter = listing.delimiter.filter(|text| !text.is_empty())?;
    let rest = key.get(listing.prefix.len()..)?;
    let end = listing.prefix.len() + rest.find(delimiter)? + delimiter.len();
    key.get(..end)
}

fn count_folder(state: &impl KeySource, folder: &str, budget: &mut u64) -> ListEntry {
    let most = limits::FOLDER_COUNT.min(*budget).max(1);
    let walked = count_up_to(state, folder, most as usize + 1);
    *budget = budget.saturating_sub(walked);
    ListEntry::Folder {
        prefix: folder.to_owned(),
        count: walked.min(most),
        capped: walked > most,
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::State;

    fn state(keys: &[&str]) -> State {
        let mut state = State::restore(1, 0, 0);
        for key in keys {
            let stamps = crate::Stamps {
                create_revision: 1,
                mod_revision: 1,
                version: 1,
            };
            let labels = crate::Labels::shared("text/plain", "n");
            let record = Record::new(
                (*b"0123456789").into(),
                labels,
                stamps,
                crate::Expiry::Never,
            );
            state.restore_key(&Key::try_from(*key).unwrap(), Arc::new(record));
        }
        state
    }

    fn all() -> Listing<'static> {
        Listing {
            prefix: "",
            delimiter: None,
            start: b"",
            limit: 1_000,
            bytes: 1 << 20,
        }
    }

    fn shown(page: &Page) -> Vec<String> {
        let show = |entry: &ListEntry| match entry {
            ListEntry::Key(key, _) => key.to_string(),
            ListEntry::Folder {
                prefix,
                count,
                capped,
            } => {
                format!("{prefix}({count}{})", if *capped { "+" } else { "" })
            }
        };
        page.entries.iter().map(show).collect()
    }

    #[test]
    fn keys_and_folders_come_in_one_order() {
        let state = state(&["a", "a/1", "a/2/x", "b", "c/1", "c/2", "d"]);
        let page = page(
            &state,
            &Listing {
                delimiter: Some("/"),
                ..all()
            },
        );
        assert_eq!(shown(&page), ["a", "a/(2)", "b", "c/(2)", "d"]);
        assert_eq!(page.next, None);
    }

    #[test]
    fn pages_of_any_size_join_to_the_whole() {
        let names = [
            "a",
            "a/1",
            "a/2/x",
            "b",
            "c/1",
            "c/2",
            "d",
            "e/",
            "é/x",
            "\u{10FFFF}/z",
        ];
        let state = state(&names);
        for delimiter in [None, Some("/")] {
            let whole = shown(&page(&state, &Listing { delimiter, ..all() }));
            for limit in 1..=names.len() {
                let (mut start, mut joined) = (Key::LEAST, Vec::new());
                loop {
                    let one = page(
                        &state,
                        &Listing {
                            delimiter,
                            limit,
                            start: start.as_bytes(),
                            ..all()
                        },
                    );
                    assert!(one.entries.len() <= limit);
                    joined.extend(shown(&one));
                    let Some(next) = one.next else { break };
                    assert!(next > start, "{next} after {start}");
                    start = next;
                }
                assert_eq!(joined, whole, "limit {limit}");
            }
        }
    }

    #[test]
    fn a_prefix_bounds_keys_and_folders() {
        let state = state(&["a", "a/b/1", "a/b/2", "a/c", "ab", "b/1"]);
        let listing = Listing {
            prefix: "a/",
            delimiter: Some("/"),
            ..all()
        };
        assert_eq!(shown(&page(&state, &listing)), ["a/b/(2)", "a/c"]);
        let beyond_end = Listing {
            start: b"b",
            ..listing.clone()
        };
        assert_eq!(page(&state, &beyond_end), Page::default());
        let within = Listing {
            start: b"a/b/2",
            ..listing
        };
        assert_eq!(shown(&page(&state, &within)), ["a/b/(2)", "a/c"]);
    }

    #[test]
    fn bytes_bound_a_page_but_never_empty_it() {
        let state = state(&["a", "b", "c"]);
        let one = page(&state, &Listing { bytes: 5, ..all() });
        assert_eq!(
            (shown(&one), one.next.as_deref()),
            (vec!["a".to_owned()], Some(&b"b"[..]))
        );
        let two = page(&state, &Listing { bytes: 22, ..all() });
        assert_eq!(shown(&two), ["a", "b"]);
    }

    #[test]
    fn folder_counts_are_capped() {
        let names: Vec<String> = (0..=limits::FOLDER_COUNT)
            .map(|i| format!("f/{i}"))
            .collect();
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        let page = page(
            &state(&names),
            &Listing {
                delimiter: Some("/"),
                ..all()
            },
        );
        assert_eq!(shown(&page), ["f/(10000+)"]);
    }

    #[test]
    fn the_bound_after_a_prefix_is_above_all_that_start_with_it() {
        assert_eq!(after_prefix("a/"), "a0");
        assert_eq!(after_prefix("a\u{10FFFF}"), b"a\xf4\x8f\xbf\xc0"[..]);
    }
}
