//! An incremental decoder for chunked transfer coding (RFC 9112 §7.1).
//!
//! Like a browser, it yields bytes without waiting for the end of their chunk.

use anyhow::{Context, Result, ensure};

/// Maximum length of a chunk-size line.
const SIZE_LINE: usize = 256;

/// What the decoder expects next.
#[derive(Debug, Default)]
enum ChunkState {
    #[default]
    Size,
    Data(usize),
    /// The line break after the chunk data.
    Break,
    /// The last chunk was read; further bytes are ignored.
    Ended,
}

/// Decodes connection bytes into body bytes.
#[derive(Debug, Default)]
pub(super) struct Chunks {
    part: ChunkState,
    line: Vec<u8>,
}

impl Chunks {
    /// Returns whether the last chunk was received.
    pub(super) const fn ended(&self) -> bool {
        matches!(self.part, ChunkState::Ended)
    }

    /// Decodes more input and returns the body bytes it contains.
    ///
    /// # Errors
    ///
    /// The chunked encoding is invalid.
    pub(super) fn push(&mut self, mut bytes: &[u8]) -> Result<Vec<u8>> {
        let mut body = Vec::new();
        while let Some((&first, rest)) = bytes.split_first() {
            match self.part {
                ChunkState::Data(left) => {
                    let (now, rest) = bytes.split_at(left.min(bytes.len()));
                    body.extend_from_slice(now);
                    bytes = rest;
                    self.part = match left - now.len() {
                        0 => ChunkState::Break,
                        left => ChunkState::Data(left),
                    };
                    continue;
                }
                ChunkState::Size | ChunkState::Break => self.line.push(first),
                ChunkState::Ended => {}
            }
            bytes = rest;
            if self.line.ends_with(b"\r\n") {
                self.end_line()?;
            }
            ensure!(self.line.len() < SIZE_LINE, "chunk-size line too long");
        }
        Ok(body)
    }

    fn end_line(&mut self) -> Result<()> {
        let line = std::mem::take(&mut self.line);
        if matches!(self.part, ChunkState::Break) {
            ensure!(line == b"\r\n", "chunk exceeds its declared size");
            self.part = ChunkState::Size;
            return Ok(());
        }
        let text = std::str::from_utf8(&line)?.trim_end();
        let size = text.split(';').next().unwrap_or_default();
        let size = usize::from_str_radix(size, 16)
            .with_context(|| format!("invalid chunk size `{text}`"))?;
        self.part = match size {
            0 => ChunkState::Ended,
            size => ChunkState::Data(size),
        };
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_split_of_the_bytes_gives_the_same_body() {
        let wire = b"3\r\nabc\r\nA;x=y\r\n0123456789\r\n0\r\n\r\n";
        for size in 1..wire.len() {
            let mut chunks = Chunks::default();
            let pieces = wire.chunks(size);
            let body: Vec<u8> = pieces
                .flat_map(|piece| chunks.push(piece).unwrap())
                .collect();
            assert_eq!(body, b"abc0123456789", "pieces of {size}");
            assert!(chunks.ended());
        }
    }

    #[test]
    fn a_part_of_a_chunk_is_given_at_once() {
        let mut chunks = Chunks::default();
        assert_eq!(chunks.push(b"10\r\nabc").unwrap(), b"abc");
        assert!(!chunks.ended());
    }

    #[test]
    fn what_is_no_chunk_is_an_error() {
        assert!(Chunks::default().push(b"xyz\r\n").is_err());
        assert!(Chunks::default().push(b"1\r\nabc\r\n").is_err());
    }
}
