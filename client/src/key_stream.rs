//! Reads a listing that comes as one response, with a key on each line, and cuts it into pages.

use std::time::Duration;

use bytes::{Buf as _, BytesMut};
use conclave_shared::limits;
use tokio::time::Instant;

use crate::address::Address;
use crate::response::WHOLE_BYTES;
use crate::{Error, Page, Record, Response, Result};

pub(crate) const NDJSON: &str = "application/x-ndjson";
/// Size of the lines at which a page is complete.
const PAGE_BYTES: usize = 8 << 20;

/// The rest of a listing. At most one page of it is in memory.
#[derive(Debug)]
pub(crate) struct KeyStream {
    response: Response,
    revision: u64,
    /// The lines that the node has announced, and those that have arrived.
    announced: usize,
    arrived: usize,
    /// What has arrived and is in no page yet, and the number of its whole lines.
    unread: BytesMut,
    unread_lines: usize,
    has_ended: bool,
}

impl KeyStream {
    /// Returns `None` if the response is no such listing. A proxy may have dropped a header.
    pub(crate) fn of(response: Response) -> Option<Self> {
        if !response.header("content-type")?.starts_with(NDJSON) {
            return None;
        }
        Some(Self {
            revision: response.header("conclave-revision")?.parse().ok()?,
            announced: response.header("conclave-count")?.parse().ok()?,
            arrived: 0,
            unread: BytesMut::new(),
            unread_lines: 0,
            has_ended: false,
            response,
        })
    }

    pub(crate) const fn node(&self) -> &Address {
        &self.response.from
    }

    pub(crate) fn is_done(&self) -> bool {
        self.has_ended && self.unread.is_empty()
    }

    /// Returns the next page; the last may be empty. `silence` is the longest wait for each part of it.
    pub(crate) async fn next_page(&mut self, silence: Duration, deadline: Instant) -> Result<Page> {
        while !self.has_ended && !self.has_page() {
            let left = deadline.saturating_duration_since(Instant::now());
            match self.response.chunk_within(silence.min(left)).await? {
                Some(chunk) => self.add(&chunk)?,
                None => self.end()?,
            }
        }
        let count = self.unread_lines.min(limits::PAGE_ENTRIES);
        let (mut records, mut length) = (Vec::with_capacity(count), 0);
        for line in self.unread[..].split(|byte| *byte == b'\n').take(count) {
            let json = str::from_utf8(line).map_err(|_invalid| self.broken("is not UTF-8"))?;
            records.push(Record::parse(json)?);
            length += line.len() + 1;
        }
        self.unread.advance(length);
        self.unread_lines -= count;
        Ok(Page {
            revision: self.revision,
            records,
            folders: Vec::new(),
        })
    }

    fn has_page(&self) -> bool {
        let is_large = self.unread.len() >= PAGE_BYTES && self.unread_lines > 0;
        self.unread_lines >= limits::PAGE_ENTRIES || is_large
    }

    fn add(&mut self, chunk: &[u8]) -> Result<()> {
        let lines = chunk.iter().filter(|byte| **byte == b'\n').count();
        self.arrived += lines;
        self.unread_lines += lines;
        self.unread.extend_from_slice(chunk);
        if self.unread.len() > WHOLE_BYTES {
            return Err(self.broken("has a line of more than 128 MiB"));
        }
        Ok(())
    }

    fn end(&mut self) -> Result<()> {
        // A proxy that speaks HTTP/1.0 to the node passes on a broken stream as a whole one.
        let lacks_lines = self.announced != self.arrived;
        let ends_in_line = self.unread.last().is_some_and(|byte| *byte != b'\n');
        if lacks_lines || ends_in_line {
            return Err(self.broken("was cut off"));
        }
        self.has_ended = true;
        Ok(())
    }

    fn broken(&self, how: &str) -> Error {
        Error::unavailable(format!("{}: the listing {how}", self.node()))
    }
}
