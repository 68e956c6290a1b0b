//! Messages of the service `KV`.

use bytes::Bytes;

use super::cluster::ResponseHeader;

requests! {
    RangeRequest {
        key: Bytes = (bytes = "bytes", tag = 1),
        range_end: Bytes = (bytes = "bytes", tag = 2),
        limit: i64 = (int64, tag = 3),
        revision: i64 = (int64, tag = 4),
        sort_order: i32 = (int32, tag = 5),
        sort_target: i32 = (int32, tag = 6),
        serializable: bool = (bool, tag = 7),
        keys_only: bool = (bool, tag = 8),
        count_only: bool = (bool, tag = 9),
        min_mod_revision: i64 = (int64, tag = 10),
        max_mod_revision: i64 = (int64, tag = 11),
        min_create_revision: i64 = (int64, tag = 12),
        max_create_revision: i64 = (int64, tag = 13),
    }
    PutRequest {
        key: Bytes = (bytes = "bytes", tag = 1),
        value: Bytes = (bytes = "bytes", tag = 2),
        lease: i64 = (int64, tag = 3),
        prev_kv: bool = (bool, tag = 4),
        ignore_value: bool = (bool, tag = 5),
        ignore_lease: bool = (bool, tag = 6),
    }
    DeleteRangeRequest {
        key: Bytes = (bytes = "bytes", tag = 1),
        range_end: Bytes = (bytes = "bytes", tag = 2),
        prev_kv: bool = (bool, tag = 3),
    }
    RequestOp {
        request_range: Option<Box<RangeRequest>> = (message, optional, boxed, tag = 1),
        request_put: Option<Box<PutRequest>> = (message, optional, boxed, tag = 2),
        request_delete_range: Option<Box<DeleteRangeRequest>> = (message, optional, boxed, tag = 3),
        request_txn: Option<Box<TxnRequest>> = (message, optional, boxed, tag = 4),
    }
    Compare {
        result: i32 = (int32, tag = 1),
        target: i32 = (int32, tag = 2),
        key: Bytes = (bytes = "bytes", tag = 3),
        version: i64 = (int64, tag = 4),
        create_revision: i64 = (int64, tag = 5),
        mod_revision: i64 = (int64, tag = 6),
        value: Bytes = (bytes = "bytes", tag = 7),
        lease: i64 = (int64, tag = 8),
        range_end: Bytes = (bytes = "bytes", tag = 64),
    }
    TxnRequest {
        compare: Vec<Compare> = (message, repeated, tag = 1),
        success: Vec<RequestOp> = (message, repeated, tag = 2),
        failure: Vec<RequestOp> = (message, repeated, tag = 3),
    }
    CompactionRequest {
        revision: i64 = (int64, tag = 1),
    }
}

responses! {
    KeyValue {
        key: Bytes = (bytes = "bytes", tag = 1),
        create_revision: u64 = (uint64, tag = 2),
        mod_revision: u64 = (uint64, tag = 3),
        version: u64 = (uint64, tag = 4),
        value: Bytes = (bytes = "bytes", tag = 5),
        lease: i64 = (int64, tag = 6),
    }
    RangeResponse {
        header: Option<ResponseHeader> = (message, optional, tag = 1),
        kvs: Vec<KeyValue> = (message, repeated, tag = 2),
        more: bool = (bool, tag = 3),
        count: u64 = (uint64, tag = 4),
    }
    PutResponse {
        header: Option<ResponseHeader> = (message, optional, tag = 1),
        prev_kv: Option<KeyValue> = (message, optional, tag = 2),
    }
    DeleteRangeResponse {
        header: Option<ResponseHeader> = (message, optional, tag = 1),
        deleted: u64 = (uint64, tag = 2),
        prev_kvs: Vec<KeyValue> = (message, repeated, tag = 3),
    }
    ResponseOp {
        response_range: Option<RangeResponse> = (message, optional, tag = 1),
        response_put: Option<PutResponse> = (message, optional, tag = 2),
        response_delete_range: Option<DeleteRangeResponse> = (message, optional, tag = 3),
        response_txn: Option<TxnResponse> = (message, optional, tag = 4),
    }
    TxnResponse {
        header: Option<ResponseHeader> = (message, optional, tag = 1),
        succeeded: bool = (bool, tag = 2),
        responses: Vec<ResponseOp> = (message, repeated, tag = 3),
    }
}
