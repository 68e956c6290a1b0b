//! The one rule that finds and masks secrets, for the dashboard and `conclave diff`.
//!
//! It reads lines and names, and knows no format's grammar, so a broken file is treated like a valid
//! one. Where a secret's extent is in doubt, more is masked. Where its place is in doubt, the whole
//! value is hidden. The time is linear in the size of the value. Masked text is only for display.

mod extent;
mod search;
mod signs;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use search::{SecretSpan, search};
use signs::{Certainty::Sure, is_all_secret, is_data, is_quantity, scalars};

/// Stands in place of a secret.
pub const HIDDEN: &str = "(hidden)";
/// Stands in place of a secret that the earlier version did not have.
pub const HIDDEN_NEW: &str = "(hidden, new value)";
/// The most bytes that the search for repeated secrets may read.
const SEARCHED_BYTES: usize = 1 << 26;

/// Returns true if the value of `key` is a secret, or has one in it.
#[must_use]
pub fn is_secret(key: &str, value: &[u8]) -> bool {
    // Binary values and UTF-16 may have text too. Very short runs of it arise by chance.
    let text = String::from_utf8_lossy(value).replace('\0', "");
    let runs = text.split_inclusive('\u{fffd}');
    let text = String::from_iter(runs.filter(|it| it.len() > 8 || !it.ends_with('\u{fffd}')));
    is_all_secret(key, &text) || search(&text).is_none_or(|all| all.iter().any(|it| it.1 == Sure))
}

/// Masks the secrets of an old and a new value, each given with its key. An absent value is empty.
/// Returns `None` if both must be hidden whole.
#[must_use]
pub fn masked_texts(sides: [(&str, &[u8]); 2]) -> Option<[String; 2]> {
    let [old, new] = sides.map(|(key, value)| MaskedText::of(key, value));
    let (old, new) = (old?, new?);
    if old.is_betrayed_by(&new) || new.is_betrayed_by(&old) {
        return None;
    }
    // While the same names are masked, their order tells equal names apart.
    let step = usize::from(old.names == new.names);
    let mut earlier = BTreeMap::<_, isize>::new();
    Some([(&old, 1), (&new, -1)].map(|(side, count)| {
        let mut text = side.shown[0].to_owned();
        for (at, data) in side.data.iter().enumerate() {
            let entry = (at * step, side.names[at], data.replace('\r', ""));
            let left = earlier.entry(entry).or_default();
            *left += count;
            // A value that begins in the next line is shown in the line of its name.
            if data.starts_with(['\r', '\n']) && text.ends_with(':') {
                text.push(' ');
            }
            let is_new = *left < 0 && !sides[0].1.is_empty();
            text += if is_new { HIDDEN_NEW } else { HIDDEN };
            text += side.shown[at + 1];
        }
        text
    }))
}

/// A text, split at its secrets.
#[derive(Default)]
struct MaskedText<'a> {
    /// The shown parts. Between each two stands a mask, which has a name and hides data.
    shown: Vec<&'a str>,
    names: Vec<&'a str>,
    data: Vec<&'a str>,
    /// Each hidden scalar, and whether it is surely a secret, unlike a user name beside one.
    scalars: BTreeSet<(&'a str, bool)>,
}

impl<'a> MaskedText<'a> {
    fn of(key: &str, value: &'a [u8]) -> Option<Self> {
        let text = str::from_utf8(value).ok()?;
        if text.contains('\0') || is_all_secret(key, text) {
            return None;
        }
        let (mut findings, mut masked) = (search(text)?, Self::default());
        for SecretSpan(_, certainty, range) in &findings {
            let all = scalars(&text[range.clone()]).filter(|it| is_data(it.1));
            let all = all.map(|(name, it)| (it, *certainty == Sure && name.is_empty()));
            masked.scalars.extend(all);
        }
        // An alias of YAML stands for a text elsewhere.
        if text.contains(" &") && masked.scalars.iter().any(|it| it.0.starts_with('*')) {
            return None;
        }
        findings.sort_by_key(|it| it.2.start);
        let (mut findings, mut end) = (findings.into_iter().peekable(), 0);
        while let Some(SecretSpan(name, _, range)) = findings.next() {
            masked.shown.push(&text[end..range.start]);
            end = range.end;
            while let Some(next) = findings.next_if(|it| it.2.start <= end) {
                end = end.max(next.2.end);
            }
            masked.names.push(name);
            masked.data.push(text[range.start..end].trim_matches('"'));
        }
        masked.shown.push(&text[end..]);
        Some(masked)
    }

    /// Returns true if this text or the other version shows something that this one hides.
    fn is_betrayed_by(&self, other: &Self) -> bool {
        let [own, other] = [self, other].map(|it| it.shown.join("\0"));
        let is_shown = |&(secret, is_sure): &(&str, bool)| {
            let is_here = shows(&own, secret);
            (is_here && is_sure) || (!is_here && shows(&other, secret))
        };
        self.scalars.len().saturating_mul(own.len() + other.len()) > SEARCHED_BYTES
            || self.scalars.iter().any(is_shown)
    }
}

/// Finds `test` in `a test` and in `-ptest`, but not in `latest`. A shorter text occurs by chance.
fn shows(text: &str, secret: &str) -> bool {
    // A mask may reach beyond its secret, to the end of a list or a line.
    let secret = secret.split([',', ';', '&', ']']).next().unwrap_or(secret);
    let is_within_word = |at: usize| matches!(text.as_bytes()[..at], [.., one, two] if two.is_ascii_alphabetic() && !b"-\\".contains(&one));
    match secret.len() {
        ..4 => false,
        6.. if !secret.chars().all(char::is_alphabetic) => text.contains(secret),
        _ => !is_quantity(secret) && text.match_indices(secret).any(|it| !is_within_word(it.0)),
    }
}
