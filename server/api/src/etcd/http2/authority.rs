//! Lets a client send any `:authority`. h2 resets a call unless it is one host and port, but some gRPC
//! clients send a list of addresses. If a connection's first call does so, its header blocks are
//! rewritten before h2 reads them: the value moves to `host`. Other connections pass unchanged.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use http::HeaderValue;
use http::uri::Authority;
use loona_hpack::Decoder;
use loona_hpack::encoder::encode_integer;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

const PREFACE_BYTES: usize = 24;
/// A frame begins with its length in three bytes, its type, its flags, and its stream in four bytes.
const HEAD_BYTES: usize = 9;
/// The protocol's defaults, which this server does not change.
const PAYLOAD_BYTES: usize = 16 << 10;
const TABLE_BYTES: usize = 4 << 10;
/// Largest header block, encoded or decoded. It is above h2's limit, which ends only the call.
const BLOCK_BYTES: usize = 2 * super::HEADER_BYTES as usize;
/// What a field counts in addition to its name and value (RFC 7541 §4.1).
const FIELD_BYTES: usize = 32;
/// Most fields in a block. The decoder cannot be stopped, and builds a table for each Huffman text.
const MAX_BLOCK_FIELDS: usize = 128;
const PRIORITY_BYTES: usize = 5;

const HEADERS: u8 = 1;
const CONTINUATION: u8 = 9;
const END_STREAM: u8 = 0x01;
const END_HEADERS: u8 = 0x04;
const PADDED: u8 = 0x08;
const PRIORITY: u8 = 0x20;

/// A connection whose incoming bytes pass an [`AuthorityFilter`].
pub(in crate::etcd) struct AnyAuthority<S> {
    stream: S,
    /// `None` once the connection needs no rewriting.
    filter: Option<Box<AuthorityFilter>>,
    output: Bytes,
}

struct AuthorityFilter {
    input: BytesMut,
    has_preface: bool,
    is_rewriting: bool,
    decoder: Decoder<'static>,
    /// The unfinished header block, and the size of its frames at the start of `input`.
    block: Vec<u8>,
    block_frames_bytes: usize,
}

/// The filter cannot go on, or need not. Its input still begins with the frames in question.
struct FilterEnded;

impl AuthorityFilter {
    /// Returns the next bytes for h2; `None` if more input is needed.
    fn next(&mut self) -> Result<Option<Bytes>, FilterEnded> {
        if !self.has_preface {
            self.has_preface = self.input.len() >= PREFACE_BYTES;
            return Ok(self
                .has_preface
                .then(|| self.input.split_to(PREFACE_BYTES).freeze()));
        }
        while let Some((head, rest)) =
            self.input[self.block_frames_bytes..].split_first_chunk::<HEAD_BYTES>()
        {
            let (length, kind, flags) = ((&head[..]).get_uint(3) as usize, head[3], head[4]);
            if length > PAYLOAD_BYTES || self.block_frames_bytes + length > BLOCK_BYTES {
                return Err(FilterEnded);
            }
            let Some(payload) = rest.get(..length) else {
                break;
            };
            self.block
                .extend_from_slice(match (self.block_frames_bytes, kind) {
                    (0, HEADERS) => fragment(payload, flags).ok_or(FilterEnded)?,
                    (0, _) => return Ok(Some(self.input.split_to(HEAD_BYTES + length).freeze())),
                    (_, CONTINUATION) if head[5..] == self.input[5..HEAD_BYTES] => payload,
                    _ => return Err(FilterEnded),
                });
            self.block_frames_bytes += HEAD_BYTES + length;
            if flags & END_HEADERS != 0 {
                let block = self.rewritten_block()?;
                let frames = self
                    .input
                    .split_to(std::mem::take(&mut self.block_frames_bytes));
                return Ok(Some(framed(&block, &frames[..HEAD_BYTES])));
            }
        }
        Ok(None)
    }

    fn rewritten_block(&mut self) -> Result<Vec<u8>, FilterEnded> {
        skip_fields(&self.block).ok_or(FilterEnded)?;
        let (mut block, mut bytes, mut invalid) = (Vec::new(), 0, None);
        let decoded =
            self.decoder
                .decode_with_cb(&std::mem::take(&mut self.block), |name, value| {
                    bytes += FIELD_BYTES + name.len() + value.len();
                    if bytes > BLOCK_BYTES {
                        return;
                    }
                    if *name == *b":authority" && Authority::try_from(&*value).is_err() {
                        invalid = Some(value.into_owned());
                    } else {
                        put_field(&mut block, &name, &value);
                    }
                });
        if decoded.is_err() || bytes > BLOCK_BYTES || !(self.is_rewriting || invalid.is_some()) {
            return Err(FilterEnded);
        }
        self.is_rewriting = true;
        if let Some(host) = invalid.filter(|it| HeaderValue::from_bytes(it).is_ok()) {
            put_field(&mut block, b"host", host.trim_ascii());
        }
        Ok(block)
    }
}

