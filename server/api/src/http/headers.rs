//! The `Conclave-*` headers of a response.
//!
//! This is on the hot path of every read, so all header values of a response share one buffer.

use std::ops::Range;

use bytes::{Bytes, BytesMut};
use conclave_core::node::{AnswerMeta, Timing};
use conclave_shared::ReadLevel;
use conclave_state::{RequestId, Stamps};
use http::header::{CACHE_CONTROL, HeaderMap, HeaderName, HeaderValue};

pub(crate) const NO_STORE: HeaderValue = HeaderValue::from_static("no-store");
pub(crate) const LEADER: HeaderName = HeaderName::from_static("conclave-leader");
pub(crate) const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");
pub(crate) const CLIENT: HeaderName = HeaderName::from_static("conclave-client");
pub(crate) const LOCK: HeaderName = HeaderName::from_static("conclave-lock");
pub(crate) const TTL: HeaderName = HeaderName::from_static("ttl");
pub(crate) const STORED_TYPE: HeaderName = HeaderName::from_static("conclave-content-type");
pub(crate) const TTL_MS: HeaderName = HeaderName::from_static("conclave-ttl-ms");
pub(crate) const LEASE: HeaderName = HeaderName::from_static("conclave-lease");
/// The number of lines of an NDJSON listing.
pub(crate) const COUNT: HeaderName = HeaderName::from_static("conclave-count");
/// Identifies the values of a multi-master key that a client has seen.
pub(crate) const CONTEXT: HeaderName = HeaderName::from_static("conclave-context");
const VALUES: HeaderName = HeaderName::from_static("conclave-values");
const PEERS: HeaderName = HeaderName::from_static("conclave-peers");
const REVISION: HeaderName = HeaderName::from_static("conclave-revision");
const CONSISTENCY: HeaderName = HeaderName::from_static("conclave-consistency");
const TERM: HeaderName = HeaderName::from_static("conclave-term");
const APPLIED_INDEX: HeaderName = HeaderName::from_static("conclave-applied-index");
const SERVED_BY: HeaderName = HeaderName::from_static("conclave-served-by");
const KNOWN_LEADER: HeaderName = HeaderName::from_static("conclave-known-leader");
const LAST_CONTACT: HeaderName = HeaderName::from_static("conclave-last-contact");
const FORWARDED: HeaderName = HeaderName::from_static("conclave-forwarded");
/// The write was a retry, and the response carries the original outcome.
const REPLAYED: HeaderName = HeaderName::from_static("conclave-replayed");
const REQUEST_ID: HeaderName = HeaderName::from_static("conclave-request-id");
const CREATE_REVISION: HeaderName = HeaderName::from_static("conclave-create-revision");
const VERSION: HeaderName = HeaderName::from_static("conclave-version");
const SERVER_TIMING: HeaderName = HeaderName::from_static("server-timing");
const ETAG: HeaderName = http::header::ETAG;

/// Upper bound on the number of headers in one shared buffer.
const MAX_HEADERS: usize = 16;

/// Sets the headers common to all reads and writes of the replicated state.
pub(crate) fn put(headers: &mut HeaderMap, meta: &AnswerMeta) {
    let mut writer = HeaderWriter::new();
    write_meta(&mut writer, headers, meta);
    writer.finish(headers);
}

/// As `put`, and adds one key's `ETag`, create revision and version.
pub(crate) fn put_with_stamps(headers: &mut HeaderMap, meta: &AnswerMeta, stamps: Stamps) {
    let mut writer = HeaderWriter::new();
    write_meta(&mut writer, headers, meta);
    writer.write(ETAG, |buffer| {
        buffer.extend_from_slice(b"\"");
        push_number(buffer, stamps.mod_revision);
        buffer.extend_from_slice(b"\"");
    });
    writer.number(CREATE_REVISION, stamps.create_revision);
    writer.number(VERSION, stamps.version);
    writer.finish(headers);
}

/// Sets the headers for a multi-master key with `values` distinct values. This node is up to date
/// with `covered` of the other `members`.
pub(crate) fn put_multi(
    headers: &mut HeaderMap,
    (context, values): (&str, usize),
    (covered, members): (usize, usize),
    served_by: &str,
) {
    headers.insert(CACHE_CONTROL, NO_STORE);
    let mut writer = HeaderWriter::new();
    writer.text(CONTEXT, context);
    writer.number(VALUES, values as u64);
    writer.text(PEERS, &format!("{covered}/{members}"));
    writer.text(SERVED_BY, served_by);
    writer.finish(headers);
}

