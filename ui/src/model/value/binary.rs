//! The readable parts of binary values.

/// Shorter runs of printable characters are mostly chance.
const MIN_STRING_CHARS: usize = 4;

/// Lists the runs of printable characters, each after its offset, as `strings -t x` does.
#[must_use]
pub fn strings(bytes: &[u8]) -> String {
    let (mut out, mut offset) = (String::new(), 0);
    for chunk in bytes.utf8_chunks() {
        for piece in chunk.valid().split_inclusive(char::is_control) {
            let run = piece.trim_end_matches(char::is_control);
            if run.chars().count() >= MIN_STRING_CHARS {
                out.push_str(&format!("{offset:08x}  {run}\n"));
            }
            offset += piece.len();
        }
        offset += chunk.invalid().len();
    }
    out
}

/// Returns whether a text has no control characters but white space and a terminal's escapes.
#[must_use]
pub fn is_plain(text: &str) -> bool {
    let is_control = |byte: u8| byte < b' ' && !byte.is_ascii_whitespace() && byte != 0x1b;
    !text.bytes().any(is_control)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strings_have_their_offsets() {
        let bytes = [b"ab\0name\xff\x01".as_slice(), "größe".as_bytes()].concat();
        assert_eq!(strings(&bytes), "00000003  name\n00000009  größe\n");
    }
}