/// Returns `None` if a block is cut off or has too many fields (RFC 7541 §6).
fn skip_fields(mut block: &[u8]) -> Option<()> {
    for _ in 0..MAX_BLOCK_FIELDS {
        let Some(first) = block.first() else { break };
        let (index_mask, is_literal) = match first.leading_zeros() {
            0 => (0x7f, false),
            1 => (0x3f, true),
            2 => (0x1f, false),
            _ => (0x0f, true),
        };
        let has_name = take_number(&mut block, index_mask)? == 0;
        for _ in 0..usize::from(is_literal) + usize::from(is_literal && has_name) {
            let length = take_number(&mut block, 0x7f)?;
            block = block.get(length..)?;
        }
    }
    block.is_empty().then_some(())
}

/// Reads a number that begins in the bits of `mask`. A larger one continues like a protobuf varint.
fn take_number(block: &mut &[u8], mask: u8) -> Option<usize> {
    let start = block.try_get_u8().ok()? & mask;
    let rest = if start == mask {
        prost::decode_length_delimiter(block).ok()?
    } else {
        0
    };
    rest.checked_add(start.into())
}

/// Returns the payload of a HEADERS frame without its padding and priority.
fn fragment(mut payload: &[u8], flags: u8) -> Option<&[u8]> {
    let padding = if flags & PADDED == 0 {
        0
    } else {
        payload.try_get_u8().ok()?
    };
    let start = if flags & PRIORITY == 0 {
        0
    } else {
        PRIORITY_BYTES
    };
    payload.get(start..payload.len().checked_sub(padding.into())?)
}

/// Appends a literal that is not indexed, so h2's table stays empty.
fn put_field(block: &mut Vec<u8>, name: &[u8], value: &[u8]) {
    block.push(0);
    for text in [name, value] {
        block.extend(encode_integer(text.len(), 7));
        block.extend_from_slice(text);
    }
}

/// Returns the frames of a header block, for the stream of the frame with this `head`.
fn framed(mut block: &[u8], head: &[u8]) -> Bytes {
    let (mut frames, mut kind, mut flags) = (Vec::new(), HEADERS, head[4] & END_STREAM);
    loop {
        let (part, rest) = block.split_at(block.len().min(PAYLOAD_BYTES));
        frames.put_uint(part.len() as u64, 3);
        frames.extend([
            kind,
            if rest.is_empty() {
                flags | END_HEADERS
            } else {
                flags
            },
        ]);
        frames.extend_from_slice(&head[5..]);
        frames.extend_from_slice(part);
        if rest.is_empty() {
            return frames.into();
        }
        (block, kind, flags) = (rest, CONTINUATION, 0);
    }
}

impl<S> AnyAuthority<S> {
    pub(in crate::etcd) fn new(stream: S) -> Self {
        let mut decoder = Decoder::new();
        decoder.set_max_allowed_table_size(TABLE_BYTES);
        let filter = AuthorityFilter {
            input: BytesMut::new(),
            has_preface: false,
            is_rewriting: false,
            decoder,
            block: Vec::new(),
            block_frames_bytes: 0,
        };
        Self {
            stream,
            filter: Some(Box::new(filter)),
            output: Bytes::new(),
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for AnyAuthority<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        to: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        while this.output.is_empty() {
            let Some(filter) = &mut this.filter else {
                return Pin::new(&mut this.stream).poll_read(cx, to);
            };
            match filter.next() {
                Ok(Some(output)) => this.output = output,
                Ok(None) => {
                    let before = to.filled().len();
                    ready!(Pin::new(&mut this.stream).poll_read(cx, to))?;
                    if to.filled().len() == before {
                        break;
                    }
                    filter.input.extend_from_slice(&to.filled()[before..]);
                    to.set_filled(before);
                }
                Err(FilterEnded) if filter.is_rewriting => {
                    return Poll::Ready(Err(io::Error::other("a frame is invalid or too large")));
                }
                Err(FilterEnded) => {
                    (this.output, this.filter) = (filter.input.split().freeze(), None)
                }
            }
        }
        to.put_slice(&this.output.split_to(this.output.len().min(to.remaining())));
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for AnyAuthority<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, parts)
    }

