//! Opens change streams and reads their changes.

use std::time::Duration;

use crate::sse::{Event, EventStream};
use crate::{Request, Response, TestNode};

pub const SOON: Duration = Duration::from_secs(5);

pub async fn open(node: &TestNode, request: &Request) -> EventStream {
    EventStream::expect_open(&node.http_address(), request).await
}

/// Writes, and returns the revision.
pub async fn put(node: &TestNode, key: &str, value: &str) -> u64 {
    let written = node.put(&format!("/api/keys/{key}"), value).await;
    assert!(matches!(written.status, 200 | 201), "{written:?}");
    revision(&written)
}

pub fn revision(written: &Response) -> u64 {
    let revision = written.json()["revision"].as_u64();
    revision.unwrap_or_else(|| panic!("no revision in {written:?}"))
}

pub fn is_change(event: &Event) -> bool {
    matches!(
        event.name.as_str(),
        "put" | "delete" | "expire" | "lock" | "member"
    )
}

/// Reads `wanted` changes, as (event name, key or lock name, revision, whether the event had an
/// id).
pub async fn changes(stream: &mut EventStream, wanted: usize) -> Vec<(String, String, u64, bool)> {
    let mut seen = 0;
    let events = stream
        .expect_until("changes", SOON, |event| {
            seen += usize::from(is_change(event));
            seen == wanted
        })
        .await;
    let changes = events.iter().filter(|event| is_change(event));
    let told = changes.map(|event| {
        let body = event.json();
        let revision = body["revision"].as_u64().unwrap_or(0);
        if let Some(id) = &event.id {
            assert_eq!(*id, revision.to_string(), "{event:?}");
        }
        let name = body["key"].as_str().or(body["lock"].as_str());
        let name = name.unwrap_or_default().to_owned();
        (event.name.clone(), name, revision, event.id.is_some())
    });
    told.collect()
}
