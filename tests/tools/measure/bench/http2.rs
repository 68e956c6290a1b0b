//! One HTTP/2 connection with one call in flight at a time (RFC 9113, RFC 7541).
//!
//! The load generator shares its cores with the servers. With the crate h2, a call to etcd costs it
//! 34 µs instead of 14, which lowers etcd's rate of reads on two cores by 30 %.
//!
//! Supports only small unary calls. Padding, continuation frames and the dynamic header table
//! (disabled in the settings) are errors.

use std::io;

use conclave_tests::secured::NodeStream;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GOAWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;

/// Marks a `SETTINGS` or `PING` frame as an acknowledgement.
const ACK: u8 = 1;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;
const PADDED: u8 = 8;

const FRAME_HEAD: usize = 9;
/// Longest frame that either side sends.
const FRAME: usize = 16_384;
/// Maximum response size, far above what the bench needs. Also each stream's window.
const ANSWER: u32 = 4 << 20;
/// Initial flow-control window of a connection.
const FIRST_WINDOW: i64 = 65_535;
/// Extra window granted to the server at the start, and refilled when half is used.
const MORE_WINDOW: u32 = 1 << 30;
/// The highest stream id. A connection that exhausts its ids is unusable.
const LAST_STREAM: u32 = (1 << 31) - 1;

/// `grpc-status` in HPACK's Huffman code.
const STATUS_HUFFMAN: [u8; 8] = [0x9a, 0xca, 0xc8, 0xb2, 0x12, 0x34, 0xda, 0x8f];
/// `0` in that code.
const OK_HUFFMAN: [u8; 1] = [0x07];

/// The client side of an HTTP/2 connection.
#[derive(Debug)]
pub(crate) struct Http2 {
    stream: NodeStream,
    next_stream: u32,
    /// Output buffer. Replies to the server's control frames are sent with the next call.
    out: Vec<u8>,
    input: Vec<u8>,
    /// Remaining send window, in bytes.
    window: i64,
    /// Bytes received since the last window update.
    received: u32,
    answer: Vec<u8>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Http2Frame<'a> {
    kind: u8,
    flags: u8,
    stream: u32,
    payload: &'a [u8],
}

impl Http2 {
    /// Starts a connection. The server's preface is read with the first response.
    pub(crate) fn new(stream: NodeStream) -> Self {
        let mut out = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
        // Disable the dynamic header table and server push, and make stream windows too large to
        // block.
        let settings = [(1_u16, 0_u32), (2, 0), (4, ANSWER)];
        let settings: Vec<_> = settings
            .iter()
            .flat_map(|(id, value)| [&id.to_be_bytes()[..], &value.to_be_bytes()].concat())
            .collect();
        put_frame(&mut out, SETTINGS, 0, 0, &settings);
        put_frame(&mut out, WINDOW_UPDATE, 0, 0, &MORE_WINDOW.to_be_bytes());
        Self {
            stream,
            next_stream: 1,
            out,
            input: Vec::with_capacity(FRAME),
            window: FIRST_WINDOW,
            received: 0,
            answer: Vec::with_capacity(4096),
        }
    }

    /// Sends a header block and a message, and returns the `grpc-status` of the answer.
    ///
    /// # Errors
    ///
    /// The message is longer than one frame, or the connection is unusable.
    pub(crate) async fn call(&mut self, head: &[u8], message: &[u8]) -> io::Result<Vec<u8>> {
        if message.len() > FRAME || self.next_stream >= LAST_STREAM {
            return Err(bad("message too long, or no stream ids left"));
        }
        let length = i64::try_from(message.len()).unwrap_or(i64::MAX);
        while self.window < length {
            self.read_more().await?;
            self.take_frames(0)?;
        }
        let stream = self.next_stream;
        self.next_stream += 2;
        self.window -= length;
        put_frame(&mut self.out, HEADERS, END_HEADERS, stream, head);
        put_frame(&mut self.out, DATA, END_STREAM, stream, message);
        self.stream.write_all(&self.out).await?;
        self.stream.flush().await?;
        self.out.clear();
        self.answer.clear();
        loop {
            self.read_more().await?;
            if let Some(status) = self.take_frames(stream)? {
                return Ok(status);
            }
        }
    }

    /// Returns the message of the last response.
    pub(crate) fn answer(&self) -> &[u8] {
        &self.answer
    }

    async fn read_more(&mut self) -> io::Result<()> {
        match self.stream.read_buf(&mut self.input).await? {
            0 => Err(io::ErrorKind::UnexpectedEof.into()),
            _ => Ok(()),
        }
    }

    /// Consumes complete frames from the input. Returns the status once the stream has ended.
    fn take_frames(&mut self, stream: u32) -> io::Result<Option<Vec<u8>>> {
        let input = std::mem::take(&mut self.input);
        let mut rest = &input[..];
        let mut status = None;
        while let Some((frame, more)) = split_frame(rest)? {
            rest = more;
            if let Some(ended) = self.take_frame(frame, stream)? {
                status = Some(ended);
            }
        }
        let taken = input.len() - rest.len();
        self.input = input;
        self.input.drain(..taken);
        Ok(status)
    }

