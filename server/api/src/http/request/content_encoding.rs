//! Compressed request bodies (RFC 9110 §8.4). Limits apply to the decoded bytes.

use std::io::{self, Read};

use bytes::Bytes;
use conclave_shared::{ErrorCode, limits};
use flate2::bufread::{DeflateDecoder, MultiGzDecoder, ZlibDecoder};
use http::header::{CONTENT_ENCODING, TRANSFER_ENCODING};
use http::{HeaderMap, HeaderName};

use crate::http::error::Failure;

/// Maximum number of nested content encodings.
const MAX_ENCODINGS: usize = 4;
/// First byte of large-window brotli, which HTTP does not allow. Decoding it can take 1 GiB of
/// memory.
const BROTLI_LARGE_WINDOW: u8 = 0x11;

/// A supported value of `Content-Encoding`.
#[derive(Debug, Clone, Copy)]
pub(super) enum Compression {
    Gzip,
    Deflate,
    Brotli,
}

/// Returns the compressions of a body in the order in which they were applied.
///
/// # Errors
///
/// 415 for an unknown `Content-Encoding`, 501 for a `Transfer-Encoding` other than `chunked`.
pub(super) fn of(headers: &HeaderMap) -> Result<Vec<Compression>, Failure> {
    if let Some(other) = words(headers, &TRANSFER_ENCODING)
        .iter()
        .find(|word| *word != "chunked")
    {
        let detail = format!(
            "`Transfer-Encoding: {other}` is not supported; use `chunked`, and `Content-Encoding` to compress"
        );
        return Err(Failure::new(ErrorCode::NotBuilt, detail));
    }
    let mut layers = Vec::new();
    for word in words(headers, &CONTENT_ENCODING) {
        match &*word {
            "gzip" | "x-gzip" => layers.push(Compression::Gzip),
            "deflate" => layers.push(Compression::Deflate),
            "br" => layers.push(Compression::Brotli),
            other if other == "identity" || is_character_set(other) => {}
            other => {
                let detail = format!(
                    "`Content-Encoding: {other}` is not supported; use gzip, deflate, br or identity"
                );
                return Err(Failure::new(ErrorCode::UnsupportedEncoding, detail));
            }
        }
    }
    if layers.len() > MAX_ENCODINGS {
        return Err(Failure::invalid(format!(
            "`Content-Encoding` has more than {MAX_ENCODINGS} encodings"
        )));
    }
    Ok(layers)
}

fn words(headers: &HeaderMap, name: &HeaderName) -> Vec<String> {
    let lines = headers.get_all(name).iter();
    let words = lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b','));
    let words = words
        .map(<[u8]>::trim_ascii)
        .filter(|word| !word.is_empty());
    words
        .map(|word| String::from_utf8_lossy(word).to_ascii_lowercase())
        .collect()
}

/// Recognises a character set, which some clients send as `Content-Encoding` by mistake.
fn is_character_set(word: &str) -> bool {
    encoding_rs::Encoding::for_label(word.as_bytes()).is_some()
        || ["utf", "latin", "iso", "cp", "charset="]
            .iter()
            .any(|family| word.starts_with(family))
}

/// Decompresses a body. Blocks.
///
/// # Errors
///
/// 400 for damaged or incomplete data, 413 above [`limits::BODY_BYTES`].
pub(super) fn decode(layers: &[Compression], mut body: Bytes) -> Result<Bytes, Failure> {
    for layer in layers.iter().rev() {
        let decoded = layer.decode(&body).map_err(|error| {
            Failure::invalid(format!(
                "the body does not match its `Content-Encoding`: {error}; with curl, send it with --data-binary"
            ))
        })?;
        if decoded.len() > limits::BODY_BYTES {
            return Err(Failure::too_large(
                "the decompressed body is too large",
                limits::BODY_BYTES,
            ));
        }
        body = super::body::without_spare_capacity(decoded);
    }
    Ok(body)
}

impl Compression {
    /// Decompresses at most one byte more than the body limit, so the caller can detect an excess.
    fn decode(self, mut input: &[u8]) -> io::Result<Vec<u8>> {
        let decoder: Box<dyn Read + '_> = match self {
            Self::Gzip => Box::new(MultiGzDecoder::new(&mut input)),
            Self::Deflate if has_zlib_header(input) => Box::new(ZlibDecoder::new(&mut input)),
            // .NET and PHP send `deflate` without the zlib header.
            Self::Deflate => Box::new(DeflateDecoder::new(&mut input)),
            Self::Brotli if input.first() == Some(&BROTLI_LARGE_WINDOW) => {
                return Err(io::Error::other("large-window brotli is not supported"));
            }
            Self::Brotli => Box::new(brotli_decompressor::Decompressor::new(&mut input, 4 << 10)),
        };
        let mut decoded = Vec::new();
        let mut limited = decoder.take(limits::BODY_BYTES as u64 + 1);
        limited.read_to_end(&mut decoded)?;
        // Read again: the brotli decoder reports trailing data only on the read after its stream
        // ends.
        limited.read_to_end(&mut decoded)?;
        drop(limited);
        if !input.is_empty() && decoded.len() <= limits::BODY_BYTES {
            return Err(io::Error::other("extra data follows the compressed stream"));
        }
        Ok(decoded)
    }
}

/// Checks the compression method and the checksum of a zlib header (RFC 1950 §2.2).
fn has_zlib_header(bytes: &[u8]) -> bool {
    matches!(bytes, [method, flags, ..] if method & 0x0f == 8 && u16::from_be_bytes([*method, *flags]).is_multiple_of(31))
}
