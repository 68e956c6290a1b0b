//! Decodes the text of files and request bodies, for the server, the commands and the dashboard.
//!
//! Only a byte order mark makes a text UTF-16. Nothing is guessed, and no invalid byte is replaced.
//! A text has no zero character: UTF-16 without a mark would otherwise pass as UTF-8.
//!
//! `encoding_rs` only reads the mark. Its decoders would add the tables of all encodings to the
//! dashboard's download.

use std::borrow::Cow;
use std::error::Error;
use std::fmt;

use encoding_rs::{Encoding, UTF_8, UTF_16BE};

/// Why bytes are no readable text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TextFault {
    /// There is no byte order mark and no zero byte, so this may be text in a legacy encoding.
    NotUtf8,
    ZeroByte,
    /// The bytes are not in the encoding that their mark names.
    Damaged,
}

impl fmt::Display for TextFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NotUtf8 => "this is not text in UTF-8",
            Self::ZeroByte => {
                "zero bytes show binary data, UTF-32, or UTF-16 without a byte order mark"
            }
            Self::Damaged => "the text is cut off, or not in the encoding of its byte order mark",
        })
    }
}

/// A fault and its line. It is shown with the advice for a file, and quotes none of the text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TextError {
    pub fault: TextFault,
    /// The first line is 1.
    pub line: usize,
}

impl fmt::Display for TextError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { fault, line } = self;
        write!(f, "line {line}: {fault}; save the file as UTF-8 text")
    }
}

impl Error for TextError {}

/// Decodes UTF-8, or UTF-16 with a byte order mark. The text does not include the mark.
///
/// # Errors
///
/// The bytes have another encoding, are damaged, or are no text.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, TextError> {
    let mark = Encoding::for_bom(bytes);
    let (encoding, length) = mark.unwrap_or((UTF_8, 0));
    let bytes = &bytes[length..];
    let (text, is_whole) = if encoding == UTF_8 {
        valid_utf8(bytes)
    } else if encoding == UTF_16BE {
        valid_utf16(bytes, u16::from_be_bytes)
    } else {
        valid_utf16(bytes, u16::from_le_bytes)
    };
    let zero = text.find('\0');
    let fault = match zero {
        None if is_whole => return Ok(text),
        None if mark.is_some() => TextFault::Damaged,
        None if !bytes.contains(&0) => TextFault::NotUtf8,
        _ => TextFault::ZeroByte,
    };
    let line = text[..zero.unwrap_or(text.len())].split('\n').count();
    Err(TextError { fault, line })
}

/// Returns the text before the first invalid character, and whether that is all.
fn valid_utf8(bytes: &[u8]) -> (Cow<'_, str>, bool) {
    match str::from_utf8(bytes) {
        Ok(text) => (text.into(), true),
        Err(error) => (
            String::from_utf8_lossy(&bytes[..error.valid_up_to()]),
            false,
        ),
    }
}

/// As [`valid_utf8`]. `unit` joins two bytes in their order.
fn valid_utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> (Cow<'static, str>, bool) {
    let units = bytes.as_chunks().0.iter().copied().map(unit);
    let text: String = char::decode_utf16(units).map_while(Result::ok).collect();
    let is_whole = 2 * text.encode_utf16().count() == bytes.len();
    (text.into(), is_whole)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16(text: &str, order: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(order).collect()
    }

    #[test]
    fn a_text_is_decoded_by_its_mark() {
        for text in ["", "ü\r\n\u{fffd}😀"] {
            let marked = format!("\u{feff}{text}");
            for bytes in [
                text.as_bytes(),
                marked.as_bytes(),
                &utf16(&marked, u16::to_le_bytes)[..],
                &utf16(&marked, u16::to_be_bytes)[..],
            ] {
                assert_eq!(decode(bytes).unwrap(), text);
            }
        }
    }

    #[test]
    fn an_error_has_the_cause_and_the_line() {
        for (bytes, fault, line) in [
            (&b"a\nZ\xfcrich"[..], TextFault::NotUtf8, 2),
            (b"a\xc3", TextFault::NotUtf8, 1),
            (b"{\0}\0", TextFault::ZeroByte, 1),
            (b"\0{\0}", TextFault::ZeroByte, 1),
            (b"\xfc\0=\0", TextFault::ZeroByte, 1),
            // `>>` in Windows PowerShell appends UTF-16 to any file.
            (b"a\r\nb\0", TextFault::ZeroByte, 2),
            (b"\xff\xfe\0\0a\0\0\0", TextFault::ZeroByte, 1),
            (b"\0\0\xfe\xff\0\0\0a", TextFault::ZeroByte, 1),
            (b"\xef\xbb\xbfZ\xfcrich", TextFault::Damaged, 1),
            (b"\xff\xfe\n\0a", TextFault::Damaged, 2),
            (b"\xff\xfe\x00\xd8a\0", TextFault::Damaged, 1),
        ] {
            assert_eq!(decode(bytes), Err(TextError { fault, line }));
        }
    }
}