    /// h2 first asks before the preface, to choose the size from which a frame gets a write of its own.
    /// After `false` that size is 1 KiB instead of 256 bytes, so most responses stay in its own buffer.
    fn is_write_vectored(&self) -> bool {
        self.filter.as_ref().is_none_or(|it| it.has_preface) && self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

/// Returns what h2 reads of these frames, `size` bytes at a time, up to an error.
#[cfg(any(test, feature = "fuzzing"))]
fn filtered(frames: &[u8], size: usize) -> Vec<u8> {
    use futures::FutureExt as _;
    use tokio::io::AsyncReadExt as _;

    let input = [&[0; PREFACE_BYTES], frames].concat();
    let (mut stream, mut part, mut all) =
        (AnyAuthority::new(&input[..]), vec![0; size], Vec::new());
    while let Some(Ok(length @ 1..)) = stream.read(&mut part).now_or_never() {
        all.extend_from_slice(&part[..length]);
    }
    all.split_off(PREFACE_BYTES)
}

/// Filters arbitrary bytes as frames and as a header block, on both kinds of connection.
#[cfg(any(test, feature = "fuzzing"))]
pub(in crate::etcd) fn check_arbitrary(bytes: &[u8], size: usize) {
    let head = [0, 0, 0, HEADERS, 0, 0, 0, 0, 1];
    for start in [Bytes::new(), framed(b"\x41\x01#", &head)] {
        for rest in [bytes, &framed(bytes, &head)] {
            let input = [&start, rest].concat();
            let output = filtered(&input, size);
            assert_eq!(
                output,
                filtered(&input, PAYLOAD_BYTES),
                "the chunks must not matter"
            );
            assert_eq!(
                output,
                filtered(&output, size),
                "the output needs no rewriting"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use loona_hpack::Encoder;
    use rand::rngs::StdRng;
    use rand::{RngExt as _, SeedableRng as _};

    use super::*;

    const HEAD: [u8; 9] = [0, 0, 0, HEADERS, END_STREAM, 0, 0, 0, 1];
    const PING: &[u8] = b"\0\0\x08\x06\0\0\0\0\0pingping";

    /// Returns two calls. The first has padding, a priority and a continuation; the second uses the table.
    fn calls(authority: &[u8]) -> Vec<u8> {
        let (mut encoder, fields) = (
            Encoder::new(),
            [(&b":authority"[..], authority), (b"token", b"t")],
        );
        let first = encoder.encode(fields);
        let head = [
            0,
            0,
            10,
            HEADERS,
            END_STREAM | PADDED | PRIORITY,
            0,
            0,
            0,
            1,
        ];
        let more = [
            0,
            0,
            first.len() as u8 - 2,
            CONTINUATION,
            END_HEADERS,
            0,
            0,
            0,
            1,
        ];
        let second = framed(&encoder.encode(fields), &HEAD);
        [
            PING,
            &head,
            &[2, 0, 0, 0, 0, 0],
            &first[..2],
            &[0, 0],
            &more,
            &first[2..],
            PING,
            &second,
        ]
        .concat()
    }

    #[test]
    fn only_a_connection_with_an_unusual_authority_is_rewritten() {
        let call = framed(b"\0\x05token\x01t\0\x04host\x07a:1,b:2", &HEAD);
        for size in [1, 7, 999] {
            assert_eq!(filtered(&calls(b"a:1"), size), calls(b"a:1"));
            assert_eq!(
                filtered(&calls(b"a:1,b:2"), size),
                [PING, &call, PING, &call].concat()
            );
        }
    }

    #[test]
    fn a_block_that_decodes_to_too_much_ends_the_connection() {
        let start = calls(b"#initially=[a:1]");
        let long = [&b"\x40\x01a\x7f\xe9\x06"[..], &[b'x'; 1_000]].concat();
        let with = |block: &[u8]| filtered(&[&start, &framed(block, &HEAD)[..]].concat(), 64).len();
        assert!(with(&[&long[..], &[0xbe; 20]].concat()) > 21_000);
        for block in [
            [&long[..], &[0xbe; 40]].concat(),
            [0, 0x80, 0x80].repeat(129),
        ] {
            assert_eq!(with(&block), filtered(&start, 64).len());
        }
    }

    #[test]
    fn damaged_frames_cause_no_panic() {
        let mut random = StdRng::seed_from_u64(1);
        for _ in 0..3_000 {
            let mut frames = calls(b"a:1,b:2");
            for _ in 0..random.random_range(1..4) {
                let at = random.random_range(0..frames.len());
                frames[at] = random.random();
            }
            check_arbitrary(&frames, random.random_range(1..64));
        }
    }
}
