//! Chooses the rules for a file that may be INI as well as TOML or `.env`.
//!
//! Version 0.4.0 had no INI reader. Files that use the syntax of the other two must keep their keys.

use super::collector::KeyCollector;
use super::error::SourceError;
use super::{dotenv, ini, nested_toml};

/// A format's name for `--format`, and its reader.
pub(super) type NamedReader = (
    &'static str,
    fn(&str, &mut KeyCollector<'_>) -> Result<(), SourceError>,
);

pub(super) const INI: NamedReader = ("ini", ini::read);
pub(super) const TOML: NamedReader = ("toml", nested_toml::read);
pub(super) const ENV: NamedReader = ("env", dotenv::read);

/// Uses the first reader that accepts the file, and warns if another gives or may give other keys.
/// If both refuse it, the error is that of the INI reader.
pub(super) fn read(
    text: &str,
    [(first, read_first), (second, read_second)]: [NamedReader; 2],
    keys: &mut KeyCollector<'_>,
) -> Result<(), SourceError> {
    let mut second_keys = keys.clone();
    match read_first(text, keys) {
        Ok(()) => {
            if read_second(text, &mut second_keys).is_ok()
                && let Some(key) = keys.first_difference(&second_keys)
            {
                keys.warn_first(format!("this is read as with --format {first}, but `{key}` would differ with --format {second}; add the one that is meant"));
            } else {
                warn_of_names(text, first, keys);
            }
            Ok(())
        }
        // The keys must not depend on the free memory.
        Err(error @ SourceError::NoMemory(_)) => Err(error),
        Err(reason) => {
            *keys = second_keys;
            read_second(text, keys).map_err(|other| if first == INI.0 { reason } else { other })?;
            warn_of_names(text, second, keys);
            Ok(())
        }
    }
}

/// Warns of a name that only TOML splits or unquotes, or only `.env` shortens.
/// The file need not be valid in both formats today: one more line can change the `chosen` reader,
/// and with it the key.
pub(super) fn warn_of_names(text: &str, chosen: &str, keys: &mut KeyCollector<'_>) {
    let is_name = |name: &str| {
        name.chars()
            .all(|it| it.is_alphanumeric() || "_-.\"' \t".contains(it))
    };
    let doubtful = (1..)
        .zip(text.lines().map(str::trim))
        .find_map(|(number, line)| {
            let (name, value) = match line.strip_prefix('[') {
                Some(section) => (section.split_once(']')?.0, ""),
                None => line.split_once('=')?,
            };
            let is_table = value.trim_start().starts_with('{') && value.contains('=');
            let differs = name.contains('.') || name.starts_with(['"', '\'']) || is_table;
            let other = match chosen {
                "ini" if name.starts_with("export ") => ENV.0,
                _ if !differs => return None,
                "toml" => INI.0,
                _ => TOML.0,
            };
            // `zope.interface==5.0` and `"A=b",` are further lines of a value.
            let is_in_value = value.starts_with('=') || name.matches(['"', '\'']).count() == 1;
            (is_name(name) && !is_in_value).then_some((number, name.trim(), other))
        });
    if let Some((number, name, other)) = doubtful {
        keys.warn_first(format!("line {number}: this file is read as with --format {chosen}, but `{name}` may give another key with --format {other}; add the one that is meant, or an edit may rename keys"));
    }
}

/// Returns true if a file has quotes, lists, `export` or comments after values, and no value that
/// only INI keeps intact.
pub(super) fn has_other_syntax(text: &str) -> bool {
    let is_other = |(name, value): (&str, &str)| {
        name.starts_with("export ")
            || is_enclosed(name)
            || is_enclosed(value)
            || ini::has_comment(value)
    };
    assignments(text).any(is_other) && !assignments(text).any(|(_, value)| needs_ini(value))
}

/// Returns true if most of a file's text values lack quotes. TOML with a slip has few such values.
pub(super) fn has_mostly_bare_text(text: &str) -> bool {
    let is_bare = |(name, value): &(&str, &str)| {
        let word = value.split(|it: char| !it.is_alphabetic()).next();
        !name.contains(['"', '\'', '#'])
            && (value.starts_with('/')
                || !matches!(word, Some("" | "true" | "false" | "inf" | "nan")))
    };
    let enclosed = assignments(text).filter(|(_, value)| is_enclosed(value));
    // A TOML string of several lines may hold anything.
    !text.contains("\"\"\"")
        && !text.contains("'''")
        && assignments(text).filter(is_bare).count() > 2 * enclosed.count()
}

fn assignments(text: &str) -> impl Iterator<Item = (&str, &str)> {
    text.lines()
        .map(str::trim)
        .filter(|line| !line.starts_with(['#', ';', '[']))
        .filter_map(|line| line.split_once('='))
        .map(|(name, value)| (name, value.trim_start()))
}

fn is_enclosed(text: &str) -> bool {
    text.starts_with(['"', '\'', '[', '{'])
}

/// Returns true for values such as `+4930123`, `2026_01` and `"C:\temp"`.
fn needs_ini(value: &str) -> bool {
    match value.as_bytes() {
        [b'"', _, b':', b'\\', next, ..] => *next != b'\\',
        [b'+', ..] => true,
        digits => {
            digits.contains(&b'_') && digits.iter().all(|it| matches!(it, b'0'..=b'9' | b'_'))
        }
    }
}
