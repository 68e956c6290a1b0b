//! The causal context, which a client sends with a write to list the values that it replaces. The
//! format is the values' change ids as `RUN-N` (hexadecimal and decimal), joined by `.`, then a
//! CRC-32 of the key and the ids. `none` is the empty context.

use std::fmt::Write as _;

use super::state::ChangeId;

/// The empty context, used for a missing key and after a delete.
const NONE: &str = "none";

/// Encodes the context for the given values of a key.
#[must_use]
pub(crate) fn context(key: &str, names: impl IntoIterator<Item = ChangeId>) -> String {
    let mut names: Vec<_> = names.into_iter().collect();
    if names.is_empty() {
        return NONE.to_owned();
    }
    names.sort_unstable();
    let mut text = String::new();
    for ChangeId { run, n } in names {
        let written = write!(text, "{run:x}-{n}.");
        debug_assert!(written.is_ok(), "writing to a String cannot fail");
    }
    let sum = checksum(key, &text);
    text + &format!("{sum:08x}")
}

/// Parses a context; `None` if it is corrupt or belongs to another key.
#[must_use]
pub(crate) fn parse(key: &str, text: &str) -> Option<Vec<ChangeId>> {
    if text == NONE {
        return Some(Vec::new());
    }
    let at = text.rfind('.')? + 1;
    let (names, sum) = text.split_at(at);
    if sum.len() != 8 || u32::from_str_radix(sum, 16).ok()? != checksum(key, names) {
        return None;
    }
    let name = |text: &str| {
        let (run, n) = text.split_once('-')?;
        Some(ChangeId {
            run: u64::from_str_radix(run, 16).ok()?,
            n: n.parse().ok()?,
        })
    };
    names.strip_suffix('.')?.split('.').map(name).collect()
}

fn checksum(key: &str, names: &str) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(key.as_bytes());
    // Separates the key from the change ids, which never contain this byte.
    hasher.update(b"\0");
    hasher.update(names.as_bytes());
    hasher.finalize()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_context_is_read_as_it_was_written_and_fits_its_key_only() {
        let names = [
            ChangeId {
                run: u64::MAX,
                n: 7,
            },
            ChangeId { run: 10, n: 1 },
        ];
        let text = context("cart", names);
        assert!(text.starts_with("a-1.ffffffffffffffff-7."), "{text}");
        assert_eq!(parse("cart", &text), Some(vec![names[1], names[0]]));
        assert_eq!(parse("other", &text), None);
        assert_eq!(parse("cart", &text.replace("-7", "-8")), None);
        assert_eq!(context("cart", []), "none");
        assert_eq!(parse("anything", "none"), Some(Vec::new()));
        for wrong in [
            "",
            ".",
            "..",
            "1-1",
            "a-1.",
            "a-1.00000000",
            "-.00000000",
            "é.00000000",
        ] {
            assert_eq!(parse("cart", wrong), None, "{wrong}");
        }
    }
}
