//! Splits a stream of Server-Sent Events, as a node writes them.

use bytes::BytesMut;

use crate::{Error, Result};

/// Longest line. An event has two values of 1.5 MiB, and JSON needs up to six bytes for one.
const LINE_BYTES: usize = 32 << 20;

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Event {
    pub(crate) name: String,
    /// The revision up to which everything has been sent.
    pub(crate) id: Option<u64>,
    pub(crate) data: String,
}

#[derive(Debug, Default)]
pub(crate) struct EventParser {
    buffer: BytesMut,
    /// Length of the buffer's start that has no line end.
    searched: usize,
    event: Event,
}

impl EventParser {
    pub(crate) fn push(&mut self, bytes: &[u8]) -> Result<()> {
        self.buffer.extend_from_slice(bytes);
        match self.searched > LINE_BYTES {
            true => Err(Error::unavailable("an event is larger than 32 MiB")),
            false => Ok(()),
        }
    }

    /// Returns the next complete event.
    pub(crate) fn next(&mut self) -> Option<Event> {
        while let Some(end) = self.buffer[self.searched..]
            .iter()
            .position(|it| *it == b'\n')
        {
            let line = self
                .buffer
                .split_to(std::mem::take(&mut self.searched) + end + 1);
            let line = String::from_utf8_lossy(line.trim_ascii_end());
            match line.split_once(": ") {
                Some(("event", name)) => name.clone_into(&mut self.event.name),
                Some(("id", id)) => self.event.id = id.parse().ok(),
                Some(("data", data)) => self.event.data.push_str(data),
                None if line.is_empty() => return Some(std::mem::take(&mut self.event)),
                _ => {}
            }
        }
        self.searched = self.buffer.len();
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_are_the_same_wherever_the_stream_is_cut() {
        let text = "event: put\ndata: {\"a\": \"ü\"}\n\n: comment\nid: 7\r\nevent: b\r\ndata: 1\r\n\r\nid: 8";
        for size in 1..text.len() {
            let (mut parser, mut events) = (EventParser::default(), Vec::new());
            for chunk in text.as_bytes().chunks(size) {
                parser.push(chunk).unwrap();
                events.extend(
                    std::iter::from_fn(|| parser.next()).map(|it| (it.name, it.id, it.data)),
                );
            }
            let wanted = [("put", None, "{\"a\": \"ü\"}"), ("b", Some(7), "1")];
            assert_eq!(
                events,
                wanted.map(|(name, id, data)| (name.into(), id, data.into()))
            );
        }
    }
}
