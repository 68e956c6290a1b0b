//! Decodes the text of files and request bodies, for the server, the commands and the dashboard.
//!
//! Only a byte order mark makes a text UTF-16. Nothing is guessed, and no invalid byte is replaced.
//! A text has no zero character: UTF-16 without a mark would otherwise pass as UTF-8.
//!
//! The standard library decodes, because `encoding_rs` would add the tables of all its encodings to
//! the dashboard's download.

use std::borrow::Cow;
use std::error::Error;
use std::fmt;
use std::io::{self, Cursor, Read};

/// Bytes that a [`TextReader`] takes from its input at once.
const CHUNK_BYTES: u64 = 64 << 10;

/// Why bytes are no readable text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TextFault {
    /// There is no byte order mark and no zero byte, so this may be text in a legacy encoding.
    NotUtf8,
    /// There is no byte order mark, but a zero byte.
    ZeroByte,
    /// The bytes are not in the encoding that their mark names.
    Damaged,
    Utf32,
}

impl fmt::Display for TextFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NotUtf8 => "this is not text in UTF-8",
            Self::ZeroByte => {
                "zero bytes show binary data, or UTF-16 or UTF-32 without a byte order mark"
            }
            Self::Damaged => "the text is cut off, or not in the encoding of its byte order mark",
            Self::Utf32 => "UTF-32 is not supported",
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

impl From<TextError> for io::Error {
    fn from(error: TextError) -> Self {
        Self::new(io::ErrorKind::InvalidData, error)
    }
}

/// Decodes UTF-8, or UTF-16 with a byte order mark. The text does not include the mark.
///
/// # Errors
///
/// The bytes have another encoding, are damaged, or are no text.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, TextError> {
    let (encoding, bytes) = TextEncoding::by_mark(bytes)?;
    let (text, rest) = encoding.decode_start(bytes);
    if rest.is_empty() {
        return Ok(text);
    }
    Err(encoding.error(1 + line_ends(&text), rest))
}

fn line_ends(text: &str) -> usize {
    text.matches('\n').count()
}

#[derive(Debug, Clone, Copy)]
enum TextEncoding {
    Unmarked,
    Utf8,
    /// Has the function that joins two bytes in their order.
    Utf16(fn([u8; 2]) -> u16),
}

impl TextEncoding {
    /// Returns the encoding, and the bytes after its mark.
    fn by_mark(bytes: &[u8]) -> Result<(Self, &[u8]), TextError> {
        match bytes {
            // This comes first, because one of these marks begins with a mark of UTF-16.
            [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => Err(TextError {
                fault: TextFault::Utf32,
                line: 1,
            }),
            [0xef, 0xbb, 0xbf, rest @ ..] => Ok((Self::Utf8, rest)),
            [0xff, 0xfe, rest @ ..] => Ok((Self::Utf16(u16::from_le_bytes), rest)),
            [0xfe, 0xff, rest @ ..] => Ok((Self::Utf16(u16::from_be_bytes), rest)),
            _ => Ok((Self::Unmarked, bytes)),
        }
    }

    /// Returns the text before the first invalid, incomplete or zero character, and the other bytes.
    fn decode_start(self, bytes: &[u8]) -> (Cow<'_, str>, &[u8]) {
        let Self::Utf16(unit) = self else {
            // `from_utf8` is much faster than `utf8_chunks`, and valid text is the usual case.
            let valid = str::from_utf8(bytes)
                .unwrap_or_else(|_| bytes.utf8_chunks().next().map_or("", |it| it.valid()));
            let text = valid.split_once('\0').map_or(valid, |(before, _)| before);
            return (Cow::Borrowed(text), &bytes[text.len()..]);
        };
        let (pairs, _) = bytes.as_chunks::<2>();
        let characters = char::decode_utf16(pairs.iter().copied().map(unit)).map_while(Result::ok);
        // A unit gives at most three bytes, so the text is never copied to grow.
        let (mut text, mut units) = (String::with_capacity(3 * pairs.len()), 0);
        for character in characters.take_while(|it| *it != '\0') {
            text.push(character);
            units += character.len_utf16();
        }
        (Cow::Owned(text), &bytes[2 * units..])
    }

    /// Explains why the first character of `rest` cannot be decoded.
    fn error(self, line: usize, rest: &[u8]) -> TextError {
        let fault = match self {
            Self::Unmarked if rest.contains(&0) => TextFault::ZeroByte,
            Self::Unmarked => TextFault::NotUtf8,
            Self::Utf8 | Self::Utf16(_) => TextFault::Damaged,
        };
        TextError { fault, line }
    }
}

/// Gives the UTF-8 that [`decode`] would give, for an input of any size. A read fails with a
/// [`TextError`] after all the text before the fault.
#[derive(Debug)]
pub struct TextReader<R> {
    input: R,
    has_ended: bool,
    encoding: TextEncoding,
    undecoded: Vec<u8>,
    decoded: Cursor<String>,
    /// The line in which `undecoded` begins.
    line: usize,
}

impl<R: Read> TextReader<R> {
    /// Reads the start of the input.
    ///
    /// # Errors
    ///
    /// The input cannot be read, or has the mark of UTF-32.
    pub fn new(input: R) -> io::Result<Self> {
        let mut reader = Self {
            input,
            has_ended: false,
            encoding: TextEncoding::Unmarked,
            undecoded: Vec::new(),
            decoded: Cursor::default(),
            line: 1,
        };
        reader.read_chunk()?;
        let (encoding, rest) = TextEncoding::by_mark(&reader.undecoded)?;
        reader.encoding = encoding;
        reader.undecoded = rest.to_vec();
        Ok(reader)
    }

