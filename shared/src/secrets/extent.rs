//! Finds where a value ends, by quotes, brackets and indentation. In doubt, it ends later.

/// What is known of a line up to some position in it.
#[derive(Clone, Copy, Default)]
pub(super) struct LineState {
    pub(super) start: usize,
    pub(super) depth: usize,
    /// A word or a bracket has been read.
    pub(super) is_begun: bool,
    /// A double quote is open.
    pub(super) is_quoted: bool,
    pub(super) has_comment: bool,
}

/// Splits a text after its indentation, which includes the dashes of a list.
pub(super) fn indented(text: &str) -> (&str, &str) {
    let mut depth = 0;
    while let [b' ' | b'\t', ..] | [b'-', b' ' | b'\r' | b'\n', ..] = text.as_bytes()[depth..] {
        depth += 1;
    }
    text.split_at(depth)
}

pub(super) fn line_length(text: &str) -> usize {
    text.find(['\r', '\n']).unwrap_or(text.len())
}

/// Returns the length of the value that `text` begins with, and the bytes read to find it. A value
/// has the rest of its line and the lines indented below it, unless one of `stops` ends it earlier.
pub(super) fn value_length(text: &str, line: LineState, stops: &[u8]) -> (usize, usize) {
    let bytes = text.as_bytes();
    let mut end = match bytes {
        // As in `"Enter the password:",`, where the quote opens nothing.
        [b'"', b',' | b'}' | b'\r' | b'\n', ..] if line.is_quoted => 0,
        _ => enclosed_length(text),
    };
    let is_closed = |next: u8| line.is_begun && b" \r\n,;)}]/>".contains(&next);
    match bytes[end..] {
        [b',', b'\r' | b'\n', ..] if end > 0 => return (end, end),
        [next, ..] if end > 0 && is_closed(next) => return (end, end),
        _ => {}
    }
    while let Some(byte) = bytes.get(end).filter(|it| !b"\r\n".contains(it)) {
        let is_stop = stops.contains(byte) || (*byte == b'"' && line.is_quoted);
        if is_stop && (*byte == b' ' || !bytes.get(end + 1).is_some_and(u8::is_ascii_alphanumeric))
        {
            return (end, end);
        }
        // A backslash escapes a quote, or continues the line.
        end += match bytes[end..] {
            [b'\\', b'\r', b'\n', ..] => 3,
            [b'\\', _, ..] => 2,
            _ => 1,
        };
    }
    let mut read = end;
    while read < text.len() && !line.has_comment {
        let (indentation, rest) = indented(&text[read + 1..]);
        let is_below = indentation.len() > line.depth;
        read += 1 + indentation.len();
        if !is_below && !rest.starts_with(['\r', '\n', '#']) {
            break;
        }
        read += line_length(rest);
        end = if is_below { read } else { end };
    }
    (end, read)
}

/// Returns the length of the string, brackets or here-document that `text` begins with, or 0.
/// What is not closed reaches to the end of the text.
fn enclosed_length(text: &str) -> usize {
    let until = |from: usize, end: &str| {
        let found = text[from..].find(end);
        found.map_or(text.len(), |at| from + at + end.len())
    };
    match text.as_bytes() {
        [b'"', b'"', b'"', ..] | [b'\'', b'\'', b'\'', ..] => return until(3, &text[..3]),
        [b'<', b'<', ..] => {
            let first = &text[..line_length(text)];
            return until(first.len(), first.trim_matches(['<', '-', '"', '\'', ' ']));
        }
        [b'"' | b'\'' | b'`' | b'[' | b'{' | b'(', ..] | [b'$', b'{' | b'(', ..] => {}
        _ => return 0,
    }
    let (mut depth, mut quote, mut bytes) = (0, None, text.bytes().enumerate());
    while let Some((at, byte)) = bytes.next() {
        match (quote, byte) {
            (Some(_), b'\\') => drop(bytes.next()),
            (Some(open), _) if open == byte => quote = None,
            (None, b'"' | b'\'' | b'`') => quote = Some(byte),
            (None, b'[' | b'{' | b'(') => depth += 1,
            (None, b']' | b'}' | b')') => depth -= 1,
            _ => {}
        }
        if at > 0 && depth == 0 && quote.is_none() {
            return at + 1;
        }
    }
    text.len()
}
