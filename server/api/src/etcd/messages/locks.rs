//! Messages of the services `Lock` and `Election`.

use bytes::Bytes;

use super::cluster::ResponseHeader;
use super::keys::KeyValue;

requests! {
    LockRequest {
        name: Bytes = (bytes = "bytes", tag = 1),
        lease: i64 = (int64, tag = 2),
    }
    UnlockRequest {
        key: Bytes = (bytes = "bytes", tag = 1),
    }
    CampaignRequest {
        name: Bytes = (bytes = "bytes", tag = 1),
        lease: i64 = (int64, tag = 2),
        value: Bytes = (bytes = "bytes", tag = 3),
    }
    LeaderRequest {
        name: Bytes = (bytes = "bytes", tag = 1),
    }
    // Also for resigning, without the value.
    ProclaimRequest {
        leader: Option<ReturnedLeaderKey> = (message, optional, tag = 1),
        value: Bytes = (bytes = "bytes", tag = 2),
    }
    ReturnedLeaderKey {
        key: Bytes = (bytes = "bytes", tag = 2),
        rev: i64 = (int64, tag = 3),
        lease: i64 = (int64, tag = 4),
    }
}

responses! {
    LockResponse {
        header: Option<ResponseHeader> = (message, optional, tag = 1),
        key: Bytes = (bytes = "bytes", tag = 2),
    }
    CampaignResponse {
        header: Option<ResponseHeader> = (message, optional, tag = 1),
        leader: Option<LeaderKey> = (message, optional, tag = 2),
    }
    LeaderKey {
        name: Bytes = (bytes = "bytes", tag = 1),
        key: Bytes = (bytes = "bytes", tag = 2),
        rev: u64 = (uint64, tag = 3),
        lease: i64 = (int64, tag = 4),
    }
    LeaderResponse {
        header: Option<ResponseHeader> = (message, optional, tag = 1),
        kv: Option<KeyValue> = (message, optional, tag = 2),
    }
}