    fn take_frame(&mut self, frame: Http2Frame<'_>, stream: u32) -> io::Result<Option<Vec<u8>>> {
        let Http2Frame {
            kind,
            flags,
            payload,
            ..
        } = frame;
        match kind {
            DATA | HEADERS if flags & PADDED != 0 => return Err(bad("unsupported frame padding")),
            HEADERS if flags & END_HEADERS == 0 => {
                return Err(bad("unsupported continuation frame"));
            }
            HEADERS if frame.stream == stream && flags & END_STREAM != 0 => {
                return find_status(payload).map(Some);
            }
            DATA => self.take_data(frame, stream)?,
            SETTINGS if flags & ACK == 0 => {
                check_settings(payload)?;
                put_frame(&mut self.out, SETTINGS, ACK, 0, &[]);
            }
            PING if flags & ACK == 0 => put_frame(&mut self.out, PING, ACK, 0, payload),
            WINDOW_UPDATE if frame.stream == 0 => self.window += i64::from(number(payload)?),
            RST_STREAM | GOAWAY => return Err(bad("the server sent RST_STREAM or GOAWAY")),
            _ => {}
        }
        Ok(None)
    }

    fn take_data(&mut self, frame: Http2Frame<'_>, stream: u32) -> io::Result<()> {
        let length = u32::try_from(frame.payload.len()).unwrap_or(u32::MAX);
        self.received += length;
        if self.received > MORE_WINDOW / 2 {
            let given = self.received.to_be_bytes();
            put_frame(&mut self.out, WINDOW_UPDATE, 0, 0, &given);
            self.received = 0;
        }
        if frame.stream != stream || frame.flags & END_STREAM != 0 {
            return Err(bad("unexpected DATA frame"));
        }
        if self.answer.len() + frame.payload.len() > ANSWER as usize {
            return Err(bad("response too long"));
        }
        self.answer.extend_from_slice(frame.payload);
        Ok(())
    }
}

/// Returns the header block of a gRPC call.
///
/// # Errors
///
/// The path or authority is too long for a one-byte length prefix.
pub(crate) fn head(authority: &str, path: &str) -> io::Result<Vec<u8>> {
    // POST and http are in the static table, as are the next three header names.
    let mut block = vec![0x83, 0x86];
    let fields: [(&[u8], &str); 4] = [
        (&[0x04], path),
        (&[0x01], authority),
        (&[0x0f, 31 - 15], "application/grpc"),
        (b"\x00\x02te", "trailers"),
    ];
    for (name, value) in fields {
        let length = u8::try_from(value.len()).unwrap_or(u8::MAX);
        if length >= 0x7f {
            return Err(bad("path or authority too long"));
        }
        block.extend_from_slice(name);
        block.push(length);
        block.extend_from_slice(value.as_bytes());
    }
    Ok(block)
}

fn put_frame(out: &mut Vec<u8>, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
    let length = u32::try_from(payload.len()).unwrap_or(u32::MAX);
    out.extend_from_slice(&length.to_be_bytes()[1..]);
    out.extend_from_slice(&[kind, flags]);
    out.extend_from_slice(&stream.to_be_bytes());
    out.extend_from_slice(payload);
}

/// Returns the first frame and the remaining input, or `None` if the frame is incomplete.
fn split_frame(input: &[u8]) -> io::Result<Option<(Http2Frame<'_>, &[u8])>> {
    let Some((&[a, b, c, kind, flags, s, t, u, v], rest)) = input.split_first_chunk::<FRAME_HEAD>()
    else {
        return Ok(None);
    };
    let length = u32::from_be_bytes([0, a, b, c]) as usize;
    if length > FRAME {
        return Err(bad("frame too long"));
    }
    let Some((payload, rest)) = rest.split_at_checked(length) else {
        return Ok(None);
    };
    let frame = Http2Frame {
        kind,
        flags,
        stream: u32::from_be_bytes([s, t, u, v]) & LAST_STREAM,
        payload,
    };
    Ok(Some((frame, rest)))
}

/// Rejects a stream window that is smaller than one frame.
fn check_settings(payload: &[u8]) -> io::Result<()> {
    for setting in payload.chunks(6) {
        if let [0, 4, value @ ..] = setting
            && (number(value)? as usize) < FRAME
        {
            return Err(bad("stream window smaller than one frame"));
        }
    }
    Ok(())
}

fn number(payload: &[u8]) -> io::Result<u32> {
    let bytes = payload
        .try_into()
        .map_err(|_other_length| bad("expected a four-byte integer"))?;
    Ok(u32::from_be_bytes(bytes))
}

