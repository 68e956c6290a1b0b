//! The fields of etcd's gRPC messages that tests and benchmarks use, with the tags of `rpc.proto`.

use bytes::{BufMut as _, Bytes};
use prost::Message;

/// Size of the prefix of a gRPC message: a compression flag and the length.
const PREFIX_BYTES: usize = 5;

macro_rules! messages {
    ($($name:ident { $($field:ident: $type:ty = ($($prost:tt)*),)* })*) => {$(
        #[derive(Clone, PartialEq, Eq, Message)]
        pub struct $name {
            $(#[prost($($prost)*)] pub $field: $type,)*
        }
    )*};
}

messages! {
    ResponseHeader {
        member_id: u64 = (uint64, tag = 2),
        revision: u64 = (uint64, tag = 3),
    }
    StatusResponse {
        header: Option<ResponseHeader> = (message, optional, tag = 1),
        leader: u64 = (uint64, tag = 4),
    }
    PutRequest {
        key: Vec<u8> = (bytes, tag = 1),
        value: Vec<u8> = (bytes, tag = 2),
        prev_kv: bool = (bool, tag = 4),
    }
    TxnRequest {
        success: Vec<RequestOp> = (message, repeated, tag = 2),
    }
    ConditionalTxnRequest {
        compare: Vec<RevisionCompare> = (message, repeated, tag = 1),
        success: Vec<RequestOp> = (message, repeated, tag = 2),
    }
    // Tests for equality.
    RevisionCompare {
        target: i32 = (int32, tag = 2),
        key: Vec<u8> = (bytes, tag = 3),
        mod_revision: u64 = (uint64, tag = 6),
    }
    TxnResponse {
        succeeded: bool = (bool, tag = 2),
    }
    RequestOp {
        put: Option<PutRequest> = (message, optional, tag = 2),
    }
    AnyResponse {
        header: Option<ResponseHeader> = (message, optional, tag = 1),
    }
    GrantRequest {
        ttl: i64 = (int64, tag = 1),
        id: i64 = (int64, tag = 2),
    }
    RenewalRequest {
        id: i64 = (int64, tag = 1),
    }
    LockRequest {
        name: String = (string, tag = 1),
        lease: i64 = (int64, tag = 2),
    }
    LockResponse {
        header: Option<ResponseHeader> = (message, optional, tag = 1),
        key: String = (string, tag = 2),
    }
    UnlockRequest {
        key: String = (string, tag = 1),
    }
    // With only its first two fields, also a request to delete.
    RangeRequest {
        key: Vec<u8> = (bytes, tag = 1),
        range_end: Vec<u8> = (bytes, tag = 2),
        limit: u64 = (uint64, tag = 3),
        revision: u64 = (uint64, tag = 4),
        serializable: bool = (bool, tag = 7),
        count_only: bool = (bool, tag = 9),
    }
    RangeResponse {
        kvs: Vec<KeyValue> = (message, repeated, tag = 2),
        count: u64 = (uint64, tag = 4),
    }
    KeyValue {
        mod_revision: u64 = (uint64, tag = 3),
        value: Bytes = (bytes = "bytes", tag = 5),
    }
    WatchRequest {
        create: Option<WatchCreateRequest> = (message, optional, tag = 1),
        cancel: Option<IdRequest> = (message, optional, tag = 2),
        progress: Option<()> = (message, optional, tag = 3),
    }
    WatchCreateRequest {
        key: Vec<u8> = (bytes, tag = 1),
        range_end: Vec<u8> = (bytes, tag = 2),
        start_revision: u64 = (uint64, tag = 3),
        watch_id: i64 = (int64, tag = 7),
    }
    // Cancels a watch, or renews a lease.
    IdRequest {
        id: i64 = (int64, tag = 1),
    }
    WatchResponse {
        header: Option<ResponseHeader> = (message, optional, tag = 1),
        watch_id: i64 = (int64, tag = 2),
        created: bool = (bool, tag = 3),
        canceled: bool = (bool, tag = 4),
        events: Vec<KeyEvent> = (message, repeated, tag = 11),
    }
    KeyEvent {
        kv: Option<KeyValue> = (message, optional, tag = 2),
    }
    KeepAliveResponse {
        id: i64 = (int64, tag = 2),
        ttl: i64 = (int64, tag = 3),
    }
}

/// Returns the end of the range of a name that ends in a slash. Any other name is one key.
#[must_use]
pub fn range_end(name: &str) -> Vec<u8> {
    name.strip_suffix('/')
        .map_or(Vec::new(), |folder| format!("{folder}0").into())
}

/// Returns the framed request to watch a key or a folder. A revision of 0 means from now on.
#[must_use]
pub fn create_watch(name: &str, watch_id: i64, start_revision: u64) -> Vec<u8> {
    let create = Some(WatchCreateRequest {
        key: name.into(),
        range_end: range_end(name),
        start_revision,
        watch_id,
    });
    frame(&WatchRequest {
        create,
        ..WatchRequest::default()
    })
}

/// Returns a message with its prefix.
pub fn frame(message: &impl Message) -> Vec<u8> {
    let length = message.encoded_len();
    let mut framed = Vec::with_capacity(PREFIX_BYTES + length);
    framed.put_u8(0);
    framed.put_u32(length as u32);
    message.encode(&mut framed).expect("a vector grows");
    framed
}

/// Returns the first message and the bytes after it; `None` if it is incomplete or compressed.
#[must_use]
pub fn unframe(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let ([0, length @ ..], rest) = bytes.split_first_chunk::<PREFIX_BYTES>()? else {
        return None;
    };
    rest.split_at_checked(u32::from_be_bytes(*length) as usize)
}