/// Sets only the request id header, for a failed write that may have no other metadata.
pub(crate) fn put_request_id(headers: &mut HeaderMap, id: &RequestId) {
    if let Ok(value) = HeaderValue::from_str(id.as_str()) {
        headers.insert(REQUEST_ID, value);
    }
}

/// Returns the read level in a response's headers.
pub(crate) fn level_of(headers: &HeaderMap) -> Option<ReadLevel> {
    let header_value = headers.get(CONSISTENCY)?.as_bytes();
    ReadLevel::ALL
        .into_iter()
        .find(|level| level.as_str().as_bytes() == header_value)
}

/// Returns the strong entity tag for a key's revision.
pub(crate) fn etag(revision: u64) -> HeaderValue {
    let text = format!("\"{revision}\"");
    HeaderValue::from_maybe_shared(Bytes::from(text)).unwrap_or(HeaderValue::from_static("\"0\""))
}

/// Returns whether the header `name` contains `tag` or `*`. Weak tags match too, because a tag
/// identifies exactly one version of the content.
pub(crate) fn names_tag(headers: &HeaderMap, name: &HeaderName, tag: &str) -> bool {
    let values = headers.get_all(name).iter();
    values
        .filter_map(|value| value.to_str().ok())
        .flat_map(|value| value.split(','))
        .map(|known| known.trim().trim_start_matches("W/"))
        .any(|known| known == tag || known == "*")
}

fn write_meta(writer: &mut HeaderWriter, headers: &mut HeaderMap, meta: &AnswerMeta) {
    // Reserve once to avoid reallocations.
    headers.reserve(MAX_HEADERS);
    headers.insert(CACHE_CONTROL, NO_STORE);
    headers.insert(CONSISTENCY, level(meta.level));
    headers.insert(KNOWN_LEADER, truth(meta.leader.is_some()));
    if meta.forwarded {
        headers.insert(FORWARDED, truth(true));
    }
    if meta.replayed {
        headers.insert(REPLAYED, truth(true));
    }
    writer.number(REVISION, meta.revision);
    writer.number(TERM, meta.term);
    writer.number(APPLIED_INDEX, meta.applied_index);
    writer.text(SERVED_BY, &meta.served_by);
    if let Some(leader) = &meta.leader {
        writer.text(LEADER, leader);
    }
    if let Some(age) = meta.last_contact {
        // Round up, because the header is an upper bound on the age of the data.
        let ms = age.as_micros().div_ceil(1_000);
        writer.number(LAST_CONTACT, u64::try_from(ms).unwrap_or(u64::MAX));
    }
    if let Some(id) = &meta.request_id {
        writer.text(REQUEST_ID, id.as_str());
    }
    match timing(&meta.timing) {
        None => drop(headers.insert(SERVER_TIMING, HeaderValue::from_static("local"))),
        Some(parts) => writer.write(SERVER_TIMING, |buffer| push_timing(buffer, parts)),
    }
}

