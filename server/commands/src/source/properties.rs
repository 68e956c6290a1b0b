//! A `.properties` file as a source, with the names and values that Java reads from it.
//!
//! As in Spring Boot, a line `#---` or `!---` separates documents, which hold the profiles.

use std::num::NonZeroUsize;

use conclave_shared::limits;
use encoding_rs::UTF_8;
use java_properties::{LineContent, PropertiesIter};

use super::collector::{KeyCollector, MAX_SOURCE_KEYS, too_large};
use super::error::SourceError;
use super::{SourceValue, at_line};

/// The length of `\uXXXX`.
const ESCAPE_BYTES: usize = 6;
/// Longest spelling of a name and a value within their limits.
const ENTRY_BYTES: usize = ESCAPE_BYTES * (limits::LONG_KEY_BYTES + limits::VALUE_BYTES);

/// The start of the names by which a document of Spring says when it applies.
const ACTIVATION: &str = "spring.config.activate.";

/// Reads the only document, or the one with this number. Empty documents do not count.
pub(super) fn read(
    text: &str,
    document: Option<NonZeroUsize>,
    keys: &mut KeyCollector<'_>,
) -> Result<(), SourceError> {
    let (prepared, DocumentFinder { starts, .. }) = prepare(text)?;
    let index = match (document, starts.get(1)) {
        (None, Some(line)) => return Err(SourceError::second_document("Spring", *line)),
        (None, None) => 0,
        (Some(number), _) if number.get() <= starts.len() => number.get() - 1,
        (Some(number), _) => return Err(SourceError::no_document(number, starts.len())),
    };
    let start_of = |index: usize| starts.get(index).copied().unwrap_or(usize::MAX);
    let lines = start_of(index)..start_of(index + 1);
    for entry in PropertiesIter::new_with_encoding(prepared.as_bytes(), UTF_8) {
        let entry = entry.map_err(|error| {
            SourceError::Other(at_line(
                error.line_number().unwrap_or(1),
                r"not a valid .properties file: \u needs the four hex digits of a character; write \\ for a backslash",
            ))
        })?;
        let line = entry.line_number();
        if !lines.contains(&line) {
            continue;
        }
        let LineContent::KVPair(name, value) = entry.consume_content() else {
            continue;
        };
        if name.is_empty() {
            return Err(SourceError::Other(at_line(line, "a name is empty")));
        }
        if matches!(value.as_bytes(), [b'"', .., b'"'] | [b'\'', .., b'\'']) {
            keys.warn(|| format!("line {line}: the value of `{name}` is stored with its quotation marks, as Java reads it"));
        }
        keys.replace(line, &name, SourceValue::plain(value))?;
    }
    Ok(())
}

/// Finds the documents that have entries. It takes every line that does not continue a value.
#[derive(Default)]
struct DocumentFinder {
    /// The line of each document's separator; 0 for a first document that has none.
    starts: Vec<usize>,
    /// The last separator, and whether it stands beside a comment. It may then be part of a box.
    separator: Option<(usize, bool)>,
    /// Since the last entry, a separator has stood alone.
    is_separated: bool,
    /// The last line that is a comment and no separator.
    comment_line: Option<usize>,
}

impl DocumentFinder {
    fn take(&mut self, number: usize, line: &str) {
        let content = line.trim_ascii_start();
        let is_comment = content.starts_with(['#', '!']);
        if let Some((at, is_beside_comment)) = &mut self.separator
            && *at + 1 == number
        {
            *is_beside_comment |= is_comment;
            self.is_separated |= !*is_beside_comment;
        }
        if matches!(line.trim_ascii_end(), "#---" | "!---") {
            self.separator = Some((number, self.comment_line == Some(number - 1)));
        } else if is_comment {
            self.comment_line = Some(number);
        } else if !content.is_empty() {
            self.take_entry(content);
        }
    }

    fn take_entry(&mut self, entry: &str) {
        // Spring ignores a separator beside a comment. Before a profile, it was surely meant as one.
        let is_separated = std::mem::take(&mut self.is_separated) || entry.starts_with(ACTIVATION);
        let is_first = self.starts.is_empty();
        match self.separator.take_if(|_| is_separated || is_first) {
            Some((line, _)) => self.starts.push(line),
            None if is_first => self.starts.push(0),
            None => {}
        }
    }
}

/// Avoids the library's differences from Java. It refuses `C:\users` in a comment and surrogate
/// pairs, and drops an entry whose backslash ends the file. Lines keep their numbers.
fn prepare(text: &str) -> Result<(String, DocumentFinder), String> {
    let mut prepared = String::with_capacity(text.len() + 1);
    let (mut entries, mut entry_bytes) = (0, 0);
    let mut documents = DocumentFinder::default();
    for (number, line) in (1..).zip(text.split(['\n', '\r'])) {
        if entry_bytes == 0 {
            documents.take(number, line);
        }
        let line = line.trim_ascii_start();
        if entry_bytes > 0 || !line.starts_with(['#', '!']) {
            entries += usize::from(entry_bytes == 0 && !line.is_empty());
            if entries > MAX_SOURCE_KEYS {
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
    Ok((prepared, documents))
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
