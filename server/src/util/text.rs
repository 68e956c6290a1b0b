//! Decodes user-supplied text, and escapes it for use in messages.

#[cfg(not(feature = "simulation"))]
pub(crate) use conclave_shared::plan::source::decode;

/// Writes control characters as escapes such as `\r`. A terminal would hide or execute them.
#[must_use]
pub(crate) fn escape_controls(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        match c.is_control() || c == '\u{feff}' {
            true => escaped.extend(c.escape_default()),
            false => escaped.push(c),
        }
    }
    escaped
}
