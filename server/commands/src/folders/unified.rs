//! Prints the difference of one key, as a unified diff or as JSON.

use std::io::{self, IsTerminal as _};
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use conclave_base::util::text::escape_controls;
use conclave_shared::plan::{Difference, PlanValue};
use conclave_shared::secrets::{HIDDEN, HIDDEN_NEW, is_secret, masked_texts};
use serde_json::{Value, json};
use similar::udiff::UnifiedHunkHeader;
use similar::{DiffTag, TextDiff};

use super::report::{planned_key, word};
use crate::key_name;
use crate::terminal::{escape_line, print, print_line};
use crate::tool::ToolError;

/// Time for finding the shortest diff of one value. After it, the diff is longer but still correct.
const DIFF_TIMEOUT: Duration = Duration::from_millis(500);
const CONTEXT_LINES: usize = 3;
/// Has no line numbers, because a mask may stand for several lines. So `patch` cannot store a mask.
const MASKED_HUNK_HEADER: &str = "@@ secrets are hidden; --show-secrets shows them @@";
const HIDDEN_DIFFERENCE: &str = "only a hidden part differs; --show-secrets shows it";

const PLAIN: u8 = 0;
const BOLD: u8 = 1;
const RED: u8 = 31;
const GREEN: u8 = 32;
const CYAN: u8 = 36;

/// A key's whole name, and its value.
pub(super) type NamedValue = (Vec<u8>, PlanValue);
/// A key before and after.
type KeySides<'a> = [Option<&'a NamedValue>; 2];

pub(super) struct DiffPrinter {
    /// Where the two sides come from, such as `revision 7`.
    pub(super) labels: [String; 2],
    pub(super) has_differences: bool,
    pub(super) shows_secrets: bool,
    is_json: bool,
    is_terminal: bool,
    has_colours: bool,
}

impl DiffPrinter {
    #[expect(clippy::disallowed_methods, reason = "NO_COLOR has no flag")]
    pub(super) fn new(is_json: bool) -> Self {
        let is_terminal = io::stdout().is_terminal();
        let variable = |name| std::env::var_os(name).unwrap_or_default();
        Self {
            labels: Default::default(),
            has_differences: false,
            shows_secrets: false,
            is_json,
            is_terminal,
            has_colours: is_terminal
                && variable("NO_COLOR").is_empty()
                && variable("TERM") != "dumb",
        }
    }

    pub(super) fn print(
        &mut self,
        change: Difference,
        sides: KeySides<'_>,
    ) -> Result<(), ToolError> {
        self.has_differences = true;
        let key = sides[0].or(sides[1]).map_or(&[][..], |(key, _)| key);
        if self.is_json {
            let mut object = json!(planned_key(key, change));
            object["skipped"] = json!(sides.iter().flatten().any(|(_, value)| value.is_temporary));
            [object["before"], object["after"]] = sides.map(|side| json!(side.map(value_json)));
            return print_line(&object.to_string());
        }
        let name = |key: &[u8]| escape_controls(&key_name::shown(key));
        let mut out = self.line(BOLD, &format!("{} {}", word(change), name(key)));
        out.extend(notes(sides).iter().map(|note| self.line(PLAIN, note)));
        let [old, new] = sides.map(|side| side.map_or(&[][..], |(_, value)| &value.bytes));
        match (as_text(old), as_text(new)) {
            _ if old == new => {}
            (Some(old), Some(new)) => {
                let masked = (!self.shows_secrets).then(|| masked(sides)).flatten();
                for ((mark, side), label) in ["---", "+++"].iter().zip(sides).zip(&self.labels) {
                    let file = side.map_or("/dev/null".to_owned(), |(key, _)| name(key));
                    out += &self.line(BOLD, &format!("{mark} {file}\t({label})"));
                }
                out += &match masked {
                    Some([old, new]) if old == new => self.line(PLAIN, HIDDEN_DIFFERENCE),
                    Some([old, new]) => self.hunks(&old, &new, Some(MASKED_HUNK_HEADER)),
                    None => self.hunks(old, new, None),
                };
            }
            _ => out += &format!("binary value: {} -> {} bytes\n", old.len(), new.len()),
        }
        print(out.as_bytes())
    }

