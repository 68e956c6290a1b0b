//! Messages of the service `Watch`.

use bytes::Bytes;
use serde::Serializer;

use super::cluster::{EmptyRequest, ResponseHeader};
use super::keys::KeyValue;

/// The values of `filters`, each of which leaves out one type of event.
pub(in crate::etcd) const NO_PUT: i32 = 0;
pub(in crate::etcd) const NO_DELETE: i32 = 1;

requests! {
    WatchStreamRequest {
        create_request: Option<WatchCreateRequest> = (message, optional, tag = 1),
        cancel_request: Option<WatchCancelRequest> = (message, optional, tag = 2),
        progress_request: Option<EmptyRequest> = (message, optional, tag = 3),
    }
    WatchCreateRequest {
        key: Bytes = (bytes = "bytes", tag = 1),
        range_end: Bytes = (bytes = "bytes", tag = 2),
        start_revision: i64 = (int64, tag = 3),
        progress_notify: bool = (bool, tag = 4),
        filters: Vec<i32> = (int32, repeated, tag = 5),
        prev_kv: bool = (bool, tag = 6),
        watch_id: i64 = (int64, tag = 7),
        fragment: bool = (bool, tag = 8),
    }
    WatchCancelRequest {
        watch_id: i64 = (int64, tag = 1),
    }
}

responses! {
    WatchResponse {
        header: Option<ResponseHeader> = (message, optional, tag = 1),
        watch_id: i64 = (int64, tag = 2),
        created: bool = (bool, tag = 3),
        canceled: bool = (bool, tag = 4),
        compact_revision: u64 = (uint64, tag = 5),
        cancel_reason: String = (string, tag = 6),
        fragment: bool = (bool, tag = 7),
        events: Vec<KeyEvent> = (message, repeated, tag = 11),
    }
    KeyEvent {
        // The protocol has an enum of `PUT` and `DELETE`, which protobuf encodes like a boolean.
        #[serde(rename = "type", serialize_with = "delete")]
        is_delete: bool = (bool, tag = 1),
        kv: Option<KeyValue> = (message, optional, tag = 2),
        prev_kv: Option<KeyValue> = (message, optional, tag = 3),
    }
}

/// `PUT` is the default, and so is left out.
fn delete<S: Serializer>(_is_delete: &bool, to: S) -> Result<S::Ok, S::Error> {
    to.serialize_str("DELETE")
}