/// Returns the `grpc-status` value from a header block. Of the values in Huffman code, only that of
/// success is decoded.
fn find_status(mut block: &[u8]) -> io::Result<Vec<u8>> {
    let mut status = Vec::new();
    while let Some(first) = block.first() {
        let prefix_bits = match first.leading_zeros() {
            0 => 7,
            1 => 6,
            2 => 5,
            _ => 4,
        };
        let index = take_integer(&mut block, prefix_bits)?;
        match prefix_bits {
            // The static table has no gRPC headers, and the dynamic table is disabled.
            7 if index <= 61 => {}
            5 if index == 0 => {}
            5 | 7 => return Err(bad("header uses the disabled dynamic table")),
            _ => {
                let name = match index {
                    0 => take_string(&mut block)?,
                    _ => &[],
                };
                let value = take_string(&mut block)?;
                if name == b"grpc-status" || name == STATUS_HUFFMAN {
                    status = if value == OK_HUFFMAN { b"0" } else { value }.to_vec();
                }
            }
        }
    }
    Ok(status)
}

/// Takes an integer that begins in the low bits of a byte (RFC 7541 §5.1).
fn take_integer(block: &mut &[u8], prefix_bits: u32) -> io::Result<usize> {
    let most = (1 << prefix_bits) - 1;
    let mut integer = usize::from(take_byte(block)?) & most;
    if integer < most {
        return Ok(integer);
    }
    // Three bytes are enough for any header length in the bench.
    for shift in [0, 7, 14] {
        let byte = take_byte(block)?;
        integer += usize::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Ok(integer);
        }
    }
    Err(bad("header too long"))
}

fn take_string<'a>(block: &mut &'a [u8]) -> io::Result<&'a [u8]> {
    let length = take_integer(block, 7)?;
    let (string, rest) = block
        .split_at_checked(length)
        .ok_or_else(|| bad("truncated header"))?;
    *block = rest;
    Ok(string)
}

fn take_byte(block: &mut &[u8]) -> io::Result<u8> {
    let (byte, rest) = block.split_first().ok_or_else(|| bad("truncated header"))?;
    *block = rest;
    Ok(*byte)
}

fn bad(text: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_is_taken_when_it_is_whole() {
        let mut out = Vec::new();
        put_frame(&mut out, PING, ACK, 0, b"12345678");
        put_frame(&mut out, DATA, END_STREAM, 5, b"x");
        for cut in 0..FRAME_HEAD + 8 {
            assert_eq!(split_frame(&out[..cut]).unwrap(), None);
        }
        let (ping, rest) = split_frame(&out).unwrap().unwrap();
        assert_eq!((ping.kind, ping.payload), (PING, &b"12345678"[..]));
        let (data, rest) = split_frame(rest).unwrap().unwrap();
        assert_eq!((data.kind, data.flags, data.stream), (DATA, END_STREAM, 5));
        assert_eq!((data.payload, rest), (&b"x"[..], &b""[..]));
        assert!(split_frame(&[0xff; FRAME_HEAD]).is_err());
    }

    #[test]
    fn a_small_window_is_refused() {
        assert!(check_settings(b"\0\x03\0\0\0\x01\0\x04\0\0\xff\xff").is_ok());
        assert!(check_settings(b"\0\x03\0\0\0\x01\0\x04\0\0\0\xff").is_err());
        assert!(check_settings(b"\0\x04\0").is_err());
    }

    #[test]
    fn a_status_is_found_plain_and_coded() {
        let coded = [&[0x20, 0x88, 0x00, 0x88], &STATUS_HUFFMAN[..], b"\x010"].concat();
        assert_eq!(find_status(&coded).unwrap(), b"0");
        assert_eq!(find_status(b"\x00\x0bgrpc-status\x81\x07").unwrap(), b"0");
        let plain = b"\x00\x0bgrpc-status\x0214\x10\x01a\x01b";
        assert_eq!(find_status(plain).unwrap(), b"14");
        assert_eq!(find_status(b"\x88").unwrap(), b"");
    }

    #[test]
    fn headers_from_a_table_or_cut_off_are_refused() {
        for block in [&b"\xbe"[..], b"\x3f\xe1\x1f", b"\x00\x05abc", b"\x00"] {
            assert!(find_status(block).is_err(), "{block:?}");
        }
    }

    #[test]
    fn long_integers_are_those_of_the_standard() {
        // RFC 7541, C.1.2.
        assert_eq!(take_integer(&mut &b"\x1f\x9a\x0a"[..], 5).unwrap(), 1337);
        assert!(take_integer(&mut &b"\x1f\xff\xff\xff\x01"[..], 5).is_err());
    }

    #[test]
    fn a_call_has_the_head_that_grpc_wants() {
        let block = head("h:1", "/s/m").unwrap();
        assert_eq!(
            block,
            b"\x83\x86\x04\x04/s/m\x01\x03h:1\x0f\x10\x10application/grpc\x00\x02te\x08trailers"
        );
        assert!(head("h:1", &"p".repeat(127)).is_err());
    }
}
