//! How two values differ: the kind of change in words, and the texts whose lines show it.

use conclave_shared::plan::PlanValue;

use super::{json, kubernetes, record::text_of, secret};
use crate::model::text::{grouped, size};

/// Bytes of a line of hex, and the number of lines that are compared.
const HEX_LINE_BYTES: usize = 8;
const MAX_HEX_LINES: usize = 32;

/// The difference of two values, either of which may be absent.
#[derive(Debug, Default)]
pub struct ValueComparison {
    /// Sentences about what the lines do not show.
    pub notes: Vec<String>,
    pub old: String,
    pub new: String,
}

impl ValueComparison {
    #[must_use]
    pub fn of(old: Option<&PlanValue>, new: Option<&PlanValue>) -> Self {
        Self::with(old, new, &Self::compare_bytes)
    }

    /// Compares two versions of `key` without showing their secrets. Without a key, both are
    /// secret as a whole.
    #[must_use]
    pub fn masked(key: Option<&str>, old: Option<&PlanValue>, new: Option<&PlanValue>) -> Self {
        Self::with(old, new, &|found, old, new, _| {
            let [old, new] = secret::masked_pair(key, &old.bytes, &new.bytes);
            if old == new {
                found.note("The values differ in a part that is not shown.");
            } else {
                found.compare_texts(&old, &new);
            }
        })
    }

    fn with(
        old: Option<&PlanValue>,
        new: Option<&PlanValue>,
        compare: &dyn Fn(&mut Self, &PlanValue, &PlanValue, bool),
    ) -> Self {
        let (mut found, absent) = (Self::default(), PlanValue::default());
        let (before, after) = (old.unwrap_or(&absent), new.unwrap_or(&absent));
        let (are_both, is_equal) = (old.is_some() && new.is_some(), before.bytes == after.bytes);
        match (old, new) {
            (None, Some(_)) if is_equal => found.note("The new value is empty."),
            (Some(_), None) if is_equal => found.note("The old value is empty."),
            _ if is_equal => {}
            _ => compare(&mut found, before, after, are_both),
        }
        if are_both && before.content_type != after.content_type {
            found.note(&format!(
                "The content type changes from {} to {}.",
                before.content_type, after.content_type
            ));
        }
        match (are_both, before.is_temporary, after.is_temporary) {
            (true, true, false) => found.note("Only the old value has a TTL or lease."),
            (true, false, true) => found.note("Only the new value has a TTL or lease."),
            _ if is_equal && found.notes.is_empty() => found.note("No differences."),
            _ => {}
        }
        found
    }

    fn note(&mut self, sentence: &str) {
        self.notes.push(sentence.to_owned());
    }

    fn compare_bytes(&mut self, old: &PlanValue, new: &PlanValue, are_both: bool) {
        let texts = [old, new].map(|it| text_of(&it.bytes, &it.content_type));
        if let [Some(old), Some(new)] = texts {
            // Kubernetes stores JSON as one long line.
            let formatted = [old, new].map(|text| {
                let lines =
                    kubernetes::title(text.as_bytes()).and_then(|_| json::format(text).ok());
                lines.unwrap_or_else(|| text.to_owned())
            });
            let is_one_line = |text: &str| !text.trim_end().contains('\n');
            if is_one_line(old) && is_one_line(new) && formatted[0] != formatted[1] {
                return self.compare_texts(&formatted[0], &formatted[1]);
            }
            return self.compare_texts(old, new);
        }
        let (old, new) = (&old.bytes[..], &new.bytes[..]);
        let readable = |text: Option<&str>, bytes| {
            text.map(str::to_owned)
                .or_else(|| kubernetes::fields(bytes, None))
        };
        if let (Some(old), Some(new)) = (readable(texts[0], old), readable(texts[1], new))
            && old != new
        {
            (self.old, self.new) = (old, new);
            return;
        }
        let first = old.iter().zip(new).take_while(|(a, b)| a == b).count();
        let longest = old.len().max(new.len());
        self.note(&if are_both {
            let (old, new) = (size(old.len() as u64), size(new.len() as u64));
            format!(
                "Binary value, from {old} to {new}. The first difference is at offset {}.",
                grouped(first as u64)
            )
        } else {
            format!("Binary value of {}.", size(longest as u64))
        });
        let line = first / HEX_LINE_BYTES;
        if longest > (line + MAX_HEX_LINES) * HEX_LINE_BYTES {
            self.note(&format!(
                "Only {} bytes are shown.",
                MAX_HEX_LINES * HEX_LINE_BYTES
            ));
        }
        (self.old, self.new) = (hex(old, line), hex(new, line));
    }

