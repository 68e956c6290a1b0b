//! Quotes the words of commands that are printed for a person to run.

use std::path::Path;

use super::text::escape_controls;

/// Quotes a word for a shell. The result has no control characters, so a terminal can show it.
#[must_use]
pub fn quoted(word: &[u8]) -> String {
    let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b"/._-:,@+".contains(byte);
    match str::from_utf8(word) {
        Ok(text) if !word.is_empty() && word.iter().all(is_plain) => text.to_owned(),
        Ok(text) if escape_controls(text) == text => format!("'{}'", text.replace('\'', r"'\''")),
        _ => {
            let escaped = word.iter().map(|byte| {
                if is_plain(byte) {
                    char::from(*byte).to_string()
                } else {
                    format!("\\{byte:03o}")
                }
            });
            format!("$'{}'", escaped.collect::<String>())
        }
    }
}

/// Returns a flag with its quoted value. A value that begins with a dash must not look like a flag.
#[must_use]
pub fn flag(name: &str, value: &str) -> String {
    let separator = if value.starts_with('-') { '=' } else { ' ' };
    format!("{name}{separator}{}", quoted(value.as_bytes()))
}

/// Quotes a path for a shell. The result does not look like a flag.
#[must_use]
pub fn quoted_path(path: &Path) -> String {
    match path.as_os_str().as_encoded_bytes() {
        bytes @ [b'-', ..] => quoted(&[b"./", bytes].concat()),
        bytes => quoted(bytes),
    }
}
