//! Translates etcd's `/v3/watch` (one JSON object per line) into Conclave watch messages.
//!
//! Watch creation becomes `hello`. Each change becomes a message, and the last of a revision
//! carries the id. If etcd splits a revision over two responses, both parts get the id. The checker
//! then reports the revision as incomplete and duplicated.

use std::collections::VecDeque;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::Instant;

use super::json::{encode, number, text};
use crate::http::Request;
use crate::http::body::{BodyItem, StreamResponse, StreamedBody};
use crate::sse::Subscription;
use crate::watch::{Message, ReferenceLog, WatchChange, WatchItem};

/// Timeout for one message while replaying existing history.
const MESSAGE_WITHIN: Duration = Duration::from_secs(15);
/// Selects all keys when used as both the start and the end of a range.
const EVERYTHING: &[u8] = &[0];

/// Returns the request of a watch that begins with the first change after a revision.
///
/// # Panics
///
/// etcd does not support the subscription: several prefixes or kinds, names only, or a snapshot.
pub(crate) fn watch_request(asked: &Subscription, after: u64) -> Request {
    assert!(
        !asked.names_only && !asked.snapshot,
        "etcd does not support {asked:?}"
    );
    let (key, end) = match asked.prefixes.as_slice() {
        [] => (EVERYTHING.to_vec(), EVERYTHING.to_vec()),
        [prefix] => (prefix.as_bytes().to_vec(), behind(prefix)),
        _ => panic!("etcd does not support {asked:?}"),
    };
    let kinds: Vec<_> = asked.types.iter().map(String::as_str).collect();
    let filters = match kinds.as_slice() {
        [] => json!([]),
        ["put"] => json!(["NODELETE"]),
        ["delete"] => json!(["NOPUT"]),
        _ => panic!("etcd does not support {asked:?}"),
    };
    let create = json!({
        "key": encode(&key),
        "range_end": encode(&end),
        "start_revision": (after + 1).to_string(),
        "filters": filters,
        "prev_kv": true,
    });
    Request::post("/v3/watch", json!({"create_request": create}).to_string())
}

/// Returns the exclusive range end for a non-empty ASCII prefix.
fn behind(prefix: &str) -> Vec<u8> {
    let mut bytes = prefix.as_bytes().to_vec();
    if let Some(last) = bytes.last_mut() {
        *last += 1;
    }
    bytes
}

/// One open watch.
#[derive(Debug)]
pub(crate) struct WatchStream {
    body: StreamedBody,
    /// An incomplete line.
    unread: Vec<u8>,
    /// Parsed but not yet returned.
    heard: VecDeque<WatchItem>,
}

impl WatchStream {
    pub(crate) const fn new(body: StreamedBody) -> Self {
        Self {
            body,
            unread: Vec::new(),
            heard: VecDeque::new(),
        }
    }

    /// Disconnects after `bytes` more bytes, even in the middle of a message.
    pub(crate) const fn cut_after(&mut self, bytes: usize) {
        self.body.cut_after(bytes);
    }

    /// Waits for the next message. Cancel safe.
    pub(crate) async fn next(&mut self, bound: Duration) -> WatchItem {
        let deadline = Instant::now() + bound;
        loop {
            if let Some(heard) = self.heard.pop_front() {
                return heard;
            }
            match self.body.next(deadline).await {
                BodyItem::Bytes(bytes) => self.take(&bytes),
                BodyItem::Silence => return WatchItem::Silence,
                BodyItem::End(how) => return WatchItem::End(how),
            }
        }
    }

    fn take(&mut self, bytes: &[u8]) {
        for part in bytes.split_inclusive(|byte| *byte == b'\n') {
            self.unread.extend_from_slice(part);
            if part.ends_with(b"\n") {
                let line = std::mem::take(&mut self.unread);
                self.heard.extend(heard(&line));
            }
        }
    }
}

