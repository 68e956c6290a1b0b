//! A `.env` file as a source. Names stay as they are written, and nothing is substituted.

use adotenv::DiagnosticCode;
use conclave_shared::plan::dotenv;

use super::collector::KeyCollector;
use super::error::SourceError;
use super::{SourceValue, memory};

/// An estimate of the memory that the parser and the keys take for a line.
const LINE_MEMORY_BYTES: usize = 600;
/// The same for a backslash, which may get a diagnostic.
const ESCAPE_MEMORY_BYTES: usize = 200;

pub(super) fn read(text: &str, keys: &mut KeyCollector<'_>) -> Result<(), SourceError> {
    let escape_bytes = text.matches('\\').count() * ESCAPE_MEMORY_BYTES;
    memory::check_room(text.lines().count() * LINE_MEMORY_BYTES + escape_bytes + 2 * text.len())?;
    let text = dotenv::prepare(text);
    let (document, diagnostics) = adotenv::parse(&text);
    for diagnostic in diagnostics {
        let line = diagnostic.line();
        if let Some(reason) = dotenv::fault(diagnostic.code()) {
            return Err(SourceError::Other(format!(
                "line {line}: not a valid .env file: {reason}"
            )));
        }
        if diagnostic.code() == DiagnosticCode::UnknownEscape {
            keys.warn(|| format!("line {line}: in double quotes, \\n, \\r and \\t are escapes; single quotes keep every backslash"));
        }
    }
    for entry in document.entries() {
        let (line, name) = (entry.line(), entry.key());
        if let Some(syntax) = foreign_syntax(entry.raw_value().unwrap_or_default()) {
            keys.warn(|| format!("line {line}: the value of `{name}` is stored with its {syntax}; put it in single quotes if that is meant"));
        }
        keys.replace(line, name, SourceValue::plain(dotenv::value(entry)))?;
    }
    Ok(())
}

/// Names the part of a written value that its author probably did not mean as text.
/// A zero character stands for `'\''`.
fn foreign_syntax(written: &str) -> Option<&'static str> {
    if written.starts_with('\'') {
        None
    } else if written.starts_with(['\0', '`', '“', '„', '‘']) {
        Some("quotation marks")
    } else if !written.starts_with('"') && written.contains('\u{a0}') {
        Some("no-break space (U+00A0)")
    } else if !written.starts_with('"')
        && (written.ends_with(" \\")
            || [r"\:", r"\=", r"\u0"].iter().any(|it| written.contains(it)))
    {
        Some("backslash, which --format properties would read as an escape")
    } else {
        let unescaped = written.replace("\\$", "");
        let has_reference = unescaped
            .split('$')
            .skip(1)
            .any(|rest| rest.starts_with(|next| matches!(next, '{' | '(' | 'A'..='Z')));
        has_reference.then_some("`$`, and nothing is substituted")
    }
}
