//! Recognises a path that was probably meant for a route, but is a valid key of the consens API.

use http::{HeaderName, HeaderValue};

pub(super) const HINT: HeaderName = HeaderName::from_static("conclave-hint");

/// Returns a hint when a first segment resembles a reserved one, or is an API version such as
/// etcd's `v2`.
pub(super) fn hint(first: &str, reserved: &[&str]) -> Option<HeaderValue> {
    let first = first.to_ascii_lowercase();
    let is_version = first
        .strip_prefix('v')
        .is_some_and(|number| number.parse::<u8>().is_ok());
    // Allow one typo, except in two-letter segments such as `ui`: too many ordinary keys would
    // match.
    let is_near = |word: &&str| {
        first.len().abs_diff(word.len()) <= 1
            && strsim::osa_distance(&first, word) <= usize::from(word.len() > 2)
    };
    let meant = match is_version {
        true => "api/keys",
        false => reserved.iter().copied().find(is_near)?,
    };
    let text = format!(
        "this path is not a route, so the whole path is used as a key; did you mean /{meant}?"
    );
    HeaderValue::try_from(text).ok()
}