    fn compare_texts(&mut self, old: &str, new: &str) {
        let ends = [old, new].map(line_ends);
        let mut carriage_return = if ends.contains(&Some(MIXED)) {
            "[CR]"
        } else {
            ""
        };
        if let [Some(from), Some(to)] = ends
            && from != to
        {
            self.note(&format!("The line ends change from {from} to {to}."));
            carriage_return = "[CR]";
        }
        if !old.is_empty() && !new.is_empty() && old.ends_with('\n') != new.ends_with('\n') {
            let side = if old.ends_with('\n') { "old" } else { "new" };
            self.note(&format!("Only the {side} value ends with a line break."));
        }
        if self.notes.is_empty()
            && old
                .chars()
                .filter(is_visible)
                .eq(new.chars().filter(is_visible))
        {
            self.note("Only white space or invisible characters differ.");
        }
        [self.old, self.new] = [old, new].map(|text| text.replace('\r', carriage_return));
        if self.old == self.new {
            self.note("The carriage returns differ.");
        }
    }
}

const MIXED: &str = "mixed";

/// Names the line ends of a text; `None` if it has none.
fn line_ends(text: &str) -> Option<&'static str> {
    match ["\r", "\n", "\r\n"].map(|end| text.matches(end).count()) {
        [0, 0, _] => None,
        [0, ..] => Some("LF"),
        [returns, feeds, pairs] if returns == pairs && feeds == pairs => Some("CRLF"),
        _ => Some(MIXED),
    }
}

fn is_visible(letter: &char) -> bool {
    !letter.is_whitespace()
        && !letter.is_control()
        && !matches!(letter, '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{feff}')
}

fn hex(bytes: &[u8], first_line: usize) -> String {
    let mut text = String::new();
    for (line, bytes) in bytes
        .chunks(HEX_LINE_BYTES)
        .enumerate()
        .skip(first_line)
        .take(MAX_HEX_LINES)
    {
        text += &format!("{:4}:", line * HEX_LINE_BYTES);
        for byte in bytes {
            text += &format!(" {byte:02x}");
        }
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn value(bytes: &[u8]) -> PlanValue {
        PlanValue {
            bytes: bytes.to_vec(),
            content_type: "text/plain".to_owned(),
            ..PlanValue::default()
        }
    }

    #[test]
    fn only_equal_values_have_no_differences() {
        let samples: [&[u8]; 10] = [
            b"",
            b"a",
            b"a ",
            b"a\n",
            b"a\r\n",
            b"a\r",
            b"a[CR]",
            b"\xff\x01",
            b"\xff\x02",
            b"\0",
        ];
        let mut values = samples.map(|it| Some(value(it))).to_vec();
        values.extend([
            None,
            Some(PlanValue::default()),
            Some(PlanValue {
                is_temporary: true,
                ..value(b"a")
            }),
        ]);
        for old in &values {
            for new in &values {
                let found = ValueComparison::of(old.as_ref(), new.as_ref());
                assert_eq!(
                    found.notes == ["No differences."],
                    old == new,
                    "{old:?} {new:?}"
                );
                assert!(
                    !found.notes.is_empty() || found.old != found.new,
                    "{old:?} {new:?}"
                );
            }
        }
    }

    #[test]
    fn a_change_that_lines_hide_is_named() {
        let note = |old: &[u8], new: &[u8]| {
            ValueComparison::of(Some(&value(old)), Some(&value(new)))
                .notes
                .concat()
        };
        assert!(note(b"a\nb\n", b"a\r\nb\r\n").contains("from LF to CRLF"));
        assert!(note(b"a", b"a\n").contains("new value ends with a line break"));
        assert!(note(b"a", "\u{feff}a".as_bytes()).contains("invisible"));
        assert!(note(b"\xff\x01", b"\xff\x02").contains("offset 1"));
        assert_eq!(note(b"a\r\n", b"b\r\n"), "");
    }
}