/// Parses one line of the watch response.
fn heard(line: &[u8]) -> Vec<WatchItem> {
    let line = String::from_utf8_lossy(line);
    let body: Value = match serde_json::from_str(&line) {
        Ok(body) => body,
        Err(error) => return vec![WatchItem::Malformed(format!("{error}: {line}"))],
    };
    // A member that shuts down or loses its leader ends its watches with an error.
    if let Some(error) = body["error"]["message"].as_str() {
        return vec![WatchItem::End(error.to_owned())];
    }
    match messages(&body["result"]) {
        Ok(messages) => messages.into_iter().map(WatchItem::Message).collect(),
        Err(what) => vec![WatchItem::Malformed(format!("{what}: {line}"))],
    }
}

/// Returns the messages of one response.
///
/// # Errors
///
/// The watch was cancelled, or the response is malformed.
pub(super) fn messages(response: &Value) -> Result<Vec<Message>, String> {
    let revision = number(&response["header"]["revision"]).ok_or("no revision")?;
    if response["canceled"] == true {
        return Err("the watch is cancelled".to_owned());
    }
    if response["created"] == true {
        return Ok(vec![Message::Hello {
            revision,
            oldest: 1,
            place: None,
        }]);
    }
    let events = response["events"].as_array();
    let events = events.map_or(&[][..], Vec::as_slice);
    if events.is_empty() {
        return Ok(vec![Message::Progress { revision }]);
    }
    let changes: Vec<_> = events.iter().map(change).collect::<Result<_, _>>()?;
    let next = changes.iter().skip(1).map(|change| Some(change.revision));
    let next: Vec<_> = next.chain([None]).collect();
    let message = |(change, next): (WatchChange, Option<u64>)| Message::Change {
        id: (next != Some(change.revision)).then_some(change.revision),
        change,
        snapshot: false,
    };
    Ok(changes.into_iter().zip(next).map(message).collect())
}

fn change(event: &Value) -> Result<WatchChange, String> {
    let kind = match event["type"].as_str() {
        None | Some("PUT") => "put",
        Some("DELETE") => "delete",
        Some(other) => return Err(format!("an event of type {other}")),
    };
    let pair = &event["kv"];
    let name = text(&pair["key"])?;
    let revision = number(&pair["mod_revision"]).ok_or("an event without a revision")?;
    let now = if kind == "put" {
        record(pair)?
    } else {
        Value::Null
    };
    let before = match &event["prev_kv"] {
        Value::Null => Value::Null,
        pair => record(pair)?,
    };
    let body = json!({"key": name, "revision": revision, "record": now, "previous": before});
    Ok(WatchChange {
        kind: kind.to_owned(),
        revision,
        name,
        body,
    })
}

fn record(pair: &Value) -> Result<Value, String> {
    Ok(json!({
        "key": text(&pair["key"])?,
        "value": text(&pair["value"])?,
        "create_revision": number(&pair["create_revision"]),
        "mod_revision": number(&pair["mod_revision"]),
        "version": number(&pair["version"]),
    }))
}

/// Reads a member's changes up to and including `until`, which must be a revision with a change.
///
/// # Panics
///
/// The watch ends or stalls early, or its revisions decrease.
pub async fn canon(address: &str, until: u64) -> ReferenceLog {
    let request = watch_request(&Subscription::all(), 0);
    let opened = StreamedBody::open(address, &request, "application/json").await;
    let mut stream = match opened {
        Ok(StreamResponse::Body(body)) => WatchStream::new(*body),
        other => panic!("{request} at {address}: {other:?}"),
    };
    let mut changes: Vec<WatchChange> = Vec::new();
    loop {
        match stream.next(MESSAGE_WITHIN).await {
            WatchItem::Message(Message::Change { change, .. }) if change.revision > until => break,
            WatchItem::Message(Message::Change { change, id, .. }) => {
                let newest = changes.last().map_or(0, |last| last.revision);
                assert!(newest <= change.revision, "{change:?} after {newest}");
                changes.push(change);
                if id == Some(until) {
                    break;
                }
            }
            WatchItem::Message(_) => {}
            other => panic!("{address} up to {until}: {other:?}"),
        }
    }
    ReferenceLog::of(changes)
}
