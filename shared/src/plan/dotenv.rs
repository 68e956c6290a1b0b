//! What both `conclave apply` and the dashboard add to the parser of `.env` files.
//!
//! They read the output of `conclave env`, in which a shell's `'\''` stands for an apostrophe. The
//! parser does not know that sequence, so it gets a zero character instead, which no decoded text has.

use std::borrow::Cow;

use adotenv::{DiagnosticCode, Entry, Quote, Severity};

const APOSTROPHE: &str = r"'\''";
const STAND_IN: &str = "\0";

/// Returns the text for the parser. Lines keep their numbers.
#[must_use]
pub fn prepare(text: &str) -> Cow<'_, str> {
    // `conclave env` may begin with a command that only a shell needs.
    let first = text.lines().next().unwrap_or_default();
    let is_unset = first.starts_with("unset -v ") && first.ends_with(';');
    let text = if is_unset { &text[first.len()..] } else { text };
    if text.contains(APOSTROPHE) {
        text.replace(APOSTROPHE, STAND_IN).into()
    } else {
        text.into()
    }
}

/// Returns the value of an entry of a [prepared](prepare) text.
#[must_use]
pub fn value(entry: Entry<'_>) -> String {
    let is_escape = entry.quote() == Quote::Single;
    let written = if is_escape { "'" } else { APOSTROPHE };
    entry.value().unwrap_or_default().replace(STAND_IN, written)
}

/// Says why a `.env` file with this diagnostic is refused; `None` if it can still be read.
#[must_use]
pub fn fault(code: DiagnosticCode) -> Option<&'static str> {
    match code {
        DiagnosticCode::InvalidKey | DiagnosticCode::BareKey => {
            Some("expected NAME=value, with a name of ASCII letters, digits, `_`, `.` and `-`")
        }
        DiagnosticCode::UnterminatedQuote => Some("the closing quote is missing"),
        _ if code.severity() == Severity::Error => Some(code.message()),
        _ => None,
    }
}
