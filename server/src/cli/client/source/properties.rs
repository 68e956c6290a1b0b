//! A `.properties` file as a source, with the names and values that Java reads from it.

use conclave_shared::limits;
use encoding_rs::UTF_8;
use java_properties::{LineContent, PropertiesIter};

use super::collector::{KeyCollector, SOURCE_KEYS, too_large};
use super::error::SourceError;
use super::{SourceValue, at_line};

/// The length of `\uXXXX`.
const ESCAPE_BYTES: usize = 6;
/// Longest spelling of a name and a value within their limits.
const ENTRY_BYTES: usize = ESCAPE_BYTES * (limits::LONG_KEY_BYTES + limits::VALUE_BYTES);

pub(super) fn read(text: &str, keys: &mut KeyCollector<'_>) -> Result<(), SourceError> {
    for entry in PropertiesIter::new_with_encoding(prepare(text)?.as_bytes(), UTF_8) {
        let entry = entry.map_err(|error| {
            SourceError::Other(at_line(
                error.line_number().unwrap_or(1),
                r"not a valid .properties file: \u needs the four hex digits of a character; write \\ for a backslash",
            ))
        })?;
        let line = entry.line_number();
        let LineContent::KVPair(name, value) = entry.consume_content() else {
            continue;
        };
        if name.is_empty() {
            return Err(SourceError::Other(at_line(line, "a name is empty")));
        }
        if keys.remove(name.as_bytes()) {
            keys.warn(|| format!("line {line}: `{name}` is given again; the last value counts"));
        }
        if matches!(value.as_bytes(), [b'"', .., b'"'] | [b'\'', .., b'\'']) {
            keys.warn(|| format!("line {line}: the value of `{name}` is stored with its quotation marks, as Java reads it"));
        }
        keys.add(name.as_bytes(), SourceValue::plain(value))
            .map_err(|error| error.at_line(line))?;
    }
    Ok(())
}

/// Avoids the library's differences from Java. It refuses `C:\users` in a comment and surrogate
/// pairs, and drops an entry whose backslash ends the file. Lines keep their numbers.
fn prepare(text: &str) -> Result<String, String> {
    let mut prepared = String::with_capacity(text.len() + 1);
    let (mut entries, mut entry_bytes) = (0, 0);
    for (number, line) in (1..).zip(text.split(['\n', '\r'])) {
        let line = line.trim_ascii_start();
        if entry_bytes > 0 || !line.starts_with(['#', '!']) {
            entries += usize::from(entry_bytes == 0 && !line.is_empty());
            if entries > SOURCE_KEYS {
                return Err(at_line(number, &too_large()));
            }
            entry_bytes += line.len();
            if entry_bytes > ENTRY_BYTES {
                return Err(at_line(number, "a value is above the limit of 1 MiB"));
            }
            // The library would also trim spaces outside ASCII from a continued line.
            if line.starts_with(char::is_whitespace) {
                prepared.push('\\');
            }
            join_surrogates(line, &mut prepared);
            if (line.len() - line.trim_end_matches('\\').len()).is_multiple_of(2) {
                entry_bytes = 0;
            }
        }
        prepared.push('\n');
    }
    Ok(prepared)
}

fn join_surrogates(mut line: &str, joined: &mut String) {
    while let Some(start) = line.find('\\') {
        let (before, escape) = line.split_at(start);
        joined.push_str(before);
        line = if let Some(character) = surrogate_pair(escape) {
            joined.push(character);
            &escape[2 * ESCAPE_BYTES..]
        } else {
            let (backslashes, rest) = escape.split_at(1 + usize::from(escape.starts_with(r"\\")));
            joined.push_str(backslashes);
            rest
        };
    }
    joined.push_str(line);
}

fn surrogate_pair(text: &str) -> Option<char> {
    let unit = |start: usize| {
        let digits = text.get(start..start + ESCAPE_BYTES)?.strip_prefix(r"\u")?;
        u16::from_str_radix(digits, 16).ok()
    };
    let first = char::decode_utf16([unit(0)?, unit(ESCAPE_BYTES)?]).next()?;
    first.ok().filter(|it| it.len_utf16() == 2)
}
