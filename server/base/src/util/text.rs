//! Escapes user-supplied text for use in messages.

/// Writes control characters as escapes such as `\r`. A terminal would hide or execute them.
#[must_use]
pub fn escape_controls(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        match c.is_control() || c == '\u{feff}' {
            true => escaped.extend(c.escape_default()),
            false => escaped.push(c),
        }
    }
    escaped
}
