//! Readable views of binary values: their strings, and the fields of a Kubernetes object.

/// The start of an object that Kubernetes stores as protobuf.
pub const KUBERNETES: &[u8] = b"k8s\0";
/// Shorter runs of printable characters are mostly chance.
const SHORTEST_STRING: usize = 4;
/// Messages nested deeper are shown as bytes. This bounds the recursion and the indentation.
const DEEPEST: usize = 16;

/// Lists the runs of printable characters, each after its offset, as `strings -t x` does.
#[must_use]
pub fn strings(bytes: &[u8]) -> String {
    let (mut out, mut offset) = (String::new(), 0);
    for chunk in bytes.utf8_chunks() {
        for piece in chunk.valid().split_inclusive(char::is_control) {
            let run = piece.trim_end_matches(char::is_control);
            if run.chars().count() >= SHORTEST_STRING {
                out.push_str(&format!("{offset:08x}  {run}\n"));
            }
            offset += piece.len();
        }
        offset += chunk.invalid().len();
    }
    out
}

/// Lists the fields of a Kubernetes object by number, as `protoc --decode_raw` does: the value does
/// not contain their names. `None` for any other value.
#[must_use]
pub fn fields(bytes: &[u8]) -> Option<String> {
    let mut out = String::new();
    write_message(&message(bytes.strip_prefix(KUBERNETES)?)?, 0, &mut out);
    Some(out)
}

/// A field's value in the protobuf wire format.
enum WireValue<'a> {
    Number(u64),
    /// A number of 32 or 64 bits, little-endian.
    Fixed(&'a [u8]),
    /// A string, bytes or a message; the format does not say which.
    Bytes(&'a [u8]),
}

fn varint(rest: &mut &[u8]) -> Option<u64> {
    let mut number = 0;
    for shift in (0..64).step_by(7) {
        let byte = *rest.split_off_first()?;
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}

/// Splits a message into its fields; `None` if the bytes are not a message.
fn message(mut rest: &[u8]) -> Option<Vec<(u64, WireValue<'_>)>> {
    let mut fields = Vec::new();
    while !rest.is_empty() {
        let tag = varint(&mut rest).filter(|tag| tag >> 3 != 0)?;
        let value = match tag & 7 {
            0 => WireValue::Number(varint(&mut rest)?),
            1 => WireValue::Fixed(rest.split_off(..8)?),
            2 => {
                let length = usize::try_from(varint(&mut rest)?).ok()?;
                WireValue::Bytes(rest.split_off(..length)?)
            }
            5 => WireValue::Fixed(rest.split_off(..4)?),
            _ => return None,
        };
        fields.push((tag >> 3, value));
    }
    Some(fields)
}

fn write_message(fields: &[(u64, WireValue<'_>)], depth: usize, out: &mut String) {
    let indent = "  ".repeat(depth);
    for (number, value) in fields {
        out.push_str(&format!("{indent}{number}"));
        match value {
            WireValue::Number(value) => out.push_str(&format!(": {}", value.cast_signed())),
            WireValue::Fixed(bytes) => {
                out.push_str(": 0x");
                out.extend(bytes.iter().rev().map(|byte| format!("{byte:02x}")));
            }
            WireValue::Bytes(bytes) => match nested(bytes).filter(|_| depth < DEEPEST) {
                Some(inner) => {
                    out.push_str(" {\n");
                    write_message(&inner, depth + 1, out);
                    out.push_str(&format!("{indent}}}"));
                }
                None => out.push_str(&format!(": {}", literal(bytes, &indent))),
            },
        }
        out.push('\n');
    }
}

/// Reads bytes as a message, unless they are a line of text: many short words are valid messages.
fn nested(bytes: &[u8]) -> Option<Vec<(u64, WireValue<'_>)>> {
    let is_line = str::from_utf8(bytes).is_ok_and(|text| !text.contains(char::is_control));
    (!is_line).then(|| message(bytes))?
}

/// Quotes a text, with further lines indented. Other bytes are only counted.
fn literal(bytes: &[u8], indent: &str) -> String {
    match str::from_utf8(bytes).ok().filter(|text| is_plain(text)) {
        Some(text) => format!("\"{}\"", text.replace('\n', &format!("\n{indent}    "))),
        None => format!("(binary, {} B)", bytes.len()),
    }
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

    const POD: &[u8] =
        b"k8s\0\x0a\x09\x0a\x02v1\x12\x03Pod\x12\x12\x0a\x02hi\x10\xac\x02\x1a\x02\xff\xfe\x25\x01\0\0\0\x2a\0";

    #[test]
    fn a_kubernetes_object_is_listed_by_field_number() {
        let expected = "1 {\n  1: \"v1\"\n  2: \"Pod\"\n}\n2 {\n  1: \"hi\"\n  2: 300\n  \
                        3: (binary, 2 B)\n  4: 0x00000001\n  5: \"\"\n}\n";
        assert_eq!(fields(POD).as_deref(), Some(expected));
    }

    #[test]
    fn other_and_damaged_values_have_no_fields() {
        assert_eq!(fields(&POD[4..]), None);
        assert_eq!(fields(&POD[..POD.len() - 1]), None);
        assert_eq!(
            fields(b"k8s\0\x0a\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01"),
            None
        );
    }

    #[test]
    fn deep_nesting_is_cut() {
        let mut bytes = Vec::new();
        for _ in 0..60 {
            bytes.splice(..0, [0x0a, u8::try_from(bytes.len()).unwrap()]);
        }
        let listed = fields(&[KUBERNETES, &bytes].concat()).unwrap();
        assert_eq!(listed.matches('{').count(), DEEPEST);
    }

    #[test]
    fn strings_have_their_offsets() {
        let bytes = [b"ab\0name\xff\x01".as_slice(), "größe".as_bytes()].concat();
        assert_eq!(strings(&bytes), "00000003  name\n00000009  größe\n");
    }
}