    fn read_chunk(&mut self) -> io::Result<()> {
        // After its end, a terminal would wait for more input.
        if !self.has_ended {
            let mut chunk = self.input.by_ref().take(CHUNK_BYTES);
            chunk.read_to_end(&mut self.undecoded)?;
            self.has_ended = chunk.limit() > 0;
        }
        Ok(())
    }

    fn decode_chunk(&mut self) -> io::Result<()> {
        self.read_chunk()?;
        let (text, rest) = self.encoding.decode_start(&self.undecoded);
        // A chunk may end inside a character. One that the next chunk does not complete is invalid.
        if text.is_empty() && !rest.is_empty() {
            return Err(self.encoding.error(self.line, rest).into());
        }
        self.line += line_ends(&text);
        self.decoded = Cursor::new(text.into_owned());
        self.undecoded = rest.to_vec();
        Ok(())
    }
}

impl<R: Read> Read for TextReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.decoded.position() == self.decoded.get_ref().len() as u64 {
            self.decode_chunk()?;
        }
        self.decoded.read(buffer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16(text: &str, order: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(order).collect()
    }

    /// Decodes the bytes whole and as a stream, which must agree.
    fn decoded(bytes: &[u8]) -> Result<String, TextError> {
        let streamed = TextReader::new(bytes).and_then(io::read_to_string);
        let streamed = streamed.map_err(|error| error.downcast::<TextError>().unwrap());
        assert_eq!(streamed, decode(bytes).map(Cow::into_owned));
        streamed
    }

    #[test]
    fn a_text_is_decoded_by_its_mark_wherever_a_chunk_ends() {
        let long = "😀".repeat(CHUNK_BYTES as usize);
        let mut texts = vec![String::new(), "ü\r\n\u{fffd}".to_owned()];
        texts.extend((0..4).map(|shift| format!("{}{long}", "a".repeat(shift))));
        for text in texts {
            let marked = format!("\u{feff}{text}");
            for bytes in [
                text.as_bytes(),
                marked.as_bytes(),
                &utf16(&marked, u16::to_le_bytes)[..],
                &utf16(&marked, u16::to_be_bytes)[..],
            ] {
                assert_eq!(decoded(bytes).unwrap(), text);
            }
        }
    }

    #[test]
    fn an_error_has_the_cause_and_the_line() {
        let lines = 3 * CHUNK_BYTES as usize;
        let long = [vec![b'\n'; lines], vec![0xfc]].concat();
        for (bytes, fault, line) in [
            (&b"a\nZ\xfcrich"[..], TextFault::NotUtf8, 2),
            (b"a\xc3", TextFault::NotUtf8, 1),
            (&long[..], TextFault::NotUtf8, lines + 1),
            (b"{\0}\0", TextFault::ZeroByte, 1),
            (b"\0{\0}", TextFault::ZeroByte, 1),
            (b"\xfc\0=\0", TextFault::ZeroByte, 1),
            (b"{\0\0\0}\0\0\0", TextFault::ZeroByte, 1),
            // `>>` in Windows PowerShell appends UTF-16 to any file.
            (b"a\r\nb\0", TextFault::ZeroByte, 2),
            (b"\xef\xbb\xbfZ\xfcrich", TextFault::Damaged, 1),
            (b"\xff\xfe\n\0a", TextFault::Damaged, 2),
            (b"\xff\xfe\x00\xd8a\0", TextFault::Damaged, 1),
            (b"\xfe\xff\0a\0\0", TextFault::Damaged, 1),
            (b"\xff\xfe\0\0a\0\0\0", TextFault::Utf32, 1),
            (b"\0\0\xfe\xff\0\0\0a", TextFault::Utf32, 1),
        ] {
            assert_eq!(decoded(bytes), Err(TextError { fault, line }));
        }
    }

    #[test]
    fn a_reader_needs_no_end_of_its_input() {
        let input = b"\xff\xfe".chain(io::repeat(0x4e));
        let mut start = [0; 3];
        let mut reader = TextReader::new(input).unwrap();
        reader.read_exact(&mut start).unwrap();
        assert_eq!(str::from_utf8(&start), Ok("\u{4e4e}"));
    }
}