type TimingParts = [(&'static [u8], Option<std::time::Duration>); 3];

fn timing(timing: &Timing) -> Option<TimingParts> {
    let parts: TimingParts = [
        (b"read_index;dur=", timing.read_index),
        (b"commit;dur=", timing.commit),
        (b"forward;dur=", timing.forward),
    ];
    parts
        .iter()
        .any(|(_, time)| time.is_some())
        .then_some(parts)
}

fn push_timing(buffer: &mut BytesMut, parts: TimingParts) {
    let start = buffer.len();
    for (name, time) in parts {
        let Some(time) = time else { continue };
        if buffer.len() > start {
            buffer.extend_from_slice(b", ");
        }
        buffer.extend_from_slice(name);
        push_number(buffer, u64::try_from(time.as_millis()).unwrap_or(u64::MAX));
        let micros = time.subsec_micros() % 1_000;
        let digit = |value: u32| b'0' + u8::try_from(value % 10).unwrap_or(0);
        buffer.extend_from_slice(&[b'.', digit(micros / 100), digit(micros / 10), digit(micros)]);
    }
}

fn push_number(buffer: &mut BytesMut, number: u64) {
    buffer.extend_from_slice(itoa::Buffer::new().format(number).as_bytes());
}

const fn level(level: ReadLevel) -> HeaderValue {
    HeaderValue::from_static(level.as_str())
}

const fn truth(is: bool) -> HeaderValue {
    HeaderValue::from_static(if is { "true" } else { "false" })
}

/// Appends header values to one buffer, and slices it at the end.
struct HeaderWriter {
    buffer: BytesMut,
    slots: [Option<(HeaderName, Range<usize>)>; MAX_HEADERS],
    used: usize,
}

impl HeaderWriter {
    fn new() -> Self {
        Self {
            buffer: BytesMut::with_capacity(256),
            slots: [const { None }; MAX_HEADERS],
            used: 0,
        }
    }

    fn number(&mut self, name: HeaderName, number: u64) {
        self.write(name, |buffer| push_number(buffer, number));
    }

    fn text(&mut self, name: HeaderName, text: &str) {
        self.write(name, |buffer| buffer.extend_from_slice(text.as_bytes()));
    }

    fn write(&mut self, name: HeaderName, value: impl FnOnce(&mut BytesMut)) {
        let start = self.buffer.len();
        value(&mut self.buffer);
        if let Some(slot) = self.slots.get_mut(self.used) {
            *slot = Some((name, start..self.buffer.len()));
            self.used += 1;
        }
    }

    fn finish(self, headers: &mut HeaderMap) {
        let buffer = self.buffer.freeze();
        for (name, range) in self.slots.into_iter().flatten() {
            // Skip invalid header values, such as a node name with control characters.
            if let Ok(value) = HeaderValue::from_maybe_shared(buffer.slice(range)) {
                headers.insert(name, value);
            }
        }
    }
}

/// Returns the name of every metadata header that the response to a read or write can carry.
#[cfg(test)]
pub(crate) fn every_name() -> Vec<HeaderName> {
    let mut headers = HeaderMap::new();
    let stamps = Stamps {
        create_revision: 5,
        mod_revision: 6,
        version: 2,
    };
    put_with_stamps(&mut headers, &tests::meta(), stamps);
    put_multi(&mut headers, ("none", 0), (0, 2), "node0");
    headers.keys().cloned().chain([TTL_MS]).collect()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    pub(super) fn meta() -> AnswerMeta {
        AnswerMeta {
            revision: 7,
            level: ReadLevel::Consistent,
            term: 3,
            applied_index: 9,
            log_time_ms: 0,
            served_by: "node0".into(),
            leader: Some("node1".into()),
            last_contact: Some(Duration::from_micros(11_001)),
            forwarded: true,
            request_id: RequestId::new("r1"),
            replayed: true,
            timing: Timing {
                read_index: None,
                commit: Some(Duration::from_micros(1_042)),
                forward: Some(Duration::from_micros(20_999)),
            },
        }
    }

    #[test]
    fn an_answer_says_all_that_is_known_of_it() {
        let mut headers = HeaderMap::new();
        let stamps = Stamps {
            create_revision: 5,
            mod_revision: 6,
            version: 2,
        };
        put_with_stamps(&mut headers, &meta(), stamps);
        let wanted = [
            ("conclave-revision", "7"),
            ("conclave-consistency", "consistent"),
            ("conclave-term", "3"),
            ("conclave-applied-index", "9"),
            ("conclave-served-by", "node0"),
            ("conclave-leader", "node1"),
            ("conclave-known-leader", "true"),
            ("conclave-last-contact", "12"),
            ("conclave-forwarded", "true"),
            ("conclave-replayed", "true"),
            ("conclave-request-id", "r1"),
            ("server-timing", "commit;dur=1.042, forward;dur=20.999"),
            ("cache-control", "no-store"),
            ("etag", "\"6\""),
            ("conclave-create-revision", "5"),
            ("conclave-version", "2"),
        ];
        for (name, value) in wanted {
            assert_eq!(headers[name], value, "{name}");
        }
        assert_eq!(headers.len(), wanted.len());
    }

    #[test]
    fn what_is_not_known_is_not_said() {
        let mut headers = HeaderMap::new();
        let bare = AnswerMeta {
            leader: None,
            last_contact: None,
            forwarded: false,
            replayed: false,
            request_id: None,
            timing: Timing::default(),
            served_by: "bad\nname".into(),
            ..meta()
        };
        put(&mut headers, &bare);
        assert_eq!(headers["conclave-known-leader"], "false");
        assert_eq!(headers["server-timing"], "local");
        for name in [
            "conclave-leader",
            "conclave-last-contact",
            "conclave-served-by",
            "etag",
        ] {
            assert!(!headers.contains_key(name), "{name}");
        }
    }
}
