//! Incremental parser for server-sent events (WHATWG HTML §9.2.6).

/// Longest line, bytes. An event has two values of 1.5 MiB, and JSON needs up to six bytes for one.
pub const MAX_LINE_BYTES: usize = 32 << 20;

/// One event.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SseMessage {
    /// The event name; defaults to `message`.
    pub event: String,
    pub data: String,
    /// This message's own `id` field; not inherited from earlier messages.
    pub id: Option<String>,
}

/// A line exceeds [`MAX_LINE_BYTES`], which a Conclave node never sends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TooLong;

/// Reads one stream from its first byte.
#[derive(Debug, Default)]
pub struct SseParser {
    line: Vec<u8>,
    message: SseMessage,
    has_data: bool,
    /// The previous byte was a CR, so a following LF is part of the same line ending.
    after_cr: bool,
    /// True after the first line, when a byte order mark is no longer stripped.
    has_begun: bool,
}

impl SseParser {
    /// Parses a chunk and returns the events that it completes.
    ///
    /// # Errors
    ///
    /// [`TooLong`]; the parser must not be used afterwards.
    pub fn push(&mut self, bytes: &[u8]) -> Result<Vec<SseMessage>, TooLong> {
        let mut messages = Vec::new();
        let mut rest = bytes;
        while let Some((&first, behind)) = rest.split_first() {
            if std::mem::take(&mut self.after_cr) && first == b'\n' {
                rest = behind;
                continue;
            }
            let end = rest.iter().position(|byte| matches!(byte, b'\n' | b'\r'));
            let text = &rest[..end.unwrap_or(rest.len())];
            if self.line.len() + text.len() > MAX_LINE_BYTES {
                return Err(TooLong);
            }
            self.line.extend_from_slice(text);
            let Some(end) = end else { break };
            self.after_cr = rest[end] == b'\r';
            rest = &rest[end + 1..];
            messages.extend(self.end_line());
        }
        Ok(messages)
    }

    fn end_line(&mut self) -> Option<SseMessage> {
        let mut bytes = std::mem::take(&mut self.line);
        if !std::mem::replace(&mut self.has_begun, true) && bytes.starts_with(b"\xEF\xBB\xBF") {
            bytes.drain(..3);
        }
        if bytes.is_empty() {
            return self.dispatch();
        }
        // Decoding only complete lines never splits a UTF-8 character.
        let line = String::from_utf8_lossy(&bytes);
        let (field, value) = line.split_once(':').unwrap_or((&line, ""));
        let value = value.strip_prefix(' ').unwrap_or(value);
        match field {
            "event" => value.clone_into(&mut self.message.event),
            "data" => {
                if self.has_data {
                    self.message.data.push('\n');
                }
                self.message.data.push_str(value);
                self.has_data = true;
            }
            "id" if !value.contains('\0') => self.message.id = Some(value.to_owned()),
            // Ignore comments, unknown fields and `retry` (the page has its own backoff).
            _ => {}
        }
        None
    }

    /// Events without data are discarded.
    fn dispatch(&mut self) -> Option<SseMessage> {
        let mut message = std::mem::take(&mut self.message);
        if !std::mem::take(&mut self.has_data) {
            return None;
        }
        if message.event.is_empty() {
            "message".clone_into(&mut message.event);
        }
        Some(message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(event: &str, data: &str, id: Option<&str>) -> SseMessage {
        SseMessage {
            event: event.to_owned(),
            data: data.to_owned(),
            id: id.map(str::to_owned),
        }
    }

    const STREAM: &[u8] = b"\xEF\xBB\xBFretry: 1000\n\n: \n\nid: 7\nevent: put\ndata: {\"key\":\"gr\xC3\xBC\xC3\x9Fe \xF0\x9F\x97\x9D\"}\n\n\
        event:hb\r\ndata: a\r\ndata:  b\r\n\r\nevent: nothing\rid: 8\r\rdata\n\nid: a\0b\ndata: last\n\ndata: cut";

    fn events() -> Vec<SseMessage> {
        vec![
            message("put", "{\"key\":\"gr\u{fc}\u{df}e \u{1f5dd}\"}", Some("7")),
            message("hb", "a\n b", None),
            message("message", "", None),
            message("message", "last", None),
        ]
    }

    #[test]
    fn a_stream_is_read_as_the_standard_says() {
        assert_eq!(SseParser::default().push(STREAM), Ok(events()));
    }

    #[test]
    fn the_pieces_it_comes_in_make_no_difference() {
        for first in 0..STREAM.len() {
            for second in first..STREAM.len() {
                let mut parser = SseParser::default();
                let mut parsed = Vec::new();
                for piece in [&STREAM[..first], &STREAM[first..second], &STREAM[second..]] {
                    parsed.extend(parser.push(piece).unwrap());
                }
                assert_eq!(parsed, events(), "cut at {first} and {second}");
            }
        }
        let mut parser = SseParser::default();
        let bytes = STREAM.iter();
        let parsed: Vec<SseMessage> = bytes
            .flat_map(|&byte| parser.push(&[byte]).unwrap())
            .collect();
        assert_eq!(parsed, events());
    }

    #[test]
    fn a_line_without_end_is_refused() {
        let mut parser = SseParser::default();
        let piece = vec![b'x'; MAX_LINE_BYTES / 2];
        assert_eq!(parser.push(&piece), Ok(Vec::new()));
        assert_eq!(parser.push(&piece), Ok(Vec::new()));
        assert_eq!(parser.push(&piece), Err(TooLong));
    }
}