    fn hunks(&self, old: &str, new: &str, header: Option<&str>) -> String {
        // Only LF ends a line, as for `patch`. A CR is part of its line.
        let [old, new] = [old, new].map(|text| Vec::from_iter(text.split_inclusive('\n')));
        let diff = TextDiff::configure()
            .timeout(DIFF_TIMEOUT)
            .diff_slices(&old, &new);
        let mut out = String::new();
        for hunk in diff.grouped_ops(CONTEXT_LINES) {
            let numbers = UnifiedHunkHeader::new(&hunk).to_string();
            out += &self.line(CYAN, header.unwrap_or(&numbers));
            for operation in hunk {
                let (tag, old_range, new_range) = operation.as_tag_tuple();
                if tag == DiffTag::Equal {
                    out += &self.marked(PLAIN, ' ', &old[old_range]);
                } else {
                    out += &self.marked(RED, '-', &old[old_range]);
                    out += &self.marked(GREEN, '+', &new[new_range]);
                }
            }
        }
        out
    }

    fn marked(&self, colour: u8, mark: char, lines: &[&str]) -> String {
        let marked = lines.iter().map(|line| match line.strip_suffix('\n') {
            Some(text) => self.line(colour, &format!("{mark}{text}")),
            None => self.line(colour, &format!("{mark}{line}")) + "\\ No newline at end of file\n",
        });
        marked.collect()
    }

    fn line(&self, colour: u8, text: &str) -> String {
        if self.has_colours && colour != PLAIN {
            format!("\x1b[{colour}m{}\x1b[0m\n", escape_line(text))
        } else if self.is_terminal {
            escape_line(text) + "\n"
        } else {
            format!("{text}\n")
        }
    }
}

/// Returns both values without their secrets; `None` if they have none.
fn masked(sides: KeySides<'_>) -> Option<[String; 2]> {
    let keys = sides.map(|side| String::from_utf8_lossy(side.map_or(&[], |it| &it.0)));
    let [old, new] = sides.map(|side| side.map_or(&[][..], |it| &it.1.bytes));
    let named = [(&*keys[0], old), (&*keys[1], new)];
    if !named.iter().any(|(key, value)| is_secret(key, value)) {
        return None;
    }
    let whole = |value: &[u8], mask: &str| match value {
        [] => String::new(),
        _ => format!("{mask}\n"),
    };
    let new_mask = if old.is_empty() { HIDDEN } else { HIDDEN_NEW };
    masked_texts(named).or_else(|| Some([whole(old, HIDDEN), whole(new, new_mask)]))
}

/// Describes the differences that the lines of a diff do not show, or hardly show.
fn notes(sides: KeySides<'_>) -> Vec<String> {
    let (values, mut notes) = (sides.map(|side| side.map(|(_, value)| value)), Vec::new());
    match values {
        [Some(old), Some(new)] => {
            if old.content_type != new.content_type {
                notes.push(format!(
                    "type: {} -> {}",
                    old.content_type, new.content_type
                ));
            }
            if let (Some(old), Some(new)) = (line_ends(old), line_ends(new))
                && old != new
            {
                notes.push(format!("line ends: {old} -> {new}"));
            }
        }
        [Some(only), None] | [None, Some(only)] if only.bytes.is_empty() => {
            notes.push("empty value".to_owned())
        }
        _ => {}
    }
    let temporary = values.map(|value| value.is_some_and(|it| it.is_temporary));
    if temporary.contains(&true) {
        let [old, new] = temporary.map(|is_temporary| if is_temporary { "yes" } else { "no" });
        notes.push(format!("TTL or lease: {old} -> {new}"));
    }
    notes
}

fn line_ends(value: &PlanValue) -> Option<&'static str> {
    let text = as_text(&value.bytes)?;
    match (text.matches('\n').count(), text.matches("\r\n").count()) {
        (0, _) => None,
        (_, 0) => Some("LF"),
        (all, with_return) if all == with_return => Some("CRLF"),
        _ => Some("mixed"),
    }
}

fn as_text(bytes: &[u8]) -> Option<&str> {
    str::from_utf8(bytes)
        .ok()
        .filter(|text| !text.contains('\0'))
}

fn value_json((_, value): &NamedValue) -> Value {
    match str::from_utf8(&value.bytes) {
        Ok(text) => json!({"value": text, "content_type": value.content_type}),
        Err(_) => {
            json!({"value_base64": BASE64_STANDARD.encode(&value.bytes), "content_type": value.content_type})
        }
    }
}
